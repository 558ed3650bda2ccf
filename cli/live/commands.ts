import type { ReplayResultsWriter } from '../../live/client/replay/replay-results.ts';
import type { PolicyLoader } from '../../live/site/resolve-cluster-settings.ts';
import {
  addCommand,
  addCommandGroup,
  booleanOption,
  type CommandParser,
  durationOption,
  type FlagTable,
  integerOption,
  type ParsedArguments,
  stringOption,
} from '../arguments.ts';
import { DOCTOR_FLAGS } from './doctor/flags.ts';
import { addExecCommands, CELL_OUTPUT_FLAGS } from './exec/commands.ts';
import { addInstallCommands } from './install/commands.ts';
import { addJobCommands, JOB_FLAGS } from './jobs/commands.ts';
import { addLaptopCommands } from './laptop/commands.ts';
import { addMaintenanceCommands } from './maintenance/commands.ts';
import { addReplayCommand } from './replay/commands.ts';
import { UP_FLAGS } from './serve/up-flags.ts';
import {
  AGENT_FLAGS,
  DOCKER_FLAGS,
  GATEWAY_FLAGS,
  MULTI_HOST_FLAGS,
  SHARED_FLAGS,
  SITE_FILE_FLAG,
} from './setting-flags.ts';

/** Simulator and experiment functions that are injected into the live commands. */
export interface LiveCommandDependencies {
  /**
   * Writes a folder of reports for `nbos replay` from the gateway's journal of scheduler events.
   */
  writeRun: ReplayResultsWriter;
  loadPolicy: PolicyLoader;
}

type Inspecting = 'showStatus' | 'showKernels' | 'saveOutput';
type Changing =
  | 'migrateReplica'
  | 'hibernateKernel'
  | 'recoverKernel'
  | 'injectFault'
  | 'addToken'
  | 'listTokens'
  | 'removeToken'
  | 'runTokenReleaseCommand';

/** Returns a command handler that imports its code only when run, to keep the CLI's start fast. */
function inspect(action: Inspecting): (given: ParsedArguments) => Promise<void> {
  return async (given) => (await import('./inspect/inspect-actions.ts'))[action](given);
}

function change(action: Changing): (given: ParsedArguments) => Promise<void> {
  return async (given) => (await import('./inspect/migrate-sleep-and-recover.ts'))[action](given);
}

const KERNEL: FlagTable = {
  kernel: {
    type: 'string',
    describe: 'kernel id or a prefix of it, or notebook path or a suffix of it',
    demandOption: true,
  },
};

const DATA = GATEWAY_FLAGS['data']!;

/** Adds the commands that start, inspect and administer a live system. */
export function addLiveCommands(
  program: CommandParser,
  { writeRun, loadPolicy }: LiveCommandDependencies,
): void {
  addServing(program, loadPolicy);
  addInstallCommands(program);
  addInspecting(program);
  addChanging(program);
  addExecCommands(program);
  addJobCommands(program);
  addKernelspecGroup(program);
  addExtensionGroup(program);
  addImageGroup(program);
  addCommand(
    program,
    'doctor',
    'check whether this machine can be a host, or diagnose why a kernel died',
    { data: DATA, ...DOCTOR_FLAGS, ...DOCKER_FLAGS },
    async (given) => (await import('./doctor/actions.ts')).runDoctorCommand(given),
  );
  addLaptopCommands(program);
  addMaintenanceCommands(program);
  addReplayCommand(program, writeRun);
}

