import { constants, readFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../core/errors.ts';
import { usersTakeTurns } from '../../core/state/state.ts';
import { runInBackground } from '../../util/async/background.ts';
import { succeeds } from '../../util/async/succeeds.ts';
import { parseSetArguments } from '../../util/config/config.ts';
import { isRemovedOption, removedOptionsWarnings } from '../../util/config/removed-options.ts';
import {
  findKernelSpecs,
  findPython,
  type InstalledSpecs,
  probeWorkspaceVenvs,
} from '../agent/index.ts';
import { registerRunningGateway } from '../client/running-systems.ts';
import { readMeasuredCosts } from '../doctor/gpu/measured-costs.ts';
import {
  type ChangeableSettings,
  GATEWAY_LIMITS,
  type GatewayOptions,
  toLiveSchedulerConfig as gatewayConfig,
  isInsideFolder,
  type KernelSpecs,
  LeaderElection,
  OneTimeAdminLink,
  RestartingGateway,
  reservePrivilegedPort,
  type WorkloadDependencies,
  type WorkspaceSettings,
} from '../gateway/index.ts';
import { type LimitOverrides, limitsOfHosts } from '../options.ts';
import type { EffectiveSettings } from '../protocol/api/admin-types.ts';
import { prepareLocalLogin } from '../protocol/grants/unix-login-proof.ts';
import { installGatewayKeys } from '../protocol/keys/gateway-keys.ts';
import { loadEncryptionKey } from '../protocol/keys/store-encryption.ts';
import { endpointOf } from '../protocol/wire/addresses.ts';
import type { InProcessTransport } from '../protocol/wire/in-process-transport.ts';
import {
  assertGrantsEnforceable,
  reloadGrantSettings,
  withEnvironmentSpecs,
} from '../site/account-and-dataset-options.ts';
import { rentedHostInvitation } from '../site/autoscaling-options.ts';
import {
  dataFolder,
  openClusterFileWriter,
  readClusterFile,
  type StoredClusterSettings,
  writeClusterFile,
} from '../site/cluster-file.ts';
import { defaultKernelspecs, logIfWorkspaceUnwritable } from '../site/docker-options.ts';
import { effectiveSettings } from '../site/effective-settings.ts';
import { jupyterLabSearchPaths } from '../site/jupyterlab-paths.ts';
import { privateFolders, rejectPrivateFolderOverlap } from '../site/private-folders.ts';
import {
  buildClusterFile,
  loadLiveConfig,
  NO_STORE,
  type PolicyLoader,
  parsePublicUrl,
  readTlsFiles,
} from '../site/resolve-cluster-settings.ts';
import type { Settings } from '../site/settings.ts';
import { signInSettings } from '../site/sign-in-settings.ts';
import { ALL_OPTIONS, readSiteFile, type SiteFile } from '../site/site-file.ts';
import { mergeGatewaySettings, requiredExternalFiles } from '../site/start-settings.ts';
import { agentRestartCommand } from './agent-command-text.ts';
import { selfCommandLine } from './child-processes.ts';
import { startCertificateWatcher, watchConfigFiles } from './config-file-watcher.ts';
import { lockDataFolder } from './data-lock.ts';
import { dropPrivileges, type GatewayFolderPaths, mustDropPrivileges } from './drop-privileges.ts';
import { setUpUnixAccounts } from './gateway-account.ts';
import { createKernelspecReloader } from './kernelspec-reload.ts';
import { kubernetesApiFromEnv } from './kubernetes-api.ts';
import { labelLeadingPod } from './label-leading-pod.ts';
import {
  endpointAfterInvitation,
  runsPlainKernelsLocally,
  siteFileForHosts,
  withoutJoinedHost,
} from './local-hosts.ts';
import { openHostLogs, openLog } from './log.ts';
import { oneTimeLinkMessage, startupMessage } from './startup-message.ts';

type Specs = KernelSpecs & Pick<InstalledSpecs, 'problems'>;

/** A gateway that this process has started: how to connect to it, and how to stop it. */
export interface RunningGateway {
  readonly url: string;
  readonly token: string;
  readonly data: string;
  readonly cluster: StoredClusterSettings;
  /** connection instructions to print */
  readonly text: string;
  readonly log: Logger;
  /** Stops serving. With `drain`, running cells may finish first. */
  close(drain: boolean): Promise<void>;
}

/** What a command asks of the gateway that it starts. */
export interface RunGatewayOptions {
  /** the settings that were given as flags */
  readonly flags: Settings;
  /** print a link that signs in once, in place of the token */
  readonly hasOneTimeLink?: boolean;
  /** gets each warning or note for the operator */
  onNote(text: string): void;
}

/**
 * Starts a gateway from its command line, and registers it so that other commands find it.
 * @throws NbosError data-locked, python-missing, port-taken, and the errors of invalid options
 */
export async function runGateway(
  { flags, hasOneTimeLink = false, onNote }: RunGatewayOptions,
  load: PolicyLoader,
  nearby?: InProcessTransport,
): Promise<RunningGateway> {
  const start = mergeGatewaySettings(flags);
  const { given, kept } = start;
  const data = dataFolder(given.data);
  const described = { ...(await buildClusterFile(given, data)), ...kept };
  rejectPrivateFolderOverlap(data, described);
  const last = readClusterFile(data);
  const removed = Object.keys({ ...last?.limits, ...last?.config }).filter(isRemovedOption);
  const damaged: object[] = [];
  const costs = readMeasuredCosts(data, (fields) => damaged.push(fields));
  const measured = { ...described, config: { ...costs, ...described.config } };
  const { policy, config, warnings: unused = [] } = await loadLiveConfig(measured, load);
  const http = httpOf(described, given);
  let { tls } = http;
  let grants = described.grants ?? {};
  const { find: installed, python } = await specsOf(described, data);
  const find = async () => withEnvironmentSpecs(await installed(), described.docker?.image, grants);
  const unlock = await lockDataFolder(data);
  const { keys } = given;
  let cluster = described;
  try {
    if (keys !== undefined) await installGatewayKeys(join(data, 'keys'), resolve(keys));
    const log = openLog(data, 'gateway', described.limits);
    for (const warning of unused) log.warn(warning);
    for (const fields of damaged) log.warn(fields, 'measured GPU costs are ignored');
    if (Object.keys(costs).length > 0) log.info(costs, 'defaults measured by `nbos doctor --gpu`');
    const { joins, invitePort } = described;
    // Open the file now, because the gateway cannot create it once it has left root.
    const hostLogs = joins && openHostLogs(data, described.limits);
    const [token, announce] = [givenToken(process.env), registerRunningGateway()];
    let isWritten = false;
    const hasProcesses = described.docker === undefined && (!joins || invitePort !== undefined);
    assertGrantsEnforceable(grants, hasProcesses, log, described.workspace);
    const specs = await kernelspecs(described, find, log);
    warnOfWorkspace(described, log);
    const siteNow = start.site && currentSite(start.site);
    const flagOptions = parseSetArguments(given.set ?? [], ALL_OPTIONS);
    const site =
      joins &&
      kept.site &&
      siteNow &&
      (() => ({ ...siteFileForHosts(data, described, siteNow()), ...flagOptions }));
    let reloaded: LimitOverrides = {};
    const refused = new Map<string, string>();
    const settings = (): EffectiveSettings =>
      effectiveSettings({
        start,
        data,
        cluster: { ...cluster, grants },
        config: gatewayConfig(config, config.hosts, described.elastic !== undefined),
        takesTurns: usersTakeTurns(policy, config),
        site: siteNow?.(),
        reloaded,
        refused: [...refused.values()],
      });
    const warn = (warnings: readonly string[]): void => {
      for (const warning of warnings) {
        log.warn(warning);
        onNote(`warning: ${warning}`);
      }
    };
    const remembered = removed.filter((name) => !start.site?.removed.includes(name));
    warn(removedOptionsWarnings('the settings of the last start', remembered));
    warn(settings().warnings);
    const unix = await setUpUnixAccounts(data, described);
    const announceLogin =
      unix && grants.accounts?.localLogin ? prepareLocalLogin(unix.own) : undefined;
    const watcher = unix && startCertificateWatcher(given);
    if (mustDropPrivileges(described) && described.second === undefined)
      await reservePrivilegedPort(http);
    const { write, reached } = await staying(data, described, log, unix?.own);
    // Joining hosts get the store's key from the gateway, which could not read a file that its own
    // host had created as root.
    if (invitePort) await loadEncryptionKey(join(reached.data, 'keys'));
    const oneTimeLink = hasOneTimeLink ? new OneTimeAdminLink() : undefined;
    const gateway = await RestartingGateway.start({
      data: reached.data,
      http: { ...http, oneTimeLink },
      linkPort: described.linkPort,
      ...(joins && { mostHosts: joins.most }),
      ...(invitePort
        ? { deferredLink: endpointAfterInvitation(reached.data, described, invitePort) }
        : joins && { linkHost: joins.host }),
      // Remember joined hosts, so that the gateway waits for them after a restart.
      onJoined: (id, store) => {
        const before = cluster;
        cluster = withHost(cluster, id, store, log);
        if (isWritten && cluster !== before) rewrite(() => write(cluster), log);
      },
      startCommandOf: (id) => agentRestartCommand(id, data, described),
      onRevoked: (id) => {
        cluster = withoutJoinedHost(cluster, id);
        if (isWritten) rewrite(() => write(cluster), log);
      },
      site,
      hostOptions: limitsOfHosts(described.limits),
      settings,
      elastic: described.elastic && {
        ...described.elastic,
        command: described.elastic.command || undefined,
        inheritsHosts: last?.areAllHostsRented === true,
        invitationOf: (secret) => site && rentedHostInvitation(http.publicUrl, tls?.cert, secret),
      },
      leadership: leadershipOf(described, reached.data, onNote, log),
      hosts: described.hosts.map(({ id }) => id),
      policy,
      policyName: described.policy,
      hasStore: described.store !== NO_STORE,
      config,
      limits: described.limits,
      httpLimits: described.limits,
      workspace: workspaceOf(described, data, reached),
      labPlaces: jupyterLabSearchPaths({ ...described, python }),
      specs: createKernelspecReloader(specs, find, log),
      grants: { settings: () => grants, unix },
      trustUsers: described.trustUsers,
      workloads: workloadsOf(described),
      terminalsKeptBefore: described.terminalsKeptBefore,
      enableFaults: described.enableFaults,
      moveEveryCell: described.moveEveryCell,
      takeGpus: described.takeGpus,
      token: token || undefined,
      version: version(),
      nearby,
      log,
      hostLogs,
      onGivenUp: endProcess,
    });
    const { url, port } = gateway;
    cluster = { ...cluster, python, http: { ...described.http, port } };
    write(cluster);
    isWritten = true;
    const system = { url, token: gateway.token, data };
    const certificate = cluster.access?.['tls-cert'];
    announceLogin?.({ url, publicUrl: http.publicUrl ?? url, certificate });
    const withdraw = announce({
      v: 1,
      ...system,
      certificate,
      pid: process.pid,
      startedAt: Date.now(),
    });
    const reload = (now: ChangeableSettings): void => {
      if (now.tls === undefined)
        grants = reloadGrantSettings(given, grants, hasProcesses, log, described.workspace);
      gateway.change(now);
      tls = now.tls ?? tls;
      reloaded = { ...reloaded, ...now.limits };
      if (now.tls === undefined) warn(settings().warnings);
    };
    watchConfigFiles(given, log, reload, refused, undefined, watcher);
    const joinsAt =
      joins === undefined
        ? undefined
        : endpointOf({ ...joins, port: invitePort ?? gateway.linkPort });
    return {
      ...system,
      cluster,
      log,
      text: oneTimeLink
        ? oneTimeLinkMessage(cluster, url, oneTimeLink.secret)
        : startupMessage({ ...system, cluster, replicas: config.replicas, joins: joinsAt }),
      close: async (drain) => {
        withdraw();
        await gateway.close(drain);
        await unlock();
      },
    };
  } catch (error) {
    await unlock();
    throw error;
  }
}

/**
 * Warns if kernels could reach the site or TLS files. The site file controls what hosts mount and
 * run as root.
 */
function warnOfWorkspace(cluster: StoredClusterSettings, log: Logger): void {
  const { workspace, docker, joins } = cluster;
  if (docker === undefined && joins === undefined) return;
  for (const path of requiredExternalFiles(cluster).filter((each) =>
    isInsideFolder(each, workspace),
  ))
    log.error(`${path} lies in the workspace, where kernels may reach it: move it elsewhere`);
}

/** Returns a getter that rereads the site file, and falls back to the last valid content. */
function currentSite(first: SiteFile): () => SiteFile {
  let site = first;
  return () => {
    try {
      site = readSiteFile(site.path);
    } catch {
      // Keep the last valid site file. `watchConfigFiles` logs why the new one cannot be used.
    }
    return site;
  };
}

/** Adds a host and its reported store to the cluster. Returns the same object if neither is new. */
function withHost(
  cluster: StoredClusterSettings,
  id: string,
  store: unknown,
  log: Logger,
): StoredClusterSettings {
  const { hosts, hostStores = {}, joins } = cluster;
  const known = hosts.some((host) => host.id === id)
    ? cluster
    : { ...cluster, hosts: [...hosts, { id, gpus: joins?.gpusPerHost ?? 0 }] };
  if (typeof store !== 'string' || hostStores[id] === store) return known;
  const [other, its] =
    Object.entries(hostStores).find(([host, url]) => host !== id && url !== store) ?? [];
  if (other !== undefined)
    log.warn(
      `host ${id} has the store ${store}, and ${other} has ${its}: give all the same --store`,
    );
  return { ...known, hostStores: { ...hostStores, [id]: store } };
}

/**
 * Drops root if required. Returns the paths through which the gateway then reaches its folders, and
 * a function that writes cluster.json.
 */
async function staying(
  data: string,
  cluster: StoredClusterSettings,
  log: Logger,
  own?: { uid: number; gid: number },
) {
  const { workspace, docker, joins } = cluster;
  // Check the workspace's permissions only for local hosts. Remote hosts run this check themselves.
  if (docker !== undefined && joins === undefined && !own)
    logIfWorkspaceUnwritable(docker, workspace, log);
  if (!mustDropPrivileges(cluster)) {
    if (joins !== undefined) await warnIfUnwritable(workspace, workspace, log);
    return {
      reached: { data, workspace },
      write: (now: StoredClusterSettings) => writeClusterFile(data, now),
    };
  }
  const write = openClusterFileWriter(data);
  const reached = await dropPrivileges(data, cluster, own);
  const { openid, 'tls-cert': cert, 'tls-key': key } = cluster.access ?? {};
  const readByRoot = own ? [openid, cert, key] : [openid];
  for (const path of requiredExternalFiles(cluster).filter((each) => !readByRoot.includes(each)))
    if (!(await succeeds(access(path, constants.R_OK))))
      log.error(
        `the gateway runs as user ${process.getuid?.()}, who may not read ${path}: changes of ` +
          'that file need a restart',
      );
  if (joins !== undefined && !own) await warnIfUnwritable(workspace, reached.workspace, log);
  return { reached, write };
}

/**
 * Logs an error if the gateway may not write to the workspace, because clients then cannot save
 * files. A missing workspace is not reported: it may exist only on the hosts.
 */
async function warnIfUnwritable(workspace: string, reached: string, log: Logger): Promise<void> {
  const refusal = await access(reached, constants.W_OK).catch((error) => error);
  if (refusal?.code !== 'EACCES') return;
  const user = `${process.getuid?.()}:${process.getgid?.()}`;
  log.error(
    `clients cannot save files: the gateway runs as ${user}, who may not write ${workspace}`,
  );
}

function workspaceOf(
  cluster: StoredClusterSettings,
  data: string,
  reached: GatewayFolderPaths,
): WorkspaceSettings {
  const { workspace: folder, store, sharedWorkspace: isShared } = cluster;
  return {
    folder,
    reached: reached.workspace,
    isShared,
    isContained: !runsPlainKernelsLocally(cluster),
    hidden: [reached.data, ...privateFolders(data, store)],
    data: reached.data,
  };
}

function leadershipOf(
  { second, limits }: StoredClusterSettings,
  data: string,
  notify: (text: string) => void,
  log: Logger,
): LeaderElection | undefined {
  if (second === undefined) return undefined;
  const { followMs } = { ...GATEWAY_LIMITS, ...limits };
  const pod = process.env['NBOS_POD'];
  const cluster = pod ? kubernetesApiFromEnv(process.env, 'NBOS_POD') : undefined;
  const leadership: LeaderElection = new LeaderElection({
    ...second,
    other: second.other || undefined,
    data,
    followMs,
    log,
    notify,
    onLead: () => {
      if (!pod || cluster === undefined) return;
      const labelled = labelLeadingPod({ pod, cluster, leads: () => leadership.leads, log });
      runInBackground(log, 'the pod has no label', labelled);
    },
  });
  return leadership;
}

/** Settings for trace replays, which the gateway runs by starting this `nbos` program again. */
function workloadsOf({ traces: folders, limits }: StoredClusterSettings): WorkloadDependencies {
  return { program: selfCommandLine(), folders, limits };
}

/**
 * The options of the HTTP server.
 * @throws NbosError usage, file-not-found
 */
function httpOf({ http }: StoredClusterSettings, given: Settings): GatewayOptions['http'] {
  const [tls, publicUrl] = [readTlsFiles(given), parsePublicUrl(given)];
  return {
    ...http,
    ...(publicUrl === undefined ? {} : { publicUrl }),
    ...(tls === undefined ? {} : { tls }),
    behindProxy: given['behind-proxy'] === true,
    appUrl: given['app-url'],
    appPort: given['app-port'],
    ...signInSettings(given),
  };
}

/**
 * The first administrator's token, from NBOS_TOKEN or the file NBOS_TOKEN_FILE. Returns '' if
 * neither is set; the gateway then generates a token.
 */
function givenToken(env: NodeJS.ProcessEnv): string {
  const file = env['NBOS_TOKEN_FILE'];
  if (env['NBOS_TOKEN'] || !file) return env['NBOS_TOKEN'] ?? '';
  try {
    return readFileSync(file, 'utf8').trim();
  } catch (error) {
    throw new NbosError(
      'file-not-found',
      `NBOS_TOKEN_FILE: ${file} cannot be read: ${(error as Error).message}`,
      'Name a file that holds the token of the first administrator.',
    );
  }
}

/** Crashes with the error, so that the process supervisor sees it. */
function endProcess(error: unknown): void {
  setImmediate(() => {
    throw error;
  });
}

/**
 * Rewrites cluster.json after a host has joined or was revoked. A failure is only logged, because
 * it merely means that the gateway expects the wrong hosts after a restart.
 */
function rewrite(write: () => void, log: Logger): void {
  try {
    write();
  } catch (error) {
    log.warn({ err: error }, 'the list of hosts could not be written down');
  }
}

/**
 * Returns a function that lists the available kernelspecs, and the path of the kernels' Python. The
 * path may be '' if kernels run in containers or on other machines.
 */
async function specsOf(
  { docker, joins, invitePort, python: wanted, workspace, grants }: StoredClusterSettings,
  data: string,
): Promise<{ find: () => Promise<InstalledSpecs>; python: string }> {
  // Do not search this machine for Python if kernels use that of an image or of remote hosts.
  if (docker !== undefined || (joins !== undefined && !invitePort && wanted === ''))
    return { find: () => Promise.resolve(defaultKernelspecs(data)), python: wanted };
  // Root must not run a Python that a user has put in the workspace.
  const cwd = grants?.accounts === undefined ? workspace : '/';
  const python = await findPython({ python: wanted, outer: process.env, cwd });
  const find = async (): Promise<InstalledSpecs> =>
    findKernelSpecs(python, process.env, await probeWorkspaceVenvs(cwd, process.env));
  return { find, python: python.path };
}

/** Finds the kernelspecs. --kernel-spec selects the default. */
async function kernelspecs(
  { kernelSpec }: StoredClusterSettings,
  find: () => Promise<Specs>,
  log: Logger,
): Promise<Specs> {
  const found = await find();
  for (const problem of found.problems) log.warn(problem);
  if (kernelSpec === '') return found;
  if (Object.hasOwn(found.specs, kernelSpec)) return { ...found, default: kernelSpec };
  throw new NbosError(
    'usage',
    `--kernel-spec: there is no kernelspec "${kernelSpec}"`,
    `There is ${Object.keys(found.specs).join(', ')}.`,
  );
}

/** Reads package.json, whose relative path differs between the source and the build. */
function version(): string {
  for (const place of ['../../package.json', '../../../package.json']) {
    try {
      const text = readFileSync(new URL(place, import.meta.url), 'utf8');
      return (JSON.parse(text) as { version: string }).version;
    } catch {
      // package.json cannot be read at this path, so try the next one.
    }
  }
  return '0.0.0';
}
