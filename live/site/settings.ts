import { DEFAULT_DOCKER_SETTINGS, DEFAULT_IMAGE } from '../agent/container/docker-settings.ts';

/**
 * The table of all settings of a live system. Flags, the site file, its JSON Schema, the
 * reference and the merge with cluster.json are derived from it. A setting has the name of its
 * flag; in the site file it is written in camel case, so `tls-cert` is `tlsCert`.
 */

/** The kinds of settings, and their types. In a site file, paths start at the file's directory. */
interface Values {
  text: string;
  /** a string whose flag may be given without a value, which yields '' */
  optionalText: string;
  url: string;
  store: string;
  path: string;
  pathOrNone: string;
  nameOrPath: string;
  count: number;
  positive: number;
  port: number;
  amount: number;
  switch: boolean;
  texts: string[];
  paths: string[];
  /** a list of strings, written on the command line as one comma-separated value */
  commaList: string[];
}
export type SettingKind = keyof Values;

/** The definition of one setting, from which its flag and its site file entry are derived. */
export interface SettingDefinition<K extends SettingKind = SettingKind> {
  readonly kind: K;
  readonly meaning: string;
  readonly default?: Values[K];
  /**
   * The setting's key in the site file, by default the flag's name in camel case. False if the
   * setting exists only as a flag.
   */
  readonly member?: string | false;
  /**
   * The value that the setting takes once it is deleted from the site file. Only settings that
   * permit something have such a value. Other settings keep their last value, because an
   * accidentally deleted line must not switch off TLS or containers.
   */
  readonly whenDeleted?: Values[K];
  /** Where the gateway stores the setting in cluster.json, written as KEY or SECTION.KEY. */
  readonly stored?: string;
}
/** Definitions of settings, keyed by flag name. */
export type SettingTable = Readonly<Record<string, SettingDefinition>>;

function setting<K extends SettingKind>(
  kind: K,
  meaning: string,
  more: Omit<SettingDefinition<NoInfer<K>>, 'kind' | 'meaning'> = {},
): SettingDefinition<K> {
  return { kind, meaning, ...more };
}

export const NONE_VALUE = 'none';
const FLAG_ONLY = { member: false } as const;

/** Settings that both gateways and hosts use. They are at the top level of the site file. */
export const SHARED_SETTINGS = {
  config: setting(
    'text',
    'path of the site file; without this flag, a gateway uses the file with which it was last started',
    {
      member: false,
      stored: 'site.path',
    },
  ),
  set: setting('texts', 'set options, as key=value …', FLAG_ONLY),
  workspace: setting(
    'path',
    'directory of notebooks, the same on all machines (default: the current one)',
    { stored: 'workspace' },
  ),
  store: setting(
    'store',
    'where saved variables are stored: file:DIR, s3://, redis://, webhdfs:// or none',
    {
      stored: 'store',
    },
  ),
  python: setting(
    'nameOrPath',
    'Python for kernels without containers (default: the first with ipykernel)',
    { stored: 'python' },
  ),
  'kernel-env': setting(
    'texts',
    "names of variables that kernels get from their agent's environment, or none",
    { whenDeleted: [NONE_VALUE], stored: 'kernelEnv' },
  ),
};

const { image } = DEFAULT_DOCKER_SETTINGS;

/** Container settings of gateways and hosts. They form the site file's section `docker`. */
export const DOCKER_SETTING_DEFINITIONS = {
  docker: setting(
    'optionalText',
    'run kernels in containers; may name the engine (unix:///PATH, tcp://HOST:PORT), or none',
    { member: 'engine', stored: 'docker.engine' },
  ),
  image: setting(
    'text',
    `container image of kernels. When nbos install or nbos up --docker creates a site, it sets this to ${DEFAULT_IMAGE}. The older default applies only where no image is set`,
    {
      default: image,
      stored: 'docker.image',
    },
  ),
  network: setting('text', 'Docker network of kernels', {
    default: NONE_VALUE,
    whenDeleted: NONE_VALUE,
    stored: 'docker.network',
  }),
  'container-user': setting(
    'text',
    "UID:GID that kernels run as (default: that of the host's agent, or 1000:1000 if the agent runs as root)",
    { stored: 'docker.user' },
  ),
  cpus: setting('amount', 'CPUs of a kernel (default: three quarters of its machine)', {
    stored: 'docker.cpus',
  }),
  'memory-mb': setting('count', 'memory of a kernel, MB (default: half of its machine)', {
    stored: 'docker.memoryMb',
  }),
  pids: setting(
    'count',
    'most processes and threads of a kernel (default: 512 per CPU, at least 4096)',
    {
      stored: 'docker.pids',
    },
  ),
  'shm-mb': setting('count', 'shared memory of a kernel, MB (default: half of its memory)', {
    stored: 'docker.shmMb',
  }),
  'workspace-mount': setting('text', 'nfs:HOST:/PATH or volume:NAME to mount as the workspace', {
    stored: 'docker.mount',
  }),
};

