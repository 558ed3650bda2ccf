import {
  addCommand,
  booleanOption,
  type CommandParser,
  integerOption,
  stringOption,
} from '../../arguments.ts';

const DRY_RUN = { 'dry-run': booleanOption('print what would be done, and change nothing') };

/** Adds `nbos install` and `nbos uninstall`. */
export function addInstallCommands(program: CommandParser): void {
  addCommand(
    program,
    'install',
    'set this machine up as a shared GPU server, with a systemd service; run it as root',
    {
      url: stringOption('where users find the server (default https://HOSTNAME:8443)'),
      'tls-cert': stringOption('PEM file of the certificate (default: a self-signed one)'),
      'tls-key': stringOption("PEM file of the certificate's key"),
      workspace: stringOption("directory that holds the users' homes (default /home)"),
      data: stringOption('directory for saved variables, tokens and logs (default /var/lib/nbos)'),
      python: stringOption(
        'Python of kernels (default: the first with ipykernel, else a new environment)',
      ),
      docker: booleanOption(
        'run kernels in containers; --no-docker switches back to plain processes',
      ),
      image: stringOption(
        'with --docker: container image of kernels. The default image lacks PyTorch, and notebookos/torch:2 includes it; nbos install builds either image if it is missing',
      ),
      network: stringOption(
        'with --docker: Docker network of kernels, or none (default nbos, which this command creates)',
      ),
      hosts: integerOption(
        'hosts',
        2,
        'most hosts that the site may have (default: no limit, or 1 if it was installed before 0.6.0)',
      ),
      join: stringOption(
        "join the site whose invitation is on stdin or in NBOS_INVITATION; write --join ID to choose this host's id",
        { requiresArg: false },
      ),
      ...DRY_RUN,
    },
    async (given) => (await import('./actions.ts')).install(given),
  );
  addCommand(
    program,
    'uninstall',
    'remove the service of nbos install and its changes to the machine, and keep all data',
    DRY_RUN,
    async (given) => (await import('./actions.ts')).uninstall(given),
  );
}
