import { isDeepStrictEqual } from 'node:util';
import { AUTO_POLICY_DESCRIPTION } from '../../core/auto-policy.ts';
import { FAIR_SHARE_OPTIONS } from '../../core/config/fair-share-options.ts';
import type { OptionDefinition } from '../../core/config/option.ts';
import type { Config } from '../../core/config/options.ts';
import { parseSetArguments } from '../../util/config/config.ts';
import { removedOptionsWarnings } from '../../util/config/removed-options.ts';
import type { LimitOverrides } from '../options.ts';
import type { EffectiveSetting, EffectiveSettings } from '../protocol/api/admin-types.ts';
import { QUOTA_DEFINITIONS } from '../protocol/api/quotas.ts';
import { bracketIpv6 } from '../protocol/wire/addresses.ts';
import type { StoredClusterSettings } from './cluster-file.ts';
import {
  AGENT_SETTINGS,
  ALL_GATEWAY_SETTINGS,
  NONE_VALUE,
  type SettingName,
  type Settings,
  siteFileKeyOf,
  siteFilePathOf,
} from './settings.ts';
import { SIMULATOR_OPTIONS } from './simulator-only-options.ts';
import { ALL_OPTIONS, type SiteFile } from './site-file.ts';
import type { GatewayStartSettings } from './start-settings.ts';
import { settingsFromClusterFile } from './stored-settings.ts';

/** The configuration of a running gateway. */
export interface RunningGatewayConfig {
  start: GatewayStartSettings;
  data: string;
  cluster: StoredClusterSettings;
  /** the scheduler's options */
  config: Config;
  /** whether the site's users take turns on GPUs; see `usersTakeTurns` */
  takesTurns: boolean;
  /** the site file as it was last read; undefined without one */
  site: SiteFile | undefined;
  /** values of limit options that the gateway has reloaded from the site file since it started */
  reloaded: LimitOverrides;
  /** warnings about files whose last reload was refused */
  refused?: readonly string[];
}

/**
 * Options that take effect without a gateway restart when the site file changes. The hibernation
 * options (option group `sleep`) do so too.
 */
const RELOADED = [
  ...Object.values(QUOTA_DEFINITIONS).map(({ option }) => option),
  'kernelQueue',
  'kernelQueueBytes',
  'userQueueBytes',
  'jobsPerUser',
  'maxCellMs',
  'idleGpuMs',
  'maxOutputMb',
  'cellWarnShare',
];
/**
 * The text to display for settings whose value '' or 0 selects a default instead of meaning "off".
 */
const EMPTY_MEANS: Readonly<Record<string, string>> = {
  docker: 'the default engine',
  cpus: "three quarters of the host's cores",
  'memory-mb': "half of the host's memory",
};
const RESTART = 'has changed in the site file, and needs a restart';
const REMEMBERED =
  'is not in the site file, but is remembered from an earlier start: write the value that you want there';

/**
 * Lists each setting of a running gateway with its value and origin. Also returns warnings, for
 * example about changes that need a restart or settings that have no effect.
 */
export function effectiveSettings(inForce: RunningGatewayConfig): EffectiveSettings {
  const warnings: string[] = [
    ...(inForce.refused ?? []),
    ...removedOptionsWarnings('the site file', inForce.site?.removed ?? []),
  ];
  const warn = (name: string, text: string): void => void warnings.push(`${name} ${text}`);
  const settings = [
    ...settingRows(inForce, (name, text) => warn(siteFilePathOf(name) ?? name, text)),
    ...agentRows(inForce),
    ...grantRows(inForce),
    ...optionRows(inForce, warn).map((row) => ({ ...row, siteName: row.name })),
  ];
  return { settings, warnings };
}

type Warn = (name: string, text: string) => void;

