import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { Registry } from 'prom-client';
import type { Config } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { cullingSavedPolicy } from '../../core/policies/culling-saved.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { runInBackground } from '../../util/async/background.ts';
import { createDoctorProblemsReader } from '../../util/files/doctor-problems-file.ts';
import { checkLimitConsistency } from '../options.ts';
import { whyClaimRejected } from '../protocol/keys/key-proof.ts';
import { AllowList, loadOrCreateKeyPair, revokedKeys, revokeKey } from '../protocol/keys/keys.ts';
import { schedulingUserName } from '../protocol/log/entries.ts';
import { endpointOf } from '../protocol/wire/addresses.ts';
import { AgentLinks } from '../protocol/wire/agent-links.ts';
import type { InProcessTransport } from '../protocol/wire/in-process-transport.ts';
import type { DeferredEndpoint } from '../protocol/wire/link-server.ts';
import type { AgentHello, HostOptionValues } from '../protocol/wire/messages.ts';
import { type AdminService, GatewayAdmin } from './admin.ts';
import type { TakeGpusMode } from './control/cells/on-demand-gpus.ts';
import {
  ControlPlane,
  type ControlPlaneObservers,
  type ControlPlaneOptions,
} from './control/control-plane.ts';
import { interventionsFile } from './control/delivery/admin-interventions.ts';
import { CellFileStore } from './control/delivery/stored-cells.ts';
import { CommandProvisioner } from './control/hosts/command-provisioner.ts';
import { persistDrainedHosts } from './control/hosts/drained-hosts.ts';
import { HostEnroller } from './control/hosts/enrolment.ts';
import type { Provisioner, ProvisionerHostView } from './control/hosts/provisioner.ts';
import { MachineRentals } from './control/hosts/rentals.ts';
import { rentalsFile } from './control/hosts/rented-machines-file.ts';
import { SpareHostProvisioner } from './control/hosts/spare-host-provisioner.ts';
import { archivedKernelsFile } from './control/kernel-actions/archived-kernels.ts';
import { kernelHostsFile } from './control/kernel-actions/last-known-hosts.ts';
import { persistDeletedKernelIds } from './control/kernels/deleted-kernels.ts';
import type { KernelSpecs } from './control/kernels/service-interface.ts';
import { mergeDomainAliases } from './control/merge-user-aliases.ts';
import { quotasFile } from './control/quotas.ts';
import { UsageHistory } from './control/usage-history.ts';
import { createGrantServices, type GrantOptions } from './grants/create-user-services.ts';
import { domainAliasOf } from './grants/unix-accounts.ts';
import { HTTP_LIMITS, type HttpLimits } from './http/limits.ts';
import { unisolatedNetworkError, usersNotIsolatedError } from './isolation-errors.ts';
import { JobControl } from './jobs/job-control.ts';
import { jobsFile } from './jobs/store.ts';
import type { LeaderElection } from './leadership/leader-election.ts';
import { GATEWAY_LIMITS, type GatewayLimits } from './limits.ts';
import { createCellLogger } from './record/cell-log.ts';
import { DiskSpaceMonitor } from './record/disk-monitor.ts';
import { DriverMemoryRecorder } from './record/driver-memory-recorder.ts';
import { HostLogCollector, type HostLogsOptions } from './record/host-logs.ts';
import { registerJobAndHostMetrics } from './record/job-and-host-metrics.ts';
import { JournalRecorder } from './record/journal.ts';
import { KernelFactsRecorder } from './record/kernel-state-recorder.ts';
import { registerGatewayMetrics } from './record/metrics.ts';
import { RunReportWriter } from './record/run-report-writer.ts';
import { registerGpuSecondsCounter } from './record/usage-metrics.ts';
import { type HttpOptions, type HttpServer, serveHttp } from './server/api/serve.ts';
import { type LabSearchPaths, ServedJupyterLab } from './server/lab/served-jupyterlab.ts';
import { SiteChangeLog } from './site-change-log.ts';
import { createInitialFolders, type WorkspaceSettings } from './users/folders.ts';
import {
  FIRST_ADMIN_NAME,
  openUserTokenStore,
  type UserTokenStore,
  type UserTokenStoreDependencies,
} from './users/user-tokens.ts';
import {
  createWorkloadControl,
  type WorkloadDependencies,
} from './workloads/create-workload-control.ts';

