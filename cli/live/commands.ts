import type { WriteRun } from '../../live/client/replay/conclude.ts';
import {
  type Arguments,
  addCommand,
  addGroup,
  count,
  duration,
  flag,
  type OptionTable,
  type Program,
  tcpPort,
  word,
} from '../arguments.ts';
import { DOCTOR_FLAGS } from './doctor-flags.ts';
import { DOCKER_FLAGS } from './options/docker-flags.ts';
import { COMMAND_FLAG, MIN_HOSTS_FLAG } from './options/elastic-flags.ts';
import { JOIN_FLAGS } from './options/join-flags.ts';
import { SECOND_GATEWAY_FLAGS } from './options/second-gateway-flags.ts';
import { SIGN_IN_FLAGS } from './options/sign-in-flags.ts';
import type { LoadPolicy } from './options/system-options.ts';
import { addReplay } from './replay-commands.ts';
import { SITE_FLAG } from './site/flag.ts';
import { addUpkeepCommands } from './upkeep-commands.ts';

/** What the live commands take from the folders above them. */
export interface LiveParts {
  /** makes reports of a recorded journal */
  writeRun: WriteRun;
  loadPolicy: LoadPolicy;
}

type Inspecting = 'showStatus' | 'showHosts' | 'showKernels' | 'showLogs' | 'saveOutput';
type Changing =
  | 'migrateReplica'
  | 'putToSleep'
  | 'recoverKernel'
  | 'causeFault'
  | 'addToken'
  | 'listTokens'
  | 'removeToken'
  | 'openShell';

/** The actions load much; only the one that is wanted pays for it. */
function inspect(action: Inspecting): (given: Arguments) => Promise<void> {
  return async (given) => (await import('./inspect/inspect-actions.ts'))[action](given);
}

function change(action: Changing): (given: Arguments) => Promise<void> {
  return async (given) => (await import('./inspect/change-actions.ts'))[action](given);
}

const KERNEL: OptionTable = {
  kernel: {
    type: 'string',
    describe: 'id of the kernel or its beginning, or the path of its notebook or its end',
    demandOption: true,
  },
};

const DATA = word('data directory (default ~/.local/share/nbos)');

/** What a gateway can be told, alone or in `nbos up`. */
export const GATEWAY_FLAGS: OptionTable = {
  port: tcpPort(0, 'TCP port of the Jupyter API (default: the previous one, else a free one)'),
  host: word('address to listen on (default 127.0.0.1)'),
  data: DATA,
  policy: word('name of a policy (default notebookos), or the path of a .ts or .js file'),
  replicas: count('replicas', 1, 'replicas of a kernel: 1, 3 or 5 (default 3, on fewer hosts 1)'),
  ...MIN_HOSTS_FLAG,
  config: word('site file: settings and options as JSON (default: the previous one)'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'options as key=value …' },
  'enable-faults': flag(
    'let an administrator cause faults (nbos fault); --no-enable-faults: no more',
  ),
  'move-every-cell': flag(
    'run each cell on another host than the last, as long as nothing keeps it there',
  ),
  'trust-users': flag('allow several users though kernels are processes: they trust each other'),
  'shared-workspace': flag('give every user all of the workspace, not NAME/ and shared/ alone'),
  traces: {
    type: 'array',
    string: true,
    requiresArg: true,
    describe: 'folders whose traces admins may play as workloads, besides what they upload',
  },
  url: word('where users find the gateway, such as https://example.org/notebooks; none: no more'),
  'tls-cert': word('PEM file of a certificate; needed beyond loopback; none: no more'),
  'tls-key': word('PEM file of its key'),
  'behind-proxy': flag('allow an address beyond loopback without TLS: a proxy has it'),
  ...SIGN_IN_FLAGS,
};