function settingRows(
  { start, data, cluster, site }: RunningGatewayConfig,
  warn: Warn,
): EffectiveSetting[] {
  const { given, overruled, isNew } = start;
  const values: Settings = {
    ...settingsFromClusterFile(cluster),
    ...hostLayout(cluster),
    ...(cluster.isPolicyAuto && { policy: AUTO_POLICY_DESCRIPTION.name }),
    ...(given.keys && { keys: given.keys }),
    data,
  };
  const inFile = start.site?.gateway ?? {};
  for (const name of Object.keys({ ...inFile, ...site?.gateway }) as SettingName[])
    if (!overruled.includes(name) && !isDeepStrictEqual(inFile[name], site?.gateway[name]))
      warn(name, RESTART);
  if (given.python !== undefined && cluster.docker !== undefined)
    warn('python', 'has no effect: kernels run in containers');
  if (given['gpu-device'] !== undefined && cluster.joins && !cluster.hosts[0]?.devices)
    warn('gpu-device', 'has no effect: give it to the hosts that join');
  if (site?.portable['agents'] !== undefined && cluster.joins === undefined)
    warn('agents', 'has no effect: no host can join without gateway.listen');
  return Object.entries(values).map(([name, value]): EffectiveSetting => {
    // If hosts join from other machines, the gateway stores no `python`. Show the value that the
    // site file gives to the hosts.
    if (name === 'python' && !value && site?.hosts.python !== undefined)
      return { name, siteName: name, value: site.hosts.python, from: 'site file' };
    const standard = ALL_GATEWAY_SETTINGS[name as keyof typeof ALL_GATEWAY_SETTINGS].default;
    const isDefault = value === standard || !value || String(value) === '';
    if (!isDefault && cluster.site?.deleted?.includes(name)) warn(name, REMEMBERED);
    const unstated = isNew || isDefault ? 'default' : 'remembered';
    const from = overruled.includes(name) ? 'flag' : name in inFile ? 'site file' : unstated;
    const shown = value ? withoutCredentials(value) : (EMPTY_MEANS[name] ?? value);
    return { name, siteName: siteFilePathOf(name), flag: `--${name}`, value: shown, from };
  });
}

/** Derives the values of `hosts`, `gpus-per-host` and `listen` from the content of cluster.json. */
function hostLayout({ joins, hosts, linkPort, invitePort }: StoredClusterSettings): Settings {
  return {
    hosts: joins?.most ?? hosts.length,
    'gpus-per-host': joins?.gpusPerHost ?? Math.max(...hosts.map(({ gpus }) => gpus)),
    ...(joins && {
      [invitePort ? 'listen-after-invite' : 'listen']:
        `${bracketIpv6(joins.host)}:${invitePort ?? linkPort}`,
    }),
  };
}

/**
 * Rows for the `agents` settings that a host would get from the site file if it started now. The
 * gateway does not know the flags with which a host may override them.
 */
function agentRows({ site, cluster }: RunningGatewayConfig): EffectiveSetting[] {
  if (site === undefined || cluster.joins === undefined) return [];
  const written = (site.portable['agents'] ?? {}) as object;
  return Object.entries(AGENT_SETTINGS).flatMap(([key, row]): EffectiveSetting[] => {
    const [member, value] = [siteFileKeyOf(key, row), site.hosts[key as SettingName]];
    if (member === false || value === undefined) return [];
    const name = `agents.${member}`;
    return [{ name, siteName: name, value, from: member in written ? 'site file' : 'default' }];
  });
}

function grantRows({ site, cluster }: RunningGatewayConfig): EffectiveSetting[] {
  const { accounts, environments = {}, datasets = {} } = cluster.grants ?? {};
  const values: Record<string, unknown> = accounts === undefined ? {} : { accounts };
  // List only the names of each environment's variables, because their values may be secrets.
  for (const [name, environment] of Object.entries(environments))
    values[`environments.${name}`] = { ...environment, env: Object.keys(environment.env) };
  for (const [name, dataset] of Object.entries(datasets)) values[`datasets.${name}`] = dataset;
  const from = site === undefined ? 'remembered' : 'site file';
  return Object.entries(values).map(([name, value]) => ({ name, siteName: name, value, from }));
}

/** Removes the user, password and query from a URL. */
function withoutCredentials(value: unknown): unknown {
  if (typeof value !== 'string' || !value.includes('://')) return value;
  return value.replace(/:\/\/.*@/, '://…@').replace(/\?.*/, '?…');
}