/** Everything that `startGateway` needs: addresses, hosts, scheduling policy and limits. */
export interface GatewayOptions {
  /** data directory of the system */
  data: string;
  http: Pick<
    HttpOptions,
    | 'host'
    | 'port'
    | 'publicUrl'
    | 'tls'
    | 'behindProxy'
    | 'appUrl'
    | 'appPort'
    | 'jupyterhub'
    | 'openid'
    | 'oneTimeLink'
  >;
  /** port for agent connections; 0 for any free port */
  linkPort: number;
  /** address for agent connections; loopback by default */
  linkHost?: string;
  /** a further endpoint for agents, which opens once a host has been invited */
  deferredLink?: DeferredEndpoint | undefined;
  /** ids of the hosts that belong to the system, in order */
  hosts: readonly string[];
  /** largest number of hosts, including those that join later; by default the length of `hosts` */
  mostHosts?: number;
  /** the site file for hosts that join by invitation; if omitted, invitations are disabled */
  site?: (() => Record<string, unknown>) | undefined;
  /** the settings in force, for administrators */
  settings?: HttpOptions['settings'];
  /** Called when a host connects, with the store for kernel state that the host says it uses. */
  onJoined?: (host: string, store: string | undefined) => void;
  /** Called when the operator has revoked a host's key. */
  onRevoked?: (host: string) => void;
  /** Returns the command that starts the agent of a host, on that host's machine. */
  startCommandOf?: (host: string) => string | undefined;
  /** leader election between two gateways; undefined for a single gateway */
  leadership?: LeaderElection | undefined;
  /** scale between `config.minHosts` and the number of hosts; if omitted, all hosts are used */
  elastic?: ElasticHostsOptions | undefined;
  policy: Policy;
  /** whether hosts save kernel state to a store */
  hasStore: boolean;
  /** the policy's name or file path, as the operator gave it */
  policyName: string;
  /** agents that run in the gateway's own process; undefined for none */
  nearby?: InProcessTransport | undefined;
  config: Config;
  /** where kernels start, and what /api/contents shows */
  workspace: WorkspaceSettings;
  labPlaces?: LabSearchPaths;
  /** allow several users although all kernels run under one Unix account */
  trustUsers: boolean;
  /** see `JobControlOptions` */
  terminalsKeptBefore?: number | undefined;
  /** the options in force, which each host is sent when it connects */
  hostOptions?: HostOptionValues | undefined;
  specs: () => Promise<KernelSpecs>;
  /** the Unix accounts, environments and data sets that kernels get; none if omitted */
  grants?: GrantOptions;
  enableFaults: boolean;
  /** what trace replays need; disabled if omitted */
  workloads?: WorkloadDependencies;
  /** for testing: run each cell on another replica than the previous cell, if one has room */
  moveEveryCell?: boolean;
  /** When cells take their kernel's GPUs; by default `always`. */
  takeGpus?: TakeGpusMode;
  /** the first admin's token; without it, one is generated */
  token: string | undefined;
  version: string;
  log: Logger;
  /** the file to which the logs of joined hosts are copied; none are if omitted */
  hostLogs?: HostLogsOptions['file'] | undefined;
  /** Called when the scheduler has failed and this gateway must be replaced; see RestartingGateway. */
  onBroken?: (error: unknown) => void;
  limits?: Partial<GatewayLimits>;
  httpLimits?: Partial<HttpLimits>;
}

/** Settings for a system that acquires and releases hosts on demand. */
export interface ElasticHostsOptions {
  /** absolute path of a program that starts and stops hosts; undefined if they stay connected */
  command: string | undefined;
  /** Builds a rented machine's NBOS_INVITATION; undefined if the site takes no invited hosts. */
  invitationOf?: ((secret: string) => string | undefined) | undefined;
  /**
   * the provisioning program was used by a gateway before 0.6.0, which treated all hosts as rented
   */
  inheritsHosts?: boolean;
}

