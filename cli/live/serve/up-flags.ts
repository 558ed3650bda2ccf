import { booleanOption, type FlagTable } from '../../arguments.ts';
import { DOCKER_FLAGS, GATEWAY_FLAGS, SHARED_FLAGS } from '../setting-flags.ts';

const ALL: FlagTable = {
  ...GATEWAY_FLAGS,
  ...SHARED_FLAGS,
  ...DOCKER_FLAGS,
  split: booleanOption('run the gateway and each host as separate processes'),
  'restart-gateway': booleanOption(
    'run the gateway as a process of its own, and restart it if it ends',
  ),
};

/** The headings of `nbos up --help`, in their order. Other flags come last, under "Options". */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Usual:': ['workspace', 'python', 'port', 'data', 'gpu-device'],
  'Network:': ['host', 'url', 'tls-cert', 'tls-key', 'behind-proxy', 'app-url', 'app-port'],
  'Users:': ['openid', 'jupyterhub', 'jupyterhub-admins', 'shared-workspace', 'trust-users'],
  'Kernels:': ['jupyterlab', 'kernel-spec', 'kernel-env', 'store'],
  'Containers and limits:': Object.keys(DOCKER_FLAGS),
  'Scheduling:': ['policy', 'take-gpus', 'replicas', 'hosts', 'min-hosts', 'gpus-per-host'],
  'Other settings:': ['config', 'set'],
  'Experiments and tests:': [
    'traces',
    'enable-faults',
    'move-every-cell',
    'split',
    'restart-gateway',
  ],
};

const grouped = Object.entries(GROUPS).flatMap(([group, names]) =>
  names.map((name) => [name, { ...ALL[name], group }] as const),
);
const others = Object.entries(ALL).filter(([name]) => !grouped.some(([each]) => each === name));

/** The flags of `nbos up`. */
export const UP_FLAGS: FlagTable = Object.fromEntries([...grouped, ...others]);
