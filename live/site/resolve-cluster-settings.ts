import { readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { AUTO_POLICY_DESCRIPTION } from '../../core/auto-policy.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { parseSetArguments } from '../../util/config/config.ts';
import { withoutRemovedOptions } from '../../util/config/removed-options.ts';
import { AGENT_GPU_DEFAULTS, AGENT_LIMITS, type AgentLimits } from '../agent/index.ts';
import { normalizeGatewayUrl } from '../client/running-systems.ts';
import { TAKE_GPUS_MODES } from '../gateway/index.ts';
import {
  checkLimitConsistency,
  LIVE_OPTIONS,
  type LimitOverrides,
  withSingleHibernateTimer,
} from '../options.ts';
import { loadStoreCipher, type StoreCipher } from '../protocol/keys/store-encryption.ts';
import { type HostPort, parseAddress, unbracketIpv6 } from '../protocol/wire/addresses.ts';
import { findFreePort } from '../protocol/wire/free-port.ts';
import { KernelStore } from '../stores/kernel-store.ts';
import { absoluteStoreUrl, openStore } from '../stores/open-store.ts';
import { RetryingStore } from '../stores/retrying-store.ts';
import { resolveGrantSettings } from './account-and-dataset-options.ts';
import { resolveAutoscaling } from './autoscaling-options.ts';
import {
  CLUSTER_FILE_VERSION,
  readClusterFile,
  type StoredClusterSettings,
} from './cluster-file.ts';
import { resolveDockerSettings } from './docker-options.ts';
import { resolveFailoverSettings } from './failover-options.ts';
import { divideGpusAmongHosts } from './gpu-options.ts';
import { parseKernelEnvFlag } from './kernel-env.ts';
import type { Settings } from './settings.ts';
import { ALL_OPTIONS, readSiteFile } from './site-file.ts';
import { resolveSitePolicy } from './site-policy.ts';
import { mergeClusterSection } from './stored-settings.ts';

/**
 * Loads a policy by name or path, layers options over its defaults and validates the result.
 * Injected into the commands, because the loader belongs to the simulator.
 */
export type PolicyLoader = (
  nameOrPath: string,
  layers: readonly PartialConfig[],
) => Promise<{ policy: Policy; config: Config; warnings?: readonly string[] }>;

const DEFAULT_HOSTS = 4;
const DEFAULT_GPUS = 2;
/**
 * The settings of `nbos up` on a machine without GPUs: one host, with as many simulated GPUs as the
 * default cluster has in total.
 */
export const SIMULATED_GPU_HOST_SETTINGS: Settings = {
  hosts: 1,
  'gpus-per-host': DEFAULT_HOSTS * DEFAULT_GPUS,
  policy: AUTO_POLICY_DESCRIPTION.name,
};
const REPLICAS = 3;
/** Default of --hosts on a site that autoscales. */
const MAX_HOSTS = 16;
/** Default of --hosts on a site without autoscaling. */
const MAX_JOINED_HOSTS = 1_000;
/** Value of --store that keeps kernel state on the hosts only. */
export const NO_STORE = 'none';

/**
 * Builds the content of cluster.json for this start of the gateway. Settings that are not given
 * keep the values that the previous start stored in the data directory.
 * @throws NbosError usage, config-unknown-key, config-bad-value, file-corrupt, gpu-device-invalid
 */
export async function buildClusterFile(
  given: Settings,
  data: string,
): Promise<StoredClusterSettings> {
  const before = readClusterFile(data);
  const link = await describedLink(given, before);
  const { joins } = link;
  const hosts = await hostsOf(given, before, link);
  const docker = resolveDockerSettings(given, before?.docker);
  const max = Math.max(joins?.most ?? 1, hosts.length);
  const elastic = resolveAutoscaling(given, before?.elastic, max);
  const second = resolveFailoverSettings(
    given,
    before?.second,
    joins !== undefined && !link.invitePort,
  );
  const options = readGivenOptions(given);
  const grants = resolveGrantSettings(given, before?.grants);
  const checked: Settings = {
    ...given,
    host: given.host && unbracketIpv6(given.host),
    'take-gpus': describedTakeGpus(given),
    store: parseStoreUrl(given.store),
    traces: describedTraces(given),
    'kernel-env': parseKernelEnvFlag(given),
  };
  const top = mergeClusterSection('', checked, before);
  const limits = { ...withoutRemovedOptions(before?.limits ?? {}).options, ...options.limits };
  if (joins && link.invitePort && given['gpus-per-host'] === undefined) joins.gpusPerHost = 0;
  return {
    ...top,
    v: CLUSTER_FILE_VERSION,
    workspace: resolve(top.workspace),
    ...(top.jupyterlab && top.jupyterlab !== 'none' && { jupyterlab: resolve(top.jupyterlab) }),
    http: mergeClusterSection('http', checked, before?.http),
    ...link,
    hosts,
    ...resolveSitePolicy(given.policy && policyPath(given.policy), before, {
      ...link,
      hosts,
      elastic,
    }),
    limits: checkLimitConsistency(limits),
    config: { ...withoutRemovedOptions(before?.config ?? {}).options, ...options.config },
    ...(before?.terminalsKeptBefore && { terminalsKeptBefore: before.terminalsKeptBefore }),
    ...(joins && before?.hostStores ? { hostStores: before.hostStores } : {}),
    ...(docker === undefined ? {} : { docker }),
    ...(Object.values(grants).some(Boolean) ? { grants } : {}),
    ...(elastic === undefined ? {} : { elastic }),
    ...(second === undefined ? {} : { second }),
  };
}

function describedTakeGpus({
  'take-gpus': given,
}: Settings): StoredClusterSettings['takeGpus'] | undefined {
  const known = TAKE_GPUS_MODES.find((each) => each === given);
  if (known === given) return known;
  throw new NbosError(
    'config-bad-value',
    `--take-gpus (gateway.takeGpus): expected one of ${TAKE_GPUS_MODES.join(', ')}, found "${given}"`,
  );
}

type Link = Pick<StoredClusterSettings, 'joins' | 'linkPort' | 'invitePort'>;

/** The hosts on the gateway's machine as they are now, and then those that have joined. */
async function hostsOf(
  given: Settings,
  before: StoredClusterSettings | undefined,
  link: Link,
): Promise<StoredClusterSettings['hosts']> {
  if (link.joins === undefined) return describedHosts(given, before);
  const known = before?.hosts ?? [];
  if (link.invitePort === undefined) return known;
  // With `listenAfterInvite`, `hosts` and `gpus-per-host` limit the whole site, and the gateway's
  // machine is a single host.
  const own = { ...given, hosts: 1, ...(given['gpu-device'] && { 'gpus-per-host': undefined }) };
  const first = await describedHosts(own, before && { ...before, hosts: known.slice(0, 1) });
  return [...first, ...known.slice(1)];
}

/** Where the gateway listens for agents. --listen opens the system to other machines. */
async function describedLink(
  given: Settings,
  before: StoredClusterSettings | undefined,
): Promise<Link> {
  const listen = given.listen;
  const at = listen === undefined ? undefined : parseAddressOption('listen', listen);
  const deferred = given['listen-after-invite'];
  const later =
    deferred === undefined ? undefined : parseAddressOption('listen-after-invite', deferred);
  const host = (at ?? later ?? before?.joins)?.host;
  const invitePort = at ? undefined : (later?.port ?? before?.invitePort);
  const lastPort = before?.linkPort === invitePort ? undefined : before?.linkPort;
  const linkPort = at?.port ?? lastPort ?? (await findFreePort());
  if (host === undefined) return { linkPort };
  const max = given.hosts ?? defaultMaxHosts(given, before);
  const gpusPerHost = given['gpus-per-host'] ?? before?.joins?.gpusPerHost ?? 0;
  return { linkPort, ...(invitePort && { invitePort }), joins: { host, most: max, gpusPerHost } };
}

function defaultMaxHosts(given: Settings, before: StoredClusterSettings | undefined): number {
  const remembered = before?.joins?.most ?? MAX_JOINED_HOSTS;
  if (remembered !== MAX_JOINED_HOSTS || before?.elastic) return before?.joins?.most ?? MAX_HOSTS;
  return resolveAutoscaling(given, undefined, remembered) ? MAX_HOSTS : MAX_JOINED_HOSTS;
}

/**
 * Parses an option's value as `HOST:PORT` or `[IPV6]:PORT`.
 * @throws NbosError usage, which names the option
 */
export function parseAddressOption(option: string, text: string): HostPort {
  const address = parseAddress(text);
  if (address !== undefined && address.port > 0) return address;
  const hint = /:.*:.*:/.test(text) ? 'Put an IPv6 address in brackets: [fd00::1]:7400.' : '';
  throw new NbosError('usage', `--${option}: expected ADDRESS:PORT, found "${text}"`, hint);
}

/**
 * Validates the store's URL without connecting.
 * @throws NbosError config-bad-value
 */
export function parseStoreUrl(given: string | undefined): string | undefined {
  if (given === undefined || given === NO_STORE) return given;
  const url = absoluteStoreUrl(given);
  openStore(url);
  return url;
}

/**
 * The store to which a system's hosts save state; undefined for none. Does not connect yet.
 * @throws NbosError config-bad-value, key-invalid
 */
export async function openSystemKernelStore(
  data: string,
  { store, limits }: StoredClusterSettings,
): Promise<KernelStore | undefined> {
  const url = store === '' ? `file:${join(data, 'store')}` : store;
  return openKernelStore(url, await loadStoreCipher(join(data, 'keys')), limits);
}

/**
 * Opens the kernel state store at `url`, with `seal` to encrypt its content. Returns undefined if
 * `url` is 'none'.
 */
export function openKernelStore(
  url: string,
  seal: StoreCipher,
  limits: Partial<AgentLimits>,
): KernelStore | undefined {
  if (url === NO_STORE) return undefined;
  const { storeTries, storeRetryMs, storeStallMs, ...waits } = { ...AGENT_LIMITS, ...limits };
  const retryLimits = { tries: storeTries, retryMs: storeRetryMs, stallMs: storeStallMs };
  return new KernelStore(new RetryingStore(openStore(url, process.env, waits), retryLimits), seal);
}

async function describedHosts(
  given: Settings,
  before: StoredClusterSettings | undefined,
): Promise<StoredClusterSettings['hosts']> {
  const count = given.hosts ?? before?.hosts.length ?? DEFAULT_HOSTS;
  const gpus = given['gpus-per-host'];
  const shared = await divideGpusAmongHosts(given, count).catch((error: NbosError) => {
    // While the driver is broken, hosts keep the GPUs of the last start. Their agents report the
    // driver's failure.
    const isKnown = before?.hosts.length === count && before.hosts.every(({ devices }) => devices);
    if (error.code === 'gpu-unusable' && isKnown) return undefined;
    throw error;
  });
  return Array.from({ length: count }, (_, index) => {
    const known = before?.hosts[index];
    const id = known?.id ?? `h${index + 1}`;
    const devices = shared?.[index] ?? (gpus === undefined ? known?.devices : undefined);
    if (devices === undefined) return { id, gpus: gpus ?? known?.gpus ?? DEFAULT_GPUS };
    return { id, gpus: devices.length, devices };
  });
}

/**
 * Resolves the --traces directories to absolute paths, and checks that they exist.
 * @throws NbosError file-not-found
 */
function describedTraces(given: Settings): string[] | undefined {
  if (given.traces === undefined) return undefined;
  const folders = given.traces.map((folder) => resolve(folder));
  const missing = folders.find(
    (folder) => !statSync(folder, { throwIfNoEntry: false })?.isDirectory(),
  );
  if (missing === undefined) return folders;
  throw new NbosError('file-not-found', `--traces: ${missing} is no folder`, 'Name a folder.');
}

/** Makes a policy's path absolute, so that it survives a restart from another directory. */
function policyPath(policy: string): string {
  return /[/\\]|\.[cm]?[jt]s$/.test(policy) ? resolve(policy) : policy;
}

/**
 * Reads the options from --config, --set and --replicas, and splits them into scheduler options
 * (`config`) and limits of the gateway and hosts (`limits`).
 */
export function readGivenOptions(given: Settings): {
  config: PartialConfig;
  limits: LimitOverrides;
} {
  const file = given.config;
  const replicas = given.replicas;
  const all = {
    ...(file === undefined ? {} : readSiteFile(file).options),
    ...parseSetArguments(given.set ?? [], ALL_OPTIONS),
    ...(replicas === undefined ? {} : { replicas }),
  };
  const isLimit = ([name]: [string, unknown]): boolean => Object.hasOwn(LIVE_OPTIONS, name);
  const entries = Object.entries(all);
  const ofAgents = entries.filter(
    (each) => isLimit(each) || Object.hasOwn(AGENT_GPU_DEFAULTS, each[0]),
  );
  return {
    config: Object.fromEntries(entries.filter((each) => !isLimit(each))),
    limits: withSingleHibernateTimer(
      Object.fromEntries(ofAgents.map(([name, value]) => [name, Number(value)])),
    ),
  };
}

/**
 * Default autoscaling interval of a live system. It is shorter than the simulator's, so that hosts
 * that come back get work soon.
 */
const LIVE_ROUND_MS = 1_000;

/**
 * The policy and scheduler options of a live system. Its hosts are either fixed, or autoscaled with
 * no spare hosts by default.
 * @throws NbosError as `load`
 */
export async function loadLiveConfig(
  cluster: StoredClusterSettings,
  load: PolicyLoader,
): ReturnType<PolicyLoader> {
  const { policy: name, hosts, config: given, joins, elastic } = cluster;
  const count = Math.max(joins?.most ?? 1, hosts.length);
  const gpusPerHost = joins?.gpusPerHost ?? Math.max(...hosts.map(({ gpus }) => gpus));
  const { policy } = await load(name, []);
  const max = policy.container === 'session' ? count : 1;
  const standard = policy.replicated && max >= REPLICAS ? REPLICAS : 1;
  const bounds =
    elastic === undefined ? { fixed: true } : { fixed: false, minHosts: elastic.minHosts };
  const here: PartialConfig = { ...bounds, hosts: count, gpusPerHost };
  // Spare hosts that an operator asks for are kept even if no open notebook could use them.
  const loadBufferHosts = policy.defaults.loadBufferHosts ?? given.bufferHosts ?? -1;
  const buffer = elastic === undefined ? {} : { bufferHosts: 0, loadBufferHosts };
  // Any headroom above the load would rent a second machine as soon as the first is full.
  const headroom = Boolean(elastic?.command) && { scaleOutFactor: 1, scaleInFactor: 1 };
  const scaleIntervalMs = policy.defaults.scaleIntervalMs ?? LIVE_ROUND_MS;
  const loaded = await load(name, [
    { replicas: standard, scaleIntervalMs, ...buffer, ...headroom },
    given,
    here,
  ]);
  const { replicas, gpuSharing } = loaded.config;
  if (gpuSharing === 'plain')
    throw new NbosError(
      'config-bad-value',
      'gpuSharing=plain models people without a scheduler, and only the simulator runs it',
      'Use --policy shared.',
    );
  if (replicas % 2 === 0)
    throw new NbosError(
      'config-bad-value',
      `${replicas} replicas of a kernel survive no more losses than ${replicas - 1}`,
      'Give --replicas 1, 3 or 5.',
    );
  if (replicas <= count) return loaded;
  throw new NbosError(
    'config-bad-value',
    `${replicas} replicas of a kernel need as many hosts, and there are ${count}`,
    'Raise --hosts or lower --replicas.',
  );
}

/**
 * Reads the PEM files named by --tls-cert and --tls-key; undefined if neither flag is given.
 * @throws NbosError usage, file-not-found
 */
export function readTlsFiles(given: Settings): { cert: string; key: string } | undefined {
  const cert = given['tls-cert'];
  const key = given['tls-key'];
  if (cert === undefined && key === undefined) return undefined;
  if (cert === undefined || key === undefined)
    throw new NbosError('usage', '--tls-cert and --tls-key: each requires the other');
  return { cert: pem('--tls-cert', cert), key: pem('--tls-key', key) };
}

/**
 * Validates the gateway's public URL (--url), and returns it without a trailing slash.
 * @throws NbosError usage
 */
export function parsePublicUrl(given: Settings): string | undefined {
  const text = given.url;
  if (text === undefined) return undefined;
  const { origin, pathname, href } = new URL(normalizeGatewayUrl(text, '--url'));
  if (href === origin + pathname && /^(\/[\w.~@-]+)*\/?$/.test(pathname))
    return normalizeGatewayUrl(href);
  throw new NbosError(
    'usage',
    '--url: expected a host, and a path of letters, digits and . _ ~ @ - if any',
    'Write it as https://example.org/notebooks.',
  );
}

function pem(option: string, path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const isDenied = (error as NodeJS.ErrnoException).code === 'EACCES';
    throw new NbosError(
      'file-not-found',
      `${option}: ${path} cannot be read${isDenied ? ` by user ${process.getuid?.()}` : ''}`,
      isDenied ? 'Let that user read it.' : 'Name a PEM file; --tls-cert none serves without TLS.',
    );
  }
}
