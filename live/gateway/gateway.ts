import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { Registry } from 'prom-client';
import type { Config } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { consistentLimits } from '../options.ts';
import { endpointOf } from '../wire/addresses.ts';
import { AgentLinks } from '../wire/agent-links.ts';
import { refusalOf } from '../wire/key-proof.ts';
import { AllowList, keyPair, revoke, revokedKeys } from '../wire/keys.ts';
import type { AgentHello } from '../wire/messages.ts';
import type { Nearby } from '../wire/nearby.ts';
import { Admin, type AdminService } from './admin.ts';
import { type HttpOptions, type HttpServer, serveHttp } from './api/serve.ts';
import { Brain, type Witness } from './brain.ts';
import { forgottenFile } from './control/forgotten.ts';
import { exposed } from './exposed.ts';
import { type GrantOptions, openGrants } from './grants/open-grants.ts';
import { rememberDrains } from './hosts/drains.ts';
import { Enrolment } from './hosts/enrolment.ts';
import { HostCommand } from './hosts/host-command.ts';
import { HostPool } from './hosts/host-pool.ts';
import type { KnownHosts, Provisioner } from './hosts/provisioner.ts';
import type { HttpLimits } from './http/limits.ts';
import type { Locate } from './kernels/notebook.ts';
import { rememberRemoved } from './kernels/removed.ts';
import type { KernelSpecs } from './kernels/service.ts';
import type { Leadership } from './leadership/leadership.ts';
import { GATEWAY_LIMITS, type GatewayLimits } from './limits.ts';
import { quotasFile } from './quotas.ts';
import { cellLog } from './record/cell-log.ts';
import { Journal } from './record/journal.ts';
import { gatewayMetrics } from './record/metrics.ts';
import { RunRecord } from './record/run-record.ts';
import { UsageHistory } from './record/usage.ts';
import { usageCounter } from './record/use-metrics.ts';
import { firstFolders, type WorkspaceSettings } from './user-folders.ts';
import { openUsers } from './users.ts';
import { openWorkloads, type WorkloadParts } from './workloads/open-workloads.ts';

export interface GatewayOptions {
  /** data directory of the system */
  data: string;
  http: Pick<
    HttpOptions,
    'host' | 'port' | 'publicUrl' | 'tls' | 'behindProxy' | 'jupyterhub' | 'openid'
  >;
  /** port on which agents are heard; 0 for any free one */
  linkPort: number;
  /** address on which they are; the loopback when left out */
  linkHost?: string;
  /** ids of the hosts that belong to the system, in order */
  hosts: readonly string[];
  /** so many may be there when others join; those of `hosts` only when left out */
  mostHosts?: number;
  /** the site file for hosts that join by invitation; left out: none can */
  site?: (() => Record<string, unknown>) | undefined;
  /** A host has connected; `store` as its hello says. */
  onJoined?: (host: string, store: string | undefined) => void;
  /** whether this gateway leads, where there are two; undefined: there is only this one */
  leadership?: Leadership | undefined;
  /** hosts come and go, at least `config.minHosts` and as many as there are; else all are used */
  elastic?: ElasticOptions | undefined;
  policy: Policy;
  /** hosts bring the state of kernels to a store */
  hasStore: boolean;
  /** as given: name, or path of its file */
  policyName: string;
  /** agents that are in this process; undefined for none */
  nearby?: Nearby | undefined;
  config: Config;
  /** where kernels start, and what /api/contents shows */
  workspace: WorkspaceSettings;
  /** there may be several users though kernels are processes of one */
  trustUsers: boolean;
  specs: () => Promise<KernelSpecs>;
  /** accounts, environments and data sets; left out: there are none */
  grants?: GrantOptions;
  enableFaults: boolean;
  /** how traces are played here; left out: nobody can */
  workloads?: WorkloadParts;
  /** a new executor before each cell, where another replica has room */
  moveEveryCell?: boolean;
  /** of the first admin; '' has one made */
  token: string;
  version: string;
  log: Logger;
  /** The scheduler has failed: this gateway is of no use any more; see KeptGateway. */
  onBroken?: (error: unknown) => void;
  limits?: Partial<GatewayLimits>;
  httpLimits?: Partial<HttpLimits>;
}