/** Settings that can be changed while the gateway runs. */
export interface ChangeableSettings {
  /** TLS certificate and private key, as PEM text */
  tls?: { cert: string; key: string };
  /**
   * New values of limits. Only those that the gateway reads at each use take effect: user limits,
   * cell limits and hibernation times.
   */
  limits: Partial<GatewayLimits>;
}

/** A running gateway, as `startGateway` returns it. */
export interface Gateway {
  readonly url: string;
  readonly port: number;
  readonly linkPort: number;
  /** token of the first admin */
  readonly token: string;
  readonly admin: AdminService;
  /** Resolves once the hosts have reported their kernels, or the wait has timed out. */
  readonly recovered: Promise<void>;
  /** Applies changed limits and certificates. Throws when a key does not fit its certificate. */
  change(now: ChangeableSettings): void;
  /** Stops serving. Agents and cells keep running, and the next gateway adopts them. */
  close(graceful: boolean): Promise<void>;
}

const SAVE_QUOTAS_MS = 60_000;

/**
 * Adapts the scheduler's options to a live system: the set of hosts is fixed unless `isElastic`,
 * and a cell that has started is never retried.
 */
export function toLiveSchedulerConfig(config: Config, hosts: number, isElastic = false): Config {
  return {
    ...config,
    hosts,
    fixed: !isElastic,
    deviceIds: true,
    retryAborted: false,
    reclamation: 'none',
    scaling: config.scaling === 'none' ? 'on-demand' : config.scaling,
  };
}

/**
 * Starts the gateway: listens for agents and serves the HTTP API.
 * @throws NbosError port-taken, bind-insecure, key-invalid, policy-invalid
 */