function addServing(program: CommandParser, load: PolicyLoader): void {
  addCommand(
    program,
    'up',
    "serve notebooks with this machine's GPUs; the GPUs are simulated if the machine has none, or if you simulate several hosts",
    UP_FLAGS,
    async (given) => (await import('./serve/up-actions.ts')).serveGatewayAndHosts(given, load),
  );
  addCommand(
    program,
    'gateway',
    'start a gateway; it resumes from an existing data directory',
    {
      ...GATEWAY_FLAGS,
      ...MULTI_HOST_FLAGS,
      ...SHARED_FLAGS,
      ...DOCKER_FLAGS,
      'one-time-link': booleanOption(
        'instead of printing the token, print a sign-in link that works once, so that the token stays out of logs',
      ),
    },
    async (given) => (await import('./serve/serve-actions.ts')).serveGateway(given, load),
  );
  addCommand(
    program,
    'agent',
    "start a host's agent, which finds its gateway through NBOS_INVITATION, a site file, --join, or a shared data directory",
    { ...AGENT_FLAGS, ...SHARED_FLAGS, ...DOCKER_FLAGS },
    async (given) => (await import('./serve/serve-actions.ts')).serveAgent(given),
  );
  addCommand(
    program,
    'keys',
    "create keys for hosts on other machines; run it on the gateway's machine",
    {
      data: DATA,
      config: SITE_FILE_FLAG,
      hosts: stringOption(
        'make a separate key file for each of these hosts, such as h1,h2; without this flag, all hosts share the file agents.keys',
      ),
      out: stringOption('folder for the files ID.keys (default DATA/keys/hosts)'),
      renew: booleanOption(
        'make new keys for the hosts listed in --hosts, and revoke their old keys',
      ),
      secret: stringOption(
        'when run in a pod: name of a Kubernetes secret to create, with the shared keys and a first token',
      ),
    },
    async (given) => (await import('./serve/host-key-files.ts')).writeHostKeyFiles(given),
  );
  addCommand(
    program,
    'invite',
    "print the command with which new hosts join; run it on the gateway's machine",
    {
      data: stringOption('data directory of the gateway (default: that of the running one)'),
      config: SITE_FILE_FLAG,
      for: durationOption('for', 'how long the invitation is valid', { default: '1h' }),
      list: booleanOption('list the invitations that are still valid'),
      withdraw: stringOption('withdraw the invitation with this id'),
    },
    async (given) => (await import('./serve/invite-actions.ts')).runInviteCommand(given),
  );
}

function addInspecting(program: CommandParser): void {
  addCommand(
    program,
    'connect',
    'print the link or command for each Jupyter client, with your token',
    {},
    async (given) => (await import('./inspect/connect-action.ts')).showConnectInstructions(given),
  );
  addCommand(
    program,
    'status',
    'show who is on the GPUs, and the hosts and kernels',
    {
      watch: booleanOption('refresh every second, until Ctrl-C'),
      raft: booleanOption(
        "also list each kernel's copies (replicas), with their processes and Raft roles",
      ),
    },
    inspect('showStatus'),
  );
  addCommand(
    program,
    'hosts [change] [host]',
    'list hosts and their GPUs, or drain, enable, remove or revoke one',
    {
      wait: durationOption(
        'wait',
        "with drain or remove: longest time to wait until the host's agent can stop without losing work (default for remove: 1h)",
      ),
    },
    async (given) => (await import('./inspect/host-actions.ts')).runHostsCommand(given),
    {
      change: {
        type: 'string',
        choices: ['drain', 'enable', 'remove', 'revoke', 'resume'],
        describe:
          "what to do with the host. `drain` takes the host out of service, and `enable` puts it back. `remove` drains the host and takes it out for good. `revoke` withdraws the host's key at once. `resume` needs no host: it restarts the renting of machines, which stops after repeated failures",
      },
      host: { type: 'string', describe: 'id of the host' },
    },
  );
  addCommand(
    program,
    'kernels',
    'list kernels with their hosts and states',
    {},
    inspect('showKernels'),
  );
  addCommand(
    program,
    'logs <kernel>',
    "print the output of a kernel's running or latest cell, or of the job with this id or name",
    {
      cells: integerOption('cells', 1, 'number of cells to show', { default: '1' }),
      follow: booleanOption('keep printing until the cell or job ends'),
      tail: integerOption('tail', 0, "begin with this many last lines of a job's log"),
      id: stringOption(
        'print the output of the cell that got this id from nbos exec, in the format of nbos exec',
      ),
      ...CELL_OUTPUT_FLAGS,
    },
    async (given) => (await import('./jobs/actions.ts')).showJobOrKernelLogs(given),
    KERNEL,
  );
  addCommand(
    program,
    'output <kernel>',
    'write the cell outputs that the server has kept for a kernel into a notebook file',
    {
      into: stringOption(
        'the .ipynb file to write the outputs into; each output goes to the cell with the same id or source code',
        {
          demandOption: true,
        },
      ),
    },
    inspect('saveOutput'),
    KERNEL,
  );
}