const GPU_DEVICE =
  'GPUs to use: their UUIDs, or the word `nvidia` for all NVIDIA GPUs. A device file such as /dev/PATH can stand in for a GPU in tests';

/** Settings of `nbos up` and `nbos gateway`. They are in the site file's section `gateway`. */
export const GATEWAY_SETTINGS = {
  data: setting('path', 'data directory (default ~/.local/share/nbos)'),
  host: setting('text', 'address on which users are served; :: for all', {
    default: '127.0.0.1',
    stored: 'http.host',
  }),
  port: setting(
    'port',
    'port on which users are served (default: the previous one, else a free one)',
    { stored: 'http.port' },
  ),
  url: setting('url', 'where users and new hosts find the gateway; it may have a path', {
    whenDeleted: NONE_VALUE,
    stored: 'access.url',
  }),
  'tls-cert': setting(
    'pathOrNone',
    'PEM file of the certificate, or none; needed beyond loopback',
    { stored: 'access.tls-cert' },
  ),
  'tls-key': setting('pathOrNone', "PEM file of the certificate's key", {
    stored: 'access.tls-key',
  }),
  'behind-proxy': setting(
    'switch',
    'serve other machines without TLS, because a proxy in front provides it',
    {
      whenDeleted: false,
      stored: 'access.behind-proxy',
    },
  ),
  'app-url': setting(
    'text',
    "URL at which users' web apps, such as TensorBoard, are served; `off` disables them. By default, the URL has the gateway's host name, but a separate host name is safer",
    { whenDeleted: NONE_VALUE, stored: 'access.app-url' },
  ),
  'app-port': setting(
    'port',
    "port on which web apps are served (default: the one after the gateway's)",
    {
      whenDeleted: 0,
      stored: 'access.app-port',
    },
  ),
  openid: setting('pathOrNone', 'JSON file that names an OpenID provider for logins, or none', {
    whenDeleted: NONE_VALUE,
    stored: 'access.openid',
  }),
  jupyterhub: setting('url', 'URL of a JupyterHub whose tokens are accepted', {
    whenDeleted: NONE_VALUE,
    stored: 'access.jupyterhub',
  }),
  'jupyterhub-admins': setting('switch', "JupyterHub's administrators also administer NotebookOS", {
    whenDeleted: false,
    stored: 'access.jupyterhub-admins',
  }),
  jupyterlab: setting(
    'pathOrNone',
    "Python environment whose JupyterLab is served at /lab; `none` serves no JupyterLab. By default, the gateway looks for JupyterLab in the kernels' Python, then on the PATH",
    { whenDeleted: '', stored: 'jupyterlab' },
  ),
  policy: setting(
    'nameOrPath',
    'scheduling policy: a name, or the path of a .ts or .js file. If you set none, a site with real GPUs uses `auto`, as does nbos up without flags. All other sites use the default',
    {
      default: 'notebookos',
      stored: 'policy',
    },
  ),
  replicas: setting(
    'positive',
    'copies of each kernel, on different hosts: 1, 3 or 5 (default 3, on fewer hosts 1)',
    FLAG_ONLY,
  ),
  hosts: setting(
    'positive',
    'number of hosts to start (default 4; nbos up without flags starts 1). If hosts join from other machines (--listen), this setting limits their number (default 1000, or 16 with autoscaling)',
  ),
  'min-hosts': setting(
    'count',
    'fewest hosts that autoscaling keeps (default: the same as gateway.hosts, or 1 if the site rents machines with gateway.provisionCommand)',
    {
      stored: 'elastic.minHosts',
    },
  ),
  'gpus-per-host': setting(
    'count',
    'GPUs per host. A simulated host has this many (default 2; 8 for nbos up without flags). A host that joins from another machine uses at most this many. If the site rents machines, give the number that a rented machine has',
  ),
  'gpu-device': setting('texts', GPU_DEVICE),
  'take-gpus': setting(
    'text',
    'which cells get GPUs: `always` gives them to every cell, and `when-needed` only to cells that need them. `auto` means `when-needed` if the GPUs are real, and otherwise `always`',
    { default: 'auto', stored: 'takeGpus' },
  ),
  'kernel-spec': setting('text', 'kernelspec for clients that name none', { stored: 'kernelSpec' }),
  'shared-workspace': setting(
    'switch',
    'give every user all of the workspace, not only NAME/ and shared/',
    { whenDeleted: false, stored: 'sharedWorkspace' },
  ),
  'trust-users': setting(
    'switch',
    'allow several users although their kernels are not isolated from each other',
    {
      whenDeleted: false,
      stored: 'trustUsers',
    },
  ),
  'enable-faults': setting('switch', 'allow injecting failures with nbos fault', {
    whenDeleted: false,
    stored: 'enableFaults',
  }),
  'move-every-cell': setting('switch', 'run each cell on another host than the last, if possible', {
    member: false,
    stored: 'moveEveryCell',
  }),
  traces: setting('paths', 'directories with traces that administrators may replay', {
    stored: 'traces',
  }),
};