export async function startGateway(options: GatewayOptions): Promise<Gateway> {
  const { data, log, policyName, version } = options;
  assertPolicyRunsLive(options);
  const max = Math.max(options.hosts.length, options.mostHosts ?? 1);
  const config = toLiveSchedulerConfig(options.config, max, options.elastic !== undefined);
  const limits = limitsOf(options);
  const keysFolder = join(data, 'keys');
  const { users, adminToken } = await usersOf(options, keysFolder, (user) =>
    exposureOn(
      links.hosts().flatMap((host) => controlPlane.hosts.get(host)?.hello ?? []),
      [user],
      options,
    ),
  );
  const keys = await loadOrCreateKeyPair(keysFolder, 'gateway');
  const { grants, ...ofUsers } = await createGrantServices(options, users, keys);
  await mergeDomainAliases(join(data, 'gateway'), { users, ...ofUsers }, log);
  const allowed = new AllowList(keysFolder);
  const links: AgentLinks = new AgentLinks({
    endpoint: endpointOf({ host: options.linkHost ?? '127.0.0.1', port: options.linkPort }),
    deferred: options.deferredLink,
    keys,
    allowed,
    log,
    nearby: options.nearby,
    answerMs: limits.hostAnswerMs,
    refusal: (hello) =>
      whyClaimRejected(hello, keys, allowed, 'agent') ||
      controlPlane.hosts.rivalOf(hello) ||
      foreign(hello, options) ||
      grants.unfit(hello) ||
      unfitForUsers(hello, options, users),
    onHello: (host, hello) => {
      options.onJoined?.(host, hello.store);
      controlPlane.hello(hello);
      if (hello.grants !== undefined) links.notify(host, grants.environments());
    },
    onNotice: (host, notice, frames) => {
      if (notice.t !== 'want-grant') controlPlane.notice(host, notice, frames);
      else
        void grants.answer(notice).then((answer) => {
          const kernel = controlPlane.table.get(notice.wish.kernel ?? '');
          if (kernel !== undefined)
            controlPlane.lifecycle.step(kernel, { kind: 'granted', refusal: answer.refusal ?? '' });
          links.notify(host, answer);
        });
    },
    onHeard: (host) => controlPlane.hosts.heard(host),
    onLost: (host) => controlPlane.gone(host),
  });
  const storedCells = new CellFileStore(
    join(data, 'gateway', 'unseen-outputs'),
    limits.replayBytes,
    log,
  );
  let jobs: JobControl | undefined;
  const { controlPlane, recording }: ReturnType<typeof createControlPlane> = createControlPlane(
    options,
    config,
    limits,
    links,
    storedCells,
    {
      users,
      locate: ofUsers.files.locate,
      ownSpecs: ofUsers.files.ownSpecs,
      secretsNotes: (kernel) => ofUsers.secrets.names.notesFor(kernel),
      jobOf: (meta) => jobs?.recordedJobOf(meta),
    },
  );
  const disks = new DiskSpaceMonitor(
    { gateway: data, workspace: options.workspace.reached },
    recording.registry,
  );
  const hostLogs =
    options.hostLogs &&
    new HostLogCollector({
      links,
      hosts: () => links.hosts().filter((host) => controlPlane.hosts.get(host)?.hello?.offersLog),
      file: options.hostLogs,
      log,
    });
  const closeRest = async (): Promise<void> => {
    disks.close();
    hostLogs?.close();
    const jobsClosed = jobs?.close();
    controlPlane.close();
    links.close();
    await jobsClosed;
    await storedCells.written();
    await recording.close();
  };
  const giveUp = async (error: unknown): Promise<never> => {
    await closeRest();
    throw error;
  };
  try {
    jobs = new JobControl({
      controlPlane,
      folder: join(data, 'gateway'),
      file: jobsFile(join(data, 'gateway'), log, async () => {
        options.leadership?.check();
        await options.leadership?.keep();
      }),
      secretKey: keys.secretKey,
      terminalsKeptBefore: options.terminalsKeptBefore,
      isWorkspaceFull: () => disks.isFull('workspace'),
      users,
      locate: ofUsers.files.locate,
      log,
    });
  } catch (error) {
    await giveUp(error);
  }
  registerJobAndHostMetrics(recording.registry, controlPlane, () =>
    jobs!.list({ id: '', admin: true }),
  );
  await links.open().catch(giveUp);
  options.leadership?.serves(links);
  let http: HttpServer | undefined;
  const admin = new GatewayAdmin({
    controlPlane,
    links,
    policyName,
    version,
    limits,
    revokeKey: async (host) => {
      await revokeKey(keysFolder, host);
      links.dropRevoked(host);
      options.onRevoked?.(host);
    },
    url: () => http?.url ?? '',
    journal: () => recording.journal.lines(),
    parts: recording.journal.parts,
    disks,
    siteChanges: new SiteChangeLog(join(data, 'gateway'), log),
    startCommandOf: options.startCommandOf,
    problems: createDoctorProblemsReader(data),
    jobLogBytes: () => jobs!.logBytesByUser(),
    waitingJobs: (user) =>
      jobs!.list(user).flatMap(({ state, record }) => (state === 'waiting' ? record.kernel : [])),
  });
  const workloads = createWorkloadControl(options, controlPlane, () => [
    http?.url ?? '',
    adminToken,
  ]);
  http = await serveHttp({
    service: controlPlane.kernels,
    admin,
    users,
    ...options.http,
    log,
    version,
    workloads,
    settings: options.settings,
    jobs,
    lab: new ServedJupyterLab(
      options.labPlaces ?? { lab: [], extensions: [] },
      join(data, 'gateway', 'lab'),
      log,
    ),
    enrolment:
      options.site &&
      new HostEnroller({
        keysFolder,
        keys,
        allowed,
        max,
        site: options.site,
        log,
        rentals: controlPlane.provisioning.rentals,
      }),
    metrics: recording.registry,
    workspace: options.workspace,
    ...ofUsers,
    enableFaults: options.enableFaults,
    leadership: options.leadership,
    limits: { createMs: limits.startMs + 5_000, ...options.httpLimits },
  }).catch(giveUp);
  const server = http;
  return {
    url: server.url,
    port: server.port,
    linkPort: Number(links.endpoint.slice(links.endpoint.lastIndexOf(':') + 1)),
    token: adminToken,
    admin,
    recovered: controlPlane.recovery.done,
    change: (now) => {
      for (const host of links.hosts())
        if (controlPlane.hosts.get(host)?.hello?.grants) links.notify(host, grants.environments());
      change(now, options, server, limits);
      controlPlane.quotas.sendGpuLimits();
    },
    close: async (graceful) => {
      await workloads.close(graceful);
      if (graceful) await admin.drain();
      await server.close(graceful);
      await recording.writeRun();
      await closeRest();
    },
  };
}

