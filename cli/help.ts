/** The commands that people need first, in the order in which they meet them. */
const FIRST = {
  up: "serve notebooks with this machine's GPUs, and print a link to JupyterLab",
  install: 'set this machine up as a shared GPU server; run it as root',
  doctor: 'check this machine and its GPUs',
  users: 'list, add or remove users',
  login: "use your lab's server from this machine",
  status: 'show the GPUs and notebooks',
  exec: "run code in a notebook's kernel, with its variables",
  fork: 'copy a notebook together with its variables',
  run: 'run a script or a notebook as a job',
  jobs: 'list jobs',
  logs: 'print the output of a cell or job',
  demo: 'with --server: simulate a class on one server, without a GPU',
};

export const SHORT_HELP = [
  'Usage: nbos <command> [options]',
  '',
  ...Object.entries(FIRST).map(([name, summary]) => `  nbos ${name.padEnd(9)} ${summary}`),
  '',
  'Every command takes --json and --quiet. nbos --version prints the version.',
  'nbos --help --all lists every command, and nbos COMMAND --help shows its options.',
].join('\n');

const GROUPS = [
  {
    title: 'For users of notebooks and GPUs',
    commands:
      'login logout connect cp kernelspec extension status kernels explain exec logs output sleep shutdown fork forward shell run jobs cancel release secret',
    example: 'nbos logs train.ipynb --follow',
  },
  {
    title: 'For operators',
    commands:
      'up install uninstall gateway agent invite keys image doctor hosts migrate recover token users quota usage closed backup restore gc fault',
    example: 'nbos up --workspace ~/notebooks',
  },
  {
    title: 'For researchers and planners',
    commands: 'demo trace simulate compare plan experiment report view policy step replay fidelity',
    example: 'nbos compare --trace results/day --policies plain-sharing,auto',
  },
];

/**
 * Groups the commands in yargs's top-level help by audience (users, operators, researchers).
 * Commands that are not in GROUPS are listed last.
 */
export function groupHelpByAudience(help: string): string {
  return help.replace(/^\S.*\n( {2}nbos .*\n(?: .*\n)*)/m, (_, list: string) => {
    const entries = new Map(
      list.split(/^(?= {2}nbos )/m).map((text) => [text.trim().split(/\s+/)[1], text]),
    );
    const sections = GROUPS.map(({ title, commands, example }) => {
      const names = commands.split(' ');
      const own = names.map((name) => entries.get(name) ?? '').join('');
      for (const name of names) entries.delete(name);
      return `${title}:\n${own}  Example: ${example}\n\n`;
    });
    return `${sections.join('')}For everybody:\n${[...entries.values()].join('')}  Example: nbos config --all\n`;
  });
}