/**
 * Rows of `nbos config --effective` for the scheduler options and limits that the operator set, or
 * whose value in this gateway differs from the built-in default.
 */
function optionRows(inForce: RunningGatewayConfig, warn: Warn): EffectiveSetting[] {
  const { start, cluster, config, site, reloaded } = inForce;
  const stored: Record<string, unknown> = { ...cluster.limits, ...cluster.config };
  const used: Record<string, unknown> = { ...cluster.limits, ...config };
  const flags = parseSetArguments(start.given.set ?? [], ALL_OPTIONS);
  const inFile: Record<string, unknown> = site?.options ?? {};
  return Object.entries(ALL_OPTIONS).flatMap(([name, option]): EffectiveSetting[] => {
    const isReloaded = option.group === 'sleep' || RELOADED.includes(name);
    if (isReloaded && name in reloaded) used[name] = stored[name] = reloaded[name];
    const value = used[name] ?? option.default;
    const isDefault = isDeepStrictEqual(value, option.default);
    const isInFile = name in inFile && !(name in flags);
    const isPending = isInFile && !isReloaded && !isDeepStrictEqual(inFile[name], stored[name]);
    if (isPending) {
      warn(name, RESTART);
      warnIfUnused(name, inFile[name], inForce, warn);
    }
    // These three options follow from --hosts, --gpus-per-host and --min-hosts, which are already
    // listed as settings.
    const isListed = ['hosts', 'gpusPerHost', 'minHosts'].includes(name);
    if (!(name in stored)) return isDefault || isListed ? [] : [{ name, value, from: 'default' }];
    if (typeof value !== 'object' && stored[name] !== value) {
      if (name in flags || isInFile)
        warn(name, `has no effect: this system uses ${JSON.stringify(value)}`);
      return [{ name, value, from: 'default' }];
    }
    const from = name in flags ? 'flag' : isInFile ? 'site file' : 'remembered';
    if (from === 'remembered' && SIMULATOR_OPTIONS.has(name)) {
      const remedy = `To forget it, start once with --set ${name}=${flagValue(option.default)}`;
      warnIfSimulatorOption(name, value, (_, text) => warn(name, `${text}. ${remedy}`));
      return [{ name, value, from }];
    }
    if (!isDefault && from === 'remembered' && site !== undefined) warn(name, REMEMBERED);
    if (!isPending) warnIfUnused(name, value, inForce, warn);
    return [{ name, value, from }];
  });
}

/** An option's value as it is typed in a shell. */
function flagValue(value: unknown): string {
  return typeof value === 'object' ? `'${JSON.stringify(value)}'` : String(value);
}

function isDefaultOf(name: string, value: unknown): boolean {
  return isDeepStrictEqual(value, (ALL_OPTIONS as Record<string, OptionDefinition>)[name]!.default);
}

/** Warns if an option is the simulator's. */
export function warnIfSimulatorOption(name: string, value: unknown, warn: Warn): void {
  if (SIMULATOR_OPTIONS.has(name) && !isDefaultOf(name, value))
    warn(name, 'has no effect on a live site: only the simulator reads it');
}

/** Also warns if an option needs fair turns or a state store, which this site lacks. */
function warnIfUnused(
  name: string,
  value: unknown,
  { takesTurns, cluster }: RunningGatewayConfig,
  warn: Warn,
): void {
  warnIfSimulatorOption(name, value, warn);
  if (name in FAIR_SHARE_OPTIONS && !takesTurns && !isDefaultOf(name, value))
    warn(name, 'has no effect unless users take turns, as under the policy shared');
  if (Number(value) > 0 && name === 'keepAwakeDays' && cluster.elastic !== undefined)
    warn(name, 'has no effect on a site that releases hosts');
  if (
    value &&
    cluster.store === NONE_VALUE &&
    ['forgetAfterDays', 'keepDeletedDays'].includes(name)
  )
    warn(name, 'has no effect without a store');
}