/**
 * Applies a new certificate and new limits. Updates `limits` in place, because all components share
 * that object.
 */
function change(
  now: ChangeableSettings,
  options: GatewayOptions,
  http: HttpServer,
  limits: GatewayLimits,
) {
  if (now.tls !== undefined) http.useCertificate(now.tls);
  Object.assign(
    limits,
    limitsOf({ ...options, limits: checkLimitConsistency({ ...options.limits, ...now.limits }) }),
  );
}

function limitsOf({ limits, hasStore }: GatewayOptions): GatewayLimits {
  const withoutStore = hasStore ? {} : { forgetAfterDays: 0, keepDeletedDays: 0 };
  return { ...GATEWAY_LIMITS, ...limits, ...withoutStore };
}

/**
 * Loads the users and creates their folders.
 * @throws NbosError as openUserTokenStore
 */
async function usersOf(
  options: GatewayOptions,
  keysFolder: string,
  exposureOf: UserTokenStoreDependencies['exposureOf'],
) {
  const { workspace, trustUsers, token, log, http } = options;
  const hasAccounts = options.grants?.unix !== undefined;
  const maySeveral = workspace.isContained || trustUsers || hasAccounts;
  const others = http.jupyterhub ?? http.openid;
  if (others !== undefined && !maySeveral) throw usersNotIsolatedError(['those who sign in']);
  const { mostTokens, mostUsers } = { ...HTTP_LIMITS, ...options.httpLimits };
  const opened = await openUserTokenStore(keysFolder, token, maySeveral, mostTokens, {
    twinOf: (name) => domainAliasOf(name, options.grants?.settings().accounts),
    exposureOf,
    mostUsers,
  });
  if (hasAccounts) return opened;
  const all = opened.users.list().map(({ name: id, admin }) => ({ id, admin }));
  // Not fatal: a user whose folder cannot be created gets the error on first use.
  const told = await createInitialFolders(workspace, all).catch((error: Error) => error.message);
  // Log as an error: warnings do not reach the terminal.
  if (told !== '') log.error(told);
  return opened;
}

/** Why these hosts cannot keep `users` apart from each other and from the keys, if they cannot. */
function exposureOn(
  hosts: readonly AgentHello[],
  users: readonly string[],
  options: GatewayOptions,
): NbosError | undefined {
  if (options.trustUsers || users.length === 0) return undefined;
  const plain = hosts.filter((each) => each.hasContainers === false).map(({ host }) => host);
  if (plain.length > 0 && !options.grants?.unix) return usersNotIsolatedError(users, plain);
  const open = hosts.find((each) => each.openNetwork);
  return open && unisolatedNetworkError(open.host, open.openNetwork!);
}

/** Why a host cannot serve the users that this system has; '' when it can. */
function unfitForUsers(hello: AgentHello, options: GatewayOptions, users: UserTokenStore): string {
  const { http, grants } = options;
  const others = new Set(users.list().map(({ name }) => name));
  others.delete(FIRST_ADMIN_NAME);
  if (http.jupyterhub ?? http.openid ?? grants?.settings().accounts?.localLogin)
    others.add('those who sign in');
  const error = exposureOn([hello], [...others], options);
  return error === undefined ? '' : `${error.message}. ${error.hint}`;
}

