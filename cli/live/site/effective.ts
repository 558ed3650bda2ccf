import { isDeepStrictEqual } from 'node:util';
import type { Config } from '../../../core/config/options.ts';
import { TURN_OPTIONS } from '../../../core/config/turn-options.ts';
import type { EffectiveSetting, EffectiveSettings } from '../../../live/admin-types.ts';
import type { GivenLimits } from '../../../live/options.ts';
import { parseSettings } from '../../../traces/files/config.ts';
import type { ClusterFile } from '../serve/cluster-file.ts';
import type { GatewayStart } from './remembered.ts';
import { type DOCKER, type Name, NONE, OF_GATEWAY, type Settings } from './settings.ts';
import { ALL_OPTIONS, type Site } from './site-file.ts';

/** The configuration of a running gateway. */
export interface InForce {
  start: GatewayStart;
  data: string;
  cluster: ClusterFile;
  /** the scheduler's options */
  config: Config;
  /** the site file as it was last read; undefined without one */
  site: Site | undefined;
  /** limits that were read again since the start */
  reloaded: GivenLimits;
}

/** Options that a gateway reloads when the site file changes, in addition to the group `sleep`. */
const RELOADED = [
  'kernelsPerUser',
  'gpusPerUser',
  'gpuHoursPerWeek',
  'userStateMb',
  'kernelQueue',
  'kernelQueueBytes',
  'userQueueBytes',
  'maxCellMs',
  'idleGpuMs',
  'maxOutputMb',
  'cellWarnShare',
  'interruptAgainMs',
];
/** Settings for which '' or 0 does not mean off. */
const EMPTY_MEANS: Readonly<Record<string, string>> = {
  docker: 'the default engine',
  cpus: "three quarters of the host's cores",
  'memory-mb': "half of the host's memory",
};
const RESTART = 'has changed in the site file, and needs a restart';
const REMEMBERED =
  'is not in the site file, but is remembered from an earlier start: write the value that you want there';

/** The values in force with their origins, and warnings about those that may surprise. */
export function effectiveSettings(inForce: InForce): EffectiveSettings {
  const warnings: string[] = [];
  const warn = (name: string, text: string): void => void warnings.push(`${name} ${text}`);
  const settings = [...settingRows(inForce, warn), ...optionRows(inForce, warn)];
  return { settings, warnings };
}

type Warn = (name: string, text: string) => void;

function settingRows({ start, data, cluster, site }: InForce, warn: Warn): EffectiveSetting[] {
  const { given, overruled, isNew } = start;
  const values: Settings = { ...storedSettings(cluster), data };
  const inFile = start.site?.gateway ?? {};
  for (const name of Object.keys({ ...inFile, ...site?.gateway }) as Name[])
    if (!overruled.includes(name) && !isDeepStrictEqual(inFile[name], site?.gateway[name]))
      warn(name, RESTART);
  if (given.python !== undefined && cluster.docker !== undefined)
    warn('python', 'has no effect: kernels run in containers');
  if (given['gpu-device'] !== undefined && cluster.joins !== undefined)
    warn('gpu-device', 'has no effect: give it to the hosts that join');
  if (site?.portable['agents'] !== undefined && cluster.joins === undefined)
    warn('agents', 'has no effect: no host can join without gateway.listen');
  const rows = Object.entries(values).map(([name, value]): EffectiveSetting => {
    const standard = OF_GATEWAY[name as keyof typeof OF_GATEWAY].default;
    const isDefault = value === standard || !value || String(value) === '';
    if (!isDefault && cluster.site?.deleted?.includes(name)) warn(name, REMEMBERED);
    const unstated = isNew || isDefault ? 'default' : 'remembered';
    const from = overruled.includes(name) ? 'flag' : name in inFile ? 'site file' : unstated;
    return { name, value: value ? withoutCredentials(value) : (EMPTY_MEANS[name] ?? value), from };
  });
  // Only the names, since an environment's variables may hold secrets.
  for (const [name, section] of Object.entries(cluster.grants ?? {}))
    if (section !== undefined) {
      const value = name === 'accounts' ? section : Object.keys(section);
      rows.push({ name, value, from: site === undefined ? 'remembered' : 'site file' });
    }
  return rows;
}