function addChanging(program: CommandParser): void {
  addCommand(
    program,
    'migrate <kernel>',
    "move one of a kernel's copies (replicas) to another host",
    {
      replica: stringOption('the replica to move (default: the policy chooses)'),
      to: stringOption('id of the host'),
    },
    change('migrateReplica'),
    KERNEL,
  );
  addCommand(
    program,
    'sleep <kernel>',
    'hibernate a kernel: end its processes until its next cell, and keep its variables',
    {
      force: booleanOption(
        'hibernate even if the kernel has values that cannot be saved, which are then lost',
      ),
    },
    change('hibernateKernel'),
    KERNEL,
  );
  addCommand(
    program,
    'fork <kernel>',
    'copy a notebook, and give the copy a kernel with the same variables',
    {
      to: stringOption('name of the new notebook, in the same directory', { demandOption: true }),
      at: stringOption(
        "copy the variables of an earlier state, given as a cell's number or a name from %keep",
      ),
      force: booleanOption(
        'fork even if the copy would lack values, or both kernels would write to one file',
      ),
    },
    async (given) => (await import('./exec/fork-actions.ts')).forkNotebook(given),
    KERNEL,
  );
  addCommand(
    program,
    'forward <kernel> <port>',
    "serve a port of your kernel, such as TensorBoard's, on this machine",
    {},
    async (given) => (await import('./inspect/port-forward-actions.ts')).forwardPort(given),
    { ...KERNEL, port: stringOption("the kernel's port, or LOCAL:PORT", { demandOption: true }) },
  );
  addCommand(
    program,
    'recover <kernel>',
    'recover a kernel that lost most of its copies (replicas), from a surviving one or the store',
    {
      from: stringOption('id of a surviving replica, or `store` for the last copy in the store', {
        demandOption: true,
      }),
    },
    change('recoverKernel'),
    KERNEL,
  );
  addFaultGroup(program);
  addCommandGroup(program, 'token', 'manage the access tokens of users', (group) => {
    const name: FlagTable = {
      name: { type: 'string', describe: 'name of the user', demandOption: true },
    };
    const label = stringOption(
      "label that identifies one of the user's tokens, if the user has several",
    );
    const options = {
      label,
      admin: booleanOption(
        "make an administrator's token, which may see and change other users' work",
      ),
      days: integerOption('days', 1, 'lifetime of the token (default: option tokenDays, 90)'),
    };
    addCommand(group, 'add <name>', 'make a token and print it', options, change('addToken'), name);
    addCommand(group, 'list', 'list tokens', {}, change('listTokens'));
    addCommand(
      group,
      'release <name>',
      "free a user's name for somebody else, and delete the user's retained variables and quota",
      {
        'keep-files': booleanOption(
          "whoever gets the name also gets the user's files and variables",
        ),
      },
      change('runTokenReleaseCommand'),
      name,
    );
    return addCommand(
      group,
      'remove <name>',
      'remove a user: end tokens, logins, secrets and kernels; with --label, revoke one token',
      {
        label,
        'keep-kernels': booleanOption('leave the kernels running, as when a token is replaced'),
      },
      change('removeToken'),
      name,
    );
  });
  addCommand(
    program,
    'shell [kernel]',
    "open a shell with GPUs, or a shell in a given kernel's directory and environment",
    JOB_FLAGS,
    async (given) => (await import('./jobs/actions.ts')).runShellCommand(given),
    { kernel: { ...KERNEL['kernel'], demandOption: false } },
  );
}

function addFaultGroup(program: CommandParser): void {
  const lasting = durationOption('for', 'duration of the fault, such as 5s', { default: '10s' });
  const host: FlagTable = {
    host: { type: 'string', describe: 'id of the host', demandOption: true },
  };
  addCommandGroup(program, 'fault', 'inject a fault (needs --enable-faults)', (group) => {
    const fault = (
      name: string,
      summary: string,
      options: FlagTable,
      positionals: FlagTable,
    ): CommandParser =>
      addCommand(group, name, summary, options, change('injectFault'), positionals);
    fault('fail-next <kernel>', "kill a kernel's process when its next cell begins", {}, KERNEL);
    fault(
      'yield-next <kernel>',
      "make a kernel's copies (replicas) refuse its next cell",
      {
        times: integerOption(
          'times',
          1,
          "how many times each of the kernel's replicas refuses to run a cell",
          { default: '1' },
        ),
      },
      KERNEL,
    );
    fault(
      'kill-replica <kernel>',
      "kill the process of one of a kernel's copies (replicas)",
      { replica: stringOption('the replica to kill (default: the one that runs the cells)') },
      KERNEL,
    );
    fault(
      'disconnect-host <host>',
      'disconnect a host from the rest of the site, to test a failure',
      { for: lasting },
      host,
    );
    fault(
      'slow-host <host>',
      "delay a host's messages",
      {
        delay: durationOption('delay', 'delay of each message', { default: '200ms' }),
        for: lasting,
      },
      host,
    );
    fault('disk-full <host>', 'simulate a full disk on a host', { for: lasting }, host);
    return fault(
      'move-every-cell <state>',
      'run each cell in another copy of its kernel than the previous cell, to test moves',
      {},
      { state: { type: 'string', choices: ['on', 'off'], describe: 'on or off' } },
    );
  });
}