function createControlPlane(
  options: GatewayOptions,
  config: Config,
  limits: GatewayLimits,
  links: AgentLinks,
  storedCells: CellFileStore,
  {
    users,
    jobOf,
    ...ofUsers
  }: { users: UserTokenStore; jobOf: JobControl['recordedJobOf'] } & Required<
    Pick<ControlPlaneOptions, 'locate' | 'ownSpecs' | 'secretsNotes'>
  >,
): { controlPlane: ControlPlane; recording: Recording } {
  const { policy, hosts, specs, elastic, log } = options;
  const folder = join(options.data, 'gateway');
  let recording!: Recording;
  const witness = (parts: ControlPlane): Recording => {
    recording = recordingOf(parts, options, () => links.counts.refused, jobOf);
    const named: ControlPlaneObservers['named'] = (kernel) => {
      recording.named(kernel);
      if (kernel.isRetained || !users.hasLeft(kernel.meta.userId)) return;
      // Shut down this kernel of a removed user. The removal missed the kernel because it was still
      // starting, or its hosts were offline.
      const ended = parts.recovery.done.then(() => parts.kernels.remove(kernel.id));
      runInBackground(log, 'a kernel of a removed user was not shut down', ended);
    };
    return { ...recording, named };
  };
  const controlPlane = new ControlPlane({
    policy,
    config,
    links,
    log,
    limits,
    hosts,
    specs,
    witness,
    ...ofUsers,
    ownerOf: (user) => users.nameFor(user),
    files: {
      quotas: quotasFile(folder, log),
      usage: new UsageHistory({ folder: join(folder, 'usage'), log }),
      archived: archivedKernelsFile(folder, log),
      homes: kernelHostsFile(folder, log),
      interventions: interventionsFile(folder, log),
      cells: storedCells,
    },
    onBroken: (error) => options.onBroken?.(error),
    hostOptions: options.hostOptions,
    revoked: () => revokedKeys(join(options.data, 'keys')),
    provisioner: elastic && provisionerOf(elastic, options, limits),
    takeGpus: options.takeGpus,
    // Monotonic: setting the wall clock back would delay all of the scheduler's timers.
    clock: () => Math.floor(performance.timeOrigin + performance.now()),
  });
  controlPlane.moveEveryCell = options.moveEveryCell ?? false;
  controlPlane.start();
  return { controlPlane, recording };
}

function provisionerOf(
  elastic: ElasticHostsOptions,
  options: GatewayOptions,
  limits: GatewayLimits,
) {
  const { command: path, invitationOf = () => undefined } = elastic;
  const { log, leadership } = options;
  const runMs = limits.provisionCommandMs;
  return (hosts: ProvisionerHostView): Provisioner =>
    path === undefined
      ? new SpareHostProvisioner(hosts)
      : new MachineRentals({
          cloud: new CommandProvisioner({ path, invitationOf, log, outer: process.env, runMs }),
          hosts,
          file: rentalsFile(join(options.data, 'gateway'), log),
          // Where no other machine may join, `hosts` only lists the ids that the program can start.
          joined: options.mostHosts === undefined ? [] : options.hosts,
          inherited: elastic.inheritsHosts ? options.hosts : [],
          share: async () => {
            leadership?.check();
            await leadership?.keep();
          },
          limits,
          log,
        });
}

/** Why a host's configuration does not match this gateway's; '' if it matches. */
function foreign(hello: AgentHello, { leadership, workspace: { folder: ours } }: GatewayOptions) {
  // Such an agent would run cells without their GPUs.
  if (hello.knowsAskedGpus !== true)
    return 'its agent is too old. Install NotebookOS 0.8.0 or later on that host, and start its agent again';
  // Without hosts that elect a leader (`--voters`), two gateways would both serve, each with some
  // of the hosts.
  if (hello.hasOtherGateways === true && leadership === undefined)
    return 'its --join names several gateways, and this one has no --voters: two could serve at once';
  // Files and packages must be found under the same path wherever a kernel goes.
  const { workspace } = hello;
  if (workspace === undefined || workspace === ours) return '';
  return `its --workspace is ${workspace}, and that of the gateway is ${ours}: both must be the same`;
}

/**
 * Refuses a policy that cannot run in this live system.
 * @throws NbosError policy-invalid
 */