/**
 * Settings that `nbos gateway` has and `nbos up` lacks, for hosts on other machines. They are in
 * the site file's section `gateway`.
 */
export const MULTI_HOST_SETTINGS = {
  listen: setting('text', 'ADDRESS:PORT on which hosts of other machines join'),
  'listen-after-invite': setting(
    'text',
    'ADDRESS:PORT on which other machines join a gateway that also runs kernels; the port stays closed until you first run nbos invite',
  ),
  keys: setting(
    'path',
    'path of the file gateway.keys, if nbos keys made it in another data directory',
  ),
  'provision-command': setting(
    'pathOrNone',
    'program that starts and stops rented machines, run as PATH up HOST and PATH down HOST; or none',
    { stored: 'elastic.command' },
  ),
  voters: setting('commaList', '3 or 5 hosts that decide which of two gateways serves, or none', {
    stored: 'second.voters',
  }),
  'other-gateway': setting(
    'url',
    'URL of the other gateway, which a standby gateway gives to its clients',
    {
      stored: 'second.other',
    },
  ),
};

/** Settings of `nbos agent`. They form the site file's section `agents`. */
export const AGENT_SETTINGS = {
  host: setting(
    'text',
    'id of the host, such as h1; with --join, a key file made for one host already gives the id',
    FLAG_ONLY,
  ),
  data: setting(
    'path',
    "the host's data directory (default ~/.local/share/nbos); a host that joined through nbos invite does not take it from the site file",
  ),
  join: setting(
    'commaList',
    "HOST:PORT on which each gateway listens for hosts. Without --join, the agent connects to the site file's gateway.listen; if that is a wildcard address, it uses the host name from gateway.url",
  ),
  keys: setting(
    'path',
    'key file of the host, made by nbos keys; not needed on a host that joined through nbos invite',
  ),
  advertise: setting(
    'text',
    'ADDRESS[:PORT] at which other hosts reach this one (default: the address from which it reaches --join)',
    FLAG_ONLY,
  ),
  listen: setting(
    'text',
    'ADDRESS[:PORT] to listen on for other hosts (default: that of --advertise, any port)',
  ),
  'gpus-per-host': setting('count', "simulated GPUs, in place of the host's own"),
  'gpu-device': setting('texts', GPU_DEVICE),
  'trust-network': setting(
    'switch',
    "let a host without containers join; use it only if you trust all users to run code under the agent's Unix account",
  ),
};

export const ALL_GATEWAY_SETTINGS = {
  ...SHARED_SETTINGS,
  ...DOCKER_SETTING_DEFINITIONS,
  ...GATEWAY_SETTINGS,
  ...MULTI_HOST_SETTINGS,
};
export const ALL_HOST_SETTINGS = {
  ...SHARED_SETTINGS,
  ...DOCKER_SETTING_DEFINITIONS,
  ...AGENT_SETTINGS,
};

type All = typeof ALL_GATEWAY_SETTINGS & typeof ALL_HOST_SETTINGS;
export type SettingName = keyof All;

/** Validated values of settings, keyed by flag name. Settings that were not given are absent. */
export type Settings = { readonly [N in SettingName]?: Values[All[N]['kind']] | undefined };

/** The name of a setting in its section of the site file; false if it is only a flag. */
export function siteFileKeyOf(name: string, { member }: SettingDefinition): string | false {
  return member ?? name.replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}

/** A gateway setting's full name in the site file, such as `gateway.tlsCert`, if it has one. */
export function siteFilePathOf(name: string): string | undefined {
  const row = (ALL_GATEWAY_SETTINGS as SettingTable)[name];
  const member = row && siteFileKeyOf(name, row);
  if (!member) return undefined;
  return name in SHARED_SETTINGS
    ? member
    : `${name in DOCKER_SETTING_DEFINITIONS ? 'docker' : 'gateway'}.${member}`;
}

/** The settings whose names pass a test. */
export function filterSettings(
  settings: Settings,
  isWanted: (name: SettingName) => boolean,
): Settings {
  return Object.fromEntries(
    Object.entries(settings).filter(([name]) => isWanted(name as SettingName)),
  );
}

/** Removes the container settings from a site file's settings, for `--docker none`. */
export function withoutDockerSettings(settings: Settings): Settings {
  if (settings.docker === undefined) return settings;
  return {
    ...filterSettings(settings, (name) => !(name in DOCKER_SETTING_DEFINITIONS)),
    docker: NONE_VALUE,
  };
}