function addKernelspecGroup(program: CommandParser): void {
  const run =
    (action: 'installKernelspec' | 'uninstallKernelspec') =>
    async (given: ParsedArguments): Promise<void> =>
      (await import('./kernelspec/actions.ts'))[action](given);
  const name = stringOption('name of the kernelspec', { default: 'nbos' });
  addCommandGroup(
    program,
    'kernelspec',
    'add NotebookOS to the kernels of Jupyter on this machine',
    (group) => {
      addCommand(
        group,
        'install',
        'install the kernelspec through which your own Jupyter, nbclient or papermill runs kernels on NotebookOS',
        {
          name,
          spec: stringOption("the gateway's kernelspec to start (default: the gateway's default)"),
          prefix: stringOption('install below PREFIX/share/jupyter (default: for this user)'),
        },
        run('installKernelspec'),
      );
      addCommand(
        group,
        'uninstall',
        'remove the kernelspec',
        { name, prefix: stringOption('the --prefix that was given at installation') },
        run('uninstallKernelspec'),
      );
      return addCommand(
        group,
        // `ignored` takes the arguments that Jupyter clients append for ipykernel, such as
        // nbclient's --HistoryManager options. Our kernelspec puts `--` before those arguments.
        'run <file> [ignored..]',
        'connect a local Jupyter client to a NotebookOS kernel; the kernelspec runs this command for you',
        {
          spec: stringOption(
            'name of the kernelspec to start, among those that the gateway offers',
          ),
        },
        async (given) => (await import('./kernelspec/actions.ts')).runKernelspecRelay(given),
        { file: { type: 'string', describe: 'connection file', demandOption: true } },
      );
    },
  );
}

function addExtensionGroup(program: CommandParser): void {
  const actions = () => import('./kernelspec/extension-actions.ts');
  addCommandGroup(program, 'extension', 'the toolbar for JupyterLab 4 and Notebook 7', (group) => {
    addCommand(
      group,
      'install',
      "install NotebookOS's JupyterLab extension; run this on the machine where Jupyter runs",
      {
        prefix: stringOption('install into the Python environment PREFIX (default: for this user)'),
      },
      async (given) => (await actions()).installExtension(given),
    );
    return addCommand(
      group,
      'uninstall',
      'remove the extension',
      { prefix: stringOption('the --prefix that was given at installation') },
      async (given) => (await actions()).uninstallExtension(given),
    );
  });
}

function addImageGroup(program: CommandParser): void {
  addCommandGroup(program, 'image', 'the image that kernels in containers run in', (group) =>
    addCommand(
      group,
      'build',
      'build the kernel image, unless the engine has it already',
      {
        engine: stringOption(
          'unix:///PATH or tcp://HOST:PORT (default: $DOCKER_HOST, else the usual one)',
        ),
        tag: stringOption(
          'name of the image (default notebookos/kernel:2, with Python 3.15; but notebookos/kernel:1, with Python 3.11, if Docker has only that image)',
        ),
        base: stringOption('Debian base image (default debian:bookworm-slim)'),
        bootstrap: booleanOption(
          'build the base image with debootstrap, for machines that reach no registry; needs root',
        ),
        torch: booleanOption('add PyTorch with CUDA, and name the image notebookos/torch'),
        slim: booleanOption('leave out the C++ compiler, which torch.compile needs'),
      },
      async (given) => (await import('./image-actions.ts')).buildKernelImage(given),
    ),
  );
}