export function assertPolicyRunsLive({ policy, policyName, hasStore }: GatewayOptions): void {
  const what =
    policy.suspends === true ? 'suspends cells' : 'stops kernels without their variables';
  // The policy culling-saved relies on a checkpoint that only the simulator writes, so it would
  // lose variables in a live system.
  const losesState = policy.defaults.reclaimKeepsState === false || policy === cullingSavedPolicy;
  if (policy.suspends === true || losesState)
    throw new NbosError(
      'policy-invalid',
      `${policyName} ${what}: it runs in simulations only`,
      'Choose auto, shared, fair, notebookos, reservation, batch-fcfs or lcp.',
    );
  if (policy.container === 'session' || hasStore) return;
  throw new NbosError(
    'policy-invalid',
    `${policyName} keeps no kernel between cells: their state is in the store, and there is none`,
    'Leave --store none out, or name another store with --store.',
  );
}

interface Recording extends ControlPlaneObservers {
  readonly journal: JournalRecorder;
  readonly registry: Registry;
  /** Writes the reports of this gateway's run to disk. A failure is only logged. */
  writeRun(): Promise<void>;
  close(): Promise<void>;
}

/** Sets up the journal, the run's reports and the metrics. */
function recordingOf(
  controlPlane: ControlPlane,
  options: GatewayOptions,
  refused: () => number,
  jobOf: JobControl['recordedJobOf'],
): Recording {
  const { data, policyName: policy, version, log } = options;
  const { loop, table, hosts } = controlPlane;
  const folder = join(data, 'gateway');
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const removed = persistDeletedKernelIds(folder, table, log);
  const drained = persistDrainedHosts(folder, controlPlane.drains, log);
  const savingQuotas = setInterval(() => controlPlane.quotas.save(), SAVE_QUOTAS_MS).unref();
  const { core, epochMs } = loop;
  const startedAt = Date.now();
  const { journalDays, journalMb } = limitsOf(options);
  const limits = { keepMs: journalDays * 86_400_000, keepBytes: journalMb * 1e6 };
  const journal = new JournalRecorder({
    folder: join(folder, 'journal'),
    policy,
    core,
    epochMs,
    log,
    limits,
  });
  const facts = new KernelFactsRecorder({ loop, table, states: controlPlane.states, journal });
  const driverMemory = new DriverMemoryRecorder({ loop, table, hosts, journal });
  const record = new RunReportWriter({ folder, policy, version, loop, log });
  const registry = new Registry();
  const metrics = registerGatewayMetrics({ registry, loop, table, hosts, refused });
  registerGpuSecondsCounter(registry, table, () => controlPlane.quotas.history().sinceStart);
  return {
    journal,
    registry,
    removed,
    drained,
    beforeStep: (at) => record.before(at),
    observers: [
      (event, effects) => {
        const host = event.kind === 'host-up' ? hosts.byNumber(event.host) : undefined;
        if (host !== undefined) journal.host({ t: 'host', host: host.number, id: host.id });
        journal.append(event, effects);
      },
      (event, effects) => record.after(event, effects),
      metrics.observe,
      controlPlane.quotas.observe,
      createCellLogger(table, hosts, log),
    ],
    tick: () => {
      facts.tick();
      driverMemory.tick();
    },
    ended: (session, cell, outcome, { owner, count }) =>
      journal.outcome({ session, cell, at: loop.now(), outcome, count }, owner),
    named: (kernel) => {
      const { id, session, meta } = kernel;
      const { path, name } = meta;
      const user = schedulingUserName(meta);
      const adopted = meta.createdAt < startedAt && { isAdopted: true as const };
      journal.session({
        t: 'session',
        session,
        kernel: id,
        user,
        path,
        name,
        ...adopted,
        job: jobOf(meta),
      });
      // The facts of an adopted kernel are known only once its hosts' reports are applied.
      if (!adopted || loop.core.state.sessions[session] !== undefined) facts.record(kernel);
      record.named(session, id, user);
    },
    writeRun: () =>
      record
        .write(journal)
        .catch((error) => log.warn({ err: error }, 'the run folder was not written')),
    close: async () => {
      metrics.end();
      clearInterval(savingQuotas);
      controlPlane.quotas.save();
      // A cell that began after the last sample would lack its number on the dashboard.
      for (const kernel of table) if (kernel.running !== undefined) facts.record(kernel);
      await journal.close(loop.now());
    },
  };
}