export interface ElasticOptions {
  /** absolute path of a program that starts and ends hosts; '': they are connected all the time */
  command: string;
}

/** What a gateway takes over while it serves. */
export interface Changeable {
  /** PEM */
  tls?: { cert: string; key: string };
  /** those that are looked up anew each time: limits of users and cells, and times of sleep */
  limits: Partial<GatewayLimits>;
}

export interface Gateway {
  readonly url: string;
  readonly port: number;
  readonly linkPort: number;
  /** token of the first admin */
  readonly token: string;
  readonly admin: AdminService;
  /** Resolves once the hosts have reported, or were waited for in vain. */
  readonly recovered: Promise<void>;
  /** Applies changed limits and certificates. Throws when a key does not fit its certificate. */
  change(now: Changeable): void;
  /** Stops serving. Agents and cells go on, for the gateway that comes next. */
  close(graceful: boolean): Promise<void>;
}

const SAVE_QUOTAS_MS = 60_000;

/**
 * The scheduler's options in a live system: hosts are all there unless they come and go, and what
 * was started never starts again.
 */
export function liveConfig(config: Config, hosts: number, isElastic = false): Config {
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
 * Starts the gateway: agents may connect, clients are served.
 * @throws NbosError port-taken, bind-insecure, key-invalid, policy-invalid
 */
export async function startGateway(options: GatewayOptions): Promise<Gateway> {
  const { data, log, policyName, version } = options;
  refuseUnfit(options);
  const most = Math.max(options.hosts.length, options.mostHosts ?? 1);
  const config = liveConfig(options.config, most, options.elastic !== undefined);
  const limits = limitsOf(options);
  const keysFolder = join(data, 'keys');
  const { users, adminToken } = await usersOf(options, keysFolder);
  const keys = await keyPair(keysFolder, 'gateway');
  const { grants, ...ofUsers } = await openGrants(options, users, keys);
  const allowed = new AllowList(keysFolder);
  const links: AgentLinks = new AgentLinks({
    endpoint: endpointOf({ host: options.linkHost ?? '127.0.0.1', port: options.linkPort }),
    ...{ keys, allowed, log, nearby: options.nearby, answerMs: limits.hostAnswerMs },
    refusal: (hello) =>
      refusalOf(hello, keys, allowed, 'agent') ||
      brain.hosts.rivalOf(hello) ||
      foreign(hello, options) ||
      grants.unfit(hello),
    onHello: (host, hello) => {
      options.onJoined?.(host, hello.store);
      brain.hello(hello);
      if (hello.grants !== undefined) links.tell(host, grants.environments());
    },
    onNotice: (host, notice, frames) => {
      if (notice.t !== 'want-grant') brain.notice(host, notice, frames);
      else
        void grants.answer(notice).then((answer) => {
          const kernel = brain.table.get(notice.wish.kernel ?? '');
          if (kernel !== undefined) kernel.refusal = answer.refusal ?? '';
          links.tell(host, answer);
        });
    },
    onHeard: (host) => brain.hosts.heard(host),
    onLost: (host) => brain.gone(host),
  });
  const { brain, recording } = brainOf(options, config, limits, links, ofUsers.files.locate);
  const closeRest = async (): Promise<void> => {
    brain.close();
    links.close();
    await recording.close();
  };
  const giveUp = async (error: unknown): Promise<never> => {
    await closeRest();
    throw error;
  };
  await links.open().catch(giveUp);
  options.leadership?.serves(links);
  let http: HttpServer | undefined;
  const admin = new Admin({
    ...{ brain, links, policyName, version, limits },
    revokeKey: (host) => revoke(keysFolder, host).then(() => links.drop(host)),
    url: () => http?.url ?? '',
    journal: () => recording.journal.lines(),
    parts: recording.journal.parts,
  });
  const workloads = openWorkloads(options, brain, () => [http?.url ?? '', adminToken]);
  http = await serveHttp({
    ...{ service: brain.kernels, admin, users, ...options.http, log, version, workloads },
    enrolment:
      options.site && new Enrolment({ keysFolder, keys, allowed, most, site: options.site, log }),
    ...{ metrics: recording.registry, workspace: options.workspace, ...ofUsers },
    ...{ enableFaults: options.enableFaults, leadership: options.leadership },
    limits: { createMs: limits.startMs + 5_000, ...options.httpLimits },
  }).catch(giveUp);
  const server = http;
  return {
    ...{ url: server.url, port: server.port },
    linkPort: Number(links.endpoint.slice(links.endpoint.lastIndexOf(':') + 1)),
    ...{ token: adminToken, admin },
    recovered: brain.recovery.done,
    change: (now) => {
      for (const host of links.hosts())
        if (brain.hosts.get(host)?.hello?.grants) links.tell(host, grants.environments());
      change(now, options, server, limits);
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

/** All parts look into the one object of limits. */
function change(now: Changeable, options: GatewayOptions, http: HttpServer, limits: GatewayLimits) {
  if (now.tls !== undefined) http.useCertificate(now.tls);
  Object.assign(
    limits,
    limitsOf({ ...options, limits: consistentLimits({ ...options.limits, ...now.limits }) }),
  );
}

function limitsOf({ limits, hasStore }: GatewayOptions): GatewayLimits {
  const forgets = hasStore ? {} : { forgetAfterDays: 0, keepDeletedDays: 0 };
  return { ...GATEWAY_LIMITS, ...limits, ...forgets };
}

/** The system's users, with their folders. @throws NbosError as openUsers */
async function usersOf(options: GatewayOptions, keysFolder: string) {
  const { workspace, trustUsers, token, log, http } = options;
  const hasAccounts = options.grants?.unix !== undefined;
  const maySeveral = workspace.isContained || trustUsers || hasAccounts;
  const others = http.jupyterhub ?? http.openid;
  if (others !== undefined && !maySeveral) throw exposed(['those who sign in']);
  const opened = await openUsers(keysFolder, token, maySeveral, options.httpLimits?.mostTokens);
  if (hasAccounts) return opened;
  const all = opened.users.list().map(({ name: id, admin }) => ({ id, admin }));
  // Users whose folders cannot be made are told when they come.
  const told = await firstFolders(workspace, all).catch((error: Error) => error.message);
  // An error, because only those are shown where the command was started.
  if (told !== '') log.error(told);
  return opened;
}

function brainOf(
  options: GatewayOptions,
  config: Config,
  limits: GatewayLimits,
  links: AgentLinks,
  locate: Locate,
): { brain: Brain; recording: Recording } {
  const { policy, hosts, specs, elastic, log } = options;
  const folder = join(options.data, 'gateway');
  let recording!: Recording;
  const witness = (parts: Brain): Recording => {
    recording = recordingOf(parts, options, () => links.counts.refused);
    return recording;
  };
  const brain = new Brain({
    policy,
    config,
    links,
    log,
    limits,
    hosts,
    specs,
    witness,
    locate,
    files: {
      quotas: quotasFile(folder, log),
      usage: new UsageHistory({ folder: join(folder, 'usage'), log }),
      forgotten: forgottenFile(folder, log),
    },
    onBroken: (error) => options.onBroken?.(error),
    revoked: () => revokedKeys(join(options.data, 'keys')),
    provisioner: elastic && provisionerOf(elastic, limits.provisionCommandMs, log),
    defaultGpus: config.gpusPerHost > 0 ? 1 : 0,
    // Set back, the clock of the day would hold all of core's timers for as long.
    clock: () => Math.floor(performance.timeOrigin + performance.now()),
  });
  brain.moveEveryCell = options.moveEveryCell ?? false;
  brain.start();
  return { brain, recording };
}

function provisionerOf({ command: path }: ElasticOptions, runMs: number, log: Logger) {
  return (hosts: KnownHosts): Provisioner =>
    path === ''
      ? new HostPool(hosts)
      : new HostCommand({ path, hosts, log, outer: process.env, runMs });
}

/** Why a host was started for another system than this one; '' when it was not. */
function foreign(hello: AgentHello, { leadership, workspace: { folder: ours } }: GatewayOptions) {
  // Two gateways without voters would both lead, each with some of the hosts.
  if (hello.hasOtherGateways === true && leadership === undefined)
    return 'its --join names several gateways, and this one has no --voters: two could serve at once';
  // Files and packages must be found under the same path wherever a kernel goes.
  const { workspace } = hello;
  if (workspace === undefined || workspace === ours) return '';
  return `its --workspace is ${workspace}, and that of the gateway is ${ours}: both must be the same`;
}

/** @throws NbosError policy-invalid */
export function refuseUnfit({ policy, policyName, hasStore }: GatewayOptions): void {
  const what =
    policy.suspends === true ? 'suspends cells' : 'stops kernels without their variables';
  if (policy.suspends === true || policy.defaults.reclaimKeepsState === false)
    throw new NbosError(
      'policy-invalid',
      `${policyName} ${what}: it runs in simulations only`,
      'Choose notebookos, fair, reservation, batch-fcfs or lcp.',
    );
  if (policy.container === 'session' || hasStore) return;
  throw new NbosError(
    'policy-invalid',
    `${policyName} keeps no kernel between cells: their state is in the store, and there is none`,
    'Leave --store none out, or name another store with --store.',
  );
}

interface Recording extends Witness {
  readonly journal: Journal;
  readonly registry: Registry;
  /** Writes the folder of the run; a failure is logged. */
  writeRun(): Promise<void>;
  close(): Promise<void>;
}

/** Journal, reports and metrics. */
function recordingOf(brain: Brain, options: GatewayOptions, refused: () => number): Recording {
  const { data, policyName: policy, version, log } = options;
  const { loop, table, hosts } = brain;
  const folder = join(data, 'gateway');
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const removed = rememberRemoved(folder, table, log);
  const drained = rememberDrains(folder, brain.drains, log);
  const savingQuotas = setInterval(() => brain.quotas.save(), SAVE_QUOTAS_MS).unref();
  const { core, epochMs } = loop;
  const { journalDays, journalMb } = limitsOf(options);
  const limits = { keepMs: journalDays * 86_400_000, keepBytes: journalMb * 1e6 };
  const journal = new Journal({
    folder: join(folder, 'journal'),
    policy,
    core,
    epochMs,
    log,
    limits,
  });
  const record = new RunRecord({ folder, policy, version, loop, log });
  const registry = new Registry();
  const metrics = gatewayMetrics({ registry, loop, table, hosts, refused });
  usageCounter(registry, table, () => brain.quotas.history().sinceStart);
  return {
    ...{ journal, registry, removed, drained },
    observers: [
      (event, effects) => {
        const host = event.kind === 'host-up' ? hosts.byNumber(event.host) : undefined;
        if (host !== undefined) journal.host({ t: 'host', host: host.number, id: host.id });
        journal.append(event, effects);
      },
      (event, effects) => record.after(event, effects),
      metrics.observe,
      brain.quotas.observe,
      cellLog(table, hosts, log),
    ],
    named: ({ id, session, meta }) => {
      const { userId, path, name } = meta;
      journal.session({ t: 'session', session, kernel: id, user: userId, path, name });
      record.named(session, id, userId);
    },
    writeRun: () =>
      record.write(journal).catch((error) => log.warn({ err: error }, 'no run folder written')),
    close: async () => {
      metrics.end();
      clearInterval(savingQuotas);
      brain.quotas.save();
      await journal.close();
    },
  };
}