export const HOST_FLAGS: OptionTable = {
  'gpus-per-host': count(
    'gpus-per-host',
    0,
    'simulated GPUs of a host (default 2); with --listen, most GPUs of any host (default 0)',
  ),
  'gpu-device': {
    type: 'array',
    string: true,
    requiresArg: true,
    describe:
      "devices for hosts' GPUs: /dev/PATH (pretend ones), uuids of NVIDIA's, or nvidia: all",
  },
  python: word('Python that kernels run in (default: the one with ipykernel that is found first)'),
  'kernel-env': {
    type: 'array',
    string: true,
    requiresArg: true,
    describe: "names of further variables that kernels get from their host's environment, or none",
  },
  'kernel-spec': word('kernelspec to use when a client names none'),
  workspace: word('folder that all kernels work in (default: the current one)'),
  store: word('where state outlives its hosts: file:DIR, s3://, redis://, webhdfs:// or none'),
};

/**
 * `nbos up | gateway | agent | keys | doctor | status | hosts | kernels | migrate | sleep |
 * recover | fault | token | kernelspec | image | logs | output | shell | replay`.
 */
export function addLiveCommands(program: Program, { writeRun, loadPolicy }: LiveParts): void {
  addServing(program, loadPolicy);
  addInspecting(program);
  addChanging(program);
  addKernelspecGroup(program);
  addExtensionGroup(program);
  addImageGroup(program);
  addCommand(
    program,
    'doctor',
    'check whether this machine can be a host, or diagnose why a kernel died',
    { data: DATA, ...DOCTOR_FLAGS, ...DOCKER_FLAGS },
    async (given) => (await import('./doctor-actions.ts')).examineHost(given),
  );
  addUpkeepCommands(program);
  addReplay(program, writeRun);
}

function addServing(program: Program, load: LoadPolicy): void {
  addCommand(
    program,
    'up',
    'start a gateway and hosts on this machine',
    {
      hosts: count('hosts', 1, 'number of hosts (default 4, or as before)'),
      ...GATEWAY_FLAGS,
      ...HOST_FLAGS,
      ...DOCKER_FLAGS,
      split: flag('gateway and each host as a process of its own'),
    },
    async (given) => (await import('./serve/up-actions.ts')).serveAll(given, load),
  );
  addCommand(
    program,
    'gateway',
    'start a gateway; it resumes from an existing data directory',
    {
      ...GATEWAY_FLAGS,
      ...HOST_FLAGS,
      ...DOCKER_FLAGS,
      hosts: count('hosts', 1, 'number of hosts; with --listen the most that may join (16)'),
      ...COMMAND_FLAG,
      listen: word('ADDRESS:PORT on which hosts of other machines join, with keys of nbos keys'),
      ...SECOND_GATEWAY_FLAGS,
      keys: word('gateway.keys of nbos keys, where those were made in another data directory'),
    },
    async (given) => (await import('./serve/serve-actions.ts')).serveGateway(given, load),
  );
  addCommand(
    program,
    'agent',
    'start one host: by NBOS_INVITATION, by a site file or --join, or for a gateway of the same data',
    {
      host: word('id of the host, such as h1 (with --join: that of its keys)'),
      data: DATA,
      ...JOIN_FLAGS,
      'gpus-per-host': HOST_FLAGS['gpus-per-host']!,
      'gpu-device': HOST_FLAGS['gpu-device']!,
      python: HOST_FLAGS['python']!,
      'kernel-env': HOST_FLAGS['kernel-env']!,
      workspace: HOST_FLAGS['workspace']!,
      store: HOST_FLAGS['store']!,
      ...DOCKER_FLAGS,
    },
    async (given) => (await import('./serve/serve-actions.ts')).serveAgent(given),
  );
  addCommand(
    program,
    'keys',
    "create keys for hosts on other machines; run it on the gateway's machine",
    {
      data: DATA,
      config: SITE_FLAG,
      hosts: word('ids of hosts, joined by commas (without: the shared keys agents.keys only)'),
      out: word('folder for the files ID.keys (default DATA/keys/hosts)'),
      renew: flag('new keys for these hosts; their old ones are shut out'),
      secret: word('in a pod: the Kubernetes secret to make of shared keys and a first token'),
    },
    async (given) => (await import('./keys-actions.ts')).makeKeys(given),
  );
  addCommand(
    program,
    'invite',
    "print the command with which new hosts join; run it on the gateway's machine",
    {
      data: word('data directory of the gateway (default: that of the running one)'),
      config: SITE_FLAG,
      for: duration('for', 'how long hosts may join with it', { default: '1h' }),
    },
    async (given) => (await import('./site/invite.ts')).invite(given),
  );
}