/** Converts a system's cluster.json back into settings. */
function storedSettings(cluster: ClusterFile): Settings {
  const { http, joins, hosts, docker, elastic, second, access } = cluster;
  const containers: Pick<Settings, keyof typeof DOCKER> | undefined = docker && {
    docker: docker.engine,
    image: docker.image,
    network: docker.network,
    'container-user': docker.user,
    cpus: docker.cpus,
    'memory-mb': docker.memoryMb,
    pids: docker.pids,
    'shm-mb': docker.shmMb,
    'workspace-mount': docker.mount,
  };
  return {
    ...(cluster.site && { config: cluster.site.path }),
    workspace: cluster.workspace,
    store: cluster.store,
    python: cluster.python,
    'kernel-env': cluster.kernelEnv,
    ...containers,
    ...http,
    ...access,
    policy: cluster.policy,
    hosts: joins?.most ?? hosts.length,
    'gpus-per-host': joins?.gpusPerHost ?? Math.max(...hosts.map(({ gpus }) => gpus)),
    'kernel-spec': cluster.kernelSpec,
    'shared-workspace': cluster.sharedWorkspace,
    'trust-users': cluster.trustUsers,
    'enable-faults': cluster.enableFaults,
    'move-every-cell': cluster.moveEveryCell,
    traces: cluster.traces,
    ...(joins && { listen: `${joins.host}:${cluster.linkPort}` }),
    ...(elastic && { 'min-hosts': elastic.minHosts, 'provision-command': elastic.command }),
    ...(second && { voters: second.voters, 'other-gateway': second.other }),
  };
}

/** Removes the user, password and query from a URL. */
function withoutCredentials(value: unknown): unknown {
  if (typeof value !== 'string' || !value.includes('://')) return value;
  return value.replace(/:\/\/.*@/, '://…@').replace(/\?.*/, '?…');
}

/** The options that were given, or that the policy or a live system changes. */
function optionRows(inForce: InForce, warn: Warn): EffectiveSetting[] {
  const { start, cluster, config, site, reloaded } = inForce;
  const stored: Record<string, unknown> = { ...cluster.limits, ...cluster.config };
  const used: Record<string, unknown> = { ...cluster.limits, ...config };
  const flags = parseSettings(start.given.set ?? [], ALL_OPTIONS);
  const inFile: Record<string, unknown> = site?.options ?? {};
  return Object.entries(ALL_OPTIONS).flatMap(([name, option]): EffectiveSetting[] => {
    const isReloaded = option.group === 'sleep' || RELOADED.includes(name);
    if (isReloaded && name in reloaded) used[name] = stored[name] = reloaded[name];
    const value = used[name] ?? option.default;
    const isDefault = isDeepStrictEqual(value, option.default);
    const isInFile = name in inFile && !(name in flags);
    if (isInFile && !isReloaded && !isDeepStrictEqual(inFile[name], stored[name]))
      warn(name, RESTART);
    // The settings of the same names decide these three.
    const isListed = ['hosts', 'gpusPerHost', 'minHosts'].includes(name);
    if (!(name in stored)) return isDefault || isListed ? [] : [{ name, value, from: 'default' }];
    if (typeof value !== 'object' && stored[name] !== value) {
      if (name in flags || isInFile)
        warn(name, `has no effect: this system uses ${JSON.stringify(value)}`);
      return [{ name, value, from: 'default' }];
    }
    const from = name in flags ? 'flag' : isInFile ? 'site file' : 'remembered';
    if (!isDefault && from === 'remembered' && site !== undefined) warn(name, REMEMBERED);
    if (!isDefault && name in TURN_OPTIONS && config.queueOrder !== 'fair')
      warn(name, 'has no effect without the policy fair');
    if (value && cluster.store === NONE && ['forgetAfterDays', 'keepDeletedDays'].includes(name))
      warn(name, 'has no effect without a store');
    return [{ name, value, from }];
  });
}