function addInspecting(program: Program): void {
  addCommand(
    program,
    'status',
    'show hosts, GPUs, kernels, replicas and variables that are not replicated',
    { watch: flag('refresh every second, until Ctrl-C') },
    inspect('showStatus'),
  );
  addCommand(
    program,
    'hosts [change] [host]',
    'list hosts and their GPUs, or drain, enable or revoke one',
    {},
    inspect('showHosts'),
    {
      change: {
        type: 'string',
        choices: ['drain', 'enable', 'revoke'],
        describe: 'drain: take it out of service; enable: undo that; revoke: remove its key',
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
    'print the output of the running or latest cell',
    {
      cells: count('cells', 1, 'number of cells to show', { default: '1' }),
      follow: flag('go on until the cell ends'),
    },
    inspect('showLogs'),
    KERNEL,
  );
  addCommand(
    program,
    'output <kernel>',
    'write the outputs that a kernel still knows into a notebook file',
    { into: word('the .ipynb file; cells are found by id or source', { demandOption: true }) },
    inspect('saveOutput'),
    KERNEL,
  );
}

function addChanging(program: Program): void {
  addCommand(
    program,
    'migrate <kernel>',
    'move a replica to another host',
    { replica: word('which one (default: as the policy chooses)'), to: word('id of the host') },
    change('migrateReplica'),
    KERNEL,
  );
  addCommand(
    program,
    'sleep <kernel>',
    'hibernate a kernel: end its processes until its next cell, and keep its variables',
    { force: flag('also if it holds values that cannot move, which are then lost') },
    change('putToSleep'),
    KERNEL,
  );
  addCommand(
    program,
    'recover <kernel>',
    'recover a kernel that lost most of its replicas, from a survivor or the store',
    {
      from: word('id of the replica, or `store`: with what was saved of it', {
        demandOption: true,
      }),
    },
    change('recoverKernel'),
    KERNEL,
  );
  addFaultGroup(program);
  addGroup(program, 'token', 'tokens by which users are known', (group) => {
    const name: OptionTable = {
      name: { type: 'string', describe: 'name of the user', demandOption: true },
    };
    const label = word('name of this token, where a user has several');
    const options = {
      label,
      admin: flag('may see and change what belongs to others'),
      days: count('days', 1, 'how long it is valid (default: option tokenDays, 90)'),
    };
    addCommand(group, 'add <name>', 'make a token and print it', options, change('addToken'), name);
    addCommand(group, 'list', 'list tokens', {}, change('listTokens'));
    return addCommand(
      group,
      'remove <name>',
      'remove a user: revoke the tokens and shut the kernels down; with --label, revoke one token',
      { label, 'keep-kernels': flag('leave the kernels running, as when a token is replaced') },
      change('removeToken'),
      name,
    );
  });
  addCommand(
    program,
    'shell <kernel>',
    "open a shell in the kernel's directory and environment",
    {},
    change('openShell'),
    KERNEL,
  );
}

function addFaultGroup(program: Program): void {
  const lasting = duration('for', 'how long, such as 5s', { default: '10s' });
  const host: OptionTable = {
    host: { type: 'string', describe: 'id of the host', demandOption: true },
  };
  addGroup(program, 'fault', 'cause a fault (needs --enable-faults)', (group) => {
    const fault = (
      name: string,
      summary: string,
      options: OptionTable,
      positionals: OptionTable,
    ): Program => addCommand(group, name, summary, options, change('causeFault'), positionals);
    fault('fail-next <kernel>', "kill a kernel's process when its next cell begins", {}, KERNEL);
    fault(
      'yield-next <kernel>',
      "make a kernel's replicas refuse its next cell",
      { times: count('times', 1, 'how many times', { default: '1' }) },
      KERNEL,
    );
    fault(
      'kill-replica <kernel>',
      "kill a replica's process",
      { replica: word('which one (default: the executor)') },
      KERNEL,
    );
    fault('disconnect-host <host>', 'cut a host off', { for: lasting }, host);
    fault(
      'slow-host <host>',
      "delay a host's messages",
      { delay: duration('delay', 'by how much', { default: '200ms' }), for: lasting },
      host,
    );
    fault('disk-full <host>', 'simulate a full disk on a host', { for: lasting }, host);
    return fault(
      'move-every-cell <state>',
      'change the executor before each cell',
      {},
      { state: { type: 'string', choices: ['on', 'off'], describe: 'on or off' } },
    );
  });
}

function addKernelspecGroup(program: Program): void {
  const run =
    (action: 'installKernelspec' | 'uninstallKernelspec') =>
    async (given: Arguments): Promise<void> =>
      (await import('./kernelspec/actions.ts'))[action](given);
  const name = word('name of the kernelspec', { default: 'nbos' });
  addGroup(program, 'kernelspec', 'NotebookOS as a kernel for plain ZMQ clients', (group) => {
    addCommand(
      group,
      'install',
      'add the kernelspec (nbclient, papermill, jupyter console)',
      {
        name,
        spec: word("kernelspec of the gateway that it starts (default: the gateway's own)"),
        prefix: word('install below PREFIX/share/jupyter (default: of this user)'),
      },
      run('installKernelspec'),
    );
    addCommand(
      group,
      'uninstall',
      'remove the kernelspec',
      { name, prefix: word('where it was installed') },
      run('uninstallKernelspec'),
    );
    return addCommand(
      group,
      // What clients add for ipykernel (nbclient: --HistoryManager…) comes after a --.
      'run <file> [ignored..]',
      'the program that the kernelspec starts',
      { spec: word('kernelspec of the gateway') },
      async (given) => (await import('./kernelspec/actions.ts')).runRelay(given),
      { file: { type: 'string', describe: 'connection file', demandOption: true } },
    );
  });
}

function addExtensionGroup(program: Program): void {
  const actions = () => import('./kernelspec/extension-actions.ts');
  addGroup(program, 'extension', 'the toolbar for JupyterLab 4 and Notebook 7', (group) => {
    addCommand(
      group,
      'install',
      'add the extension, on the machine where Jupyter runs',
      { prefix: word('install below PREFIX/share/jupyter (default: of this user)') },
      async (given) => (await actions()).installExtension(given),
    );
    return addCommand(
      group,
      'uninstall',
      'remove the extension',
      { prefix: word('where it was installed') },
      async (given) => (await actions()).uninstallExtension(given),
    );
  });
}

function addImageGroup(program: Program): void {
  addGroup(program, 'image', 'the image that kernels in containers run in', (group) =>
    addCommand(
      group,
      'build',
      'build the kernel image, unless the engine has it already',
      {
        engine: word('unix:///PATH or tcp://HOST:PORT (default: $DOCKER_HOST, else the usual one)'),
        tag: word('name of the image (default notebookos/kernel:1)'),
        base: word('image of Debian to begin from (default debian:bookworm-slim)'),
        bootstrap: flag('make the base by debootstrap, where no registry can be reached (root)'),
        slim: flag('leave out the C++ compiler, which torch.compile needs'),
      },
      async (given) => (await import('./image-actions.ts')).buildKernelImage(given),
    ),
  );
}
