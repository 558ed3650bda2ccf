import { NbosError } from '../../core/errors.ts';
import { whyCannotMoveToHost } from '../../core/kernels/migrations.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { countStates, type NotebookState } from '../../core/status/notebook-state.ts';
import type { ExplanationAudience } from '../../core/wait-reason-text.ts';
import { finishesWithin } from '../../util/async/with-timeout.ts';
import type { AdminIntervention } from '../protocol/api/admin-interventions.ts';
import type {
  CellRecord,
  ClosedNotebook,
  FaultRequest,
  HibernateRequest,
  HostSight,
  HostStatus,
  IdleBatchRequest,
  IdleBatchStatus,
  KernelStatus,
  MigrateAnswer,
  MigrateRequest,
  MonthlyUsage,
  QuotaChange,
  RecoverAnswer,
  RecoverRequest,
  ReplicaStatus,
  SystemStatus,
  UserUsage,
} from '../protocol/api/admin-types.ts';
import { HOST_SHORTAGE_HINT } from '../protocol/api/host-shortage.ts';
import { JOB_SESSION_ID } from '../protocol/api/job-types.ts';
import type { SiteChange } from '../protocol/api/site-changes.ts';
import {
  type ClusterStatus,
  combineStatus,
  type UserStatus,
} from '../protocol/api/status-parts.ts';
import { ownErrorIn } from '../protocol/jupyter/own-errors.ts';
import { SHARED_KEY_PAIR_NAME } from '../protocol/keys/host-keys.ts';
import { senderOf } from '../protocol/log/cell-sender.ts';
import { defaultCellResources } from '../protocol/log/entries.ts';
import { pinsOf } from '../protocol/log/reasons-to-keep-process.ts';
import { isErrorReply } from '../protocol/log/stop-on-error.ts';
import type { ForkAnswer, ForkRequest } from '../protocol/wire/fork.ts';
import type { AgentFault } from '../protocol/wire/messages.ts';
import {
  PORT_FORWARD_TIMEOUT_MS,
  type PortForwardAnswer,
  type PortForwardOperation,
} from '../protocol/wire/port-forward.ts';
import type { AgentConnections } from './control/agent-connections.ts';
import { cellOutcome } from './control/cells/notebook-state.ts';
import { gpuNeedReasonText } from './control/cells/on-demand-gpus.ts';
import { undoResultOf } from './control/cells/undo-notes.ts';
import { variableLoadProgressText } from './control/cells/wait-notices.ts';
import type { ControlPlane } from './control/control-plane.ts';
import { lacksBufferedOutputs } from './control/delivery/cell-outputs.ts';
import { currentGpuUsage, holderNamesOf } from './control/hosts/gpu-usage.ts';
import type { LiveHost } from './control/hosts/host-registry.ts';
import { kernelDependsOnHost, shortageNotice } from './control/hosts/host-shortage.ts';
import { schedulingStatusText } from './control/hosts/scheduling-status.ts';
import { driverProblem, hostStatus } from './control/hosts/status.ts';
import { requestedHibernationOf } from './control/kernel-actions/hibernation-requests.ts';
import { type GatewayCell, isUnstarted } from './control/kernels/cell.ts';
import { cellSourceOf } from './control/kernels/execute-request.ts';
import { type LiveKernel, replicaId } from './control/kernels/kernel.ts';
import {
  isWorthRetaining,
  whyNotHibernate,
} from './control/kernels/lifecycle/hibernation-checks.ts';
import { kernelAwaitsHostNotice } from './control/kernels/lifecycle/host-outage.ts';
import { targetReplicaCount } from './control/kernels/lifecycle/replica-count.ts';
import type { ReplicaRecord } from './control/kernels/lifecycle-state.ts';
import { saveStatusOf } from './control/kernels/save-status.ts';
import type { GatewayLimits } from './limits.ts';
import type { DiskSpaceMonitor } from './record/disk-monitor.ts';
import type { JournalChunkReader } from './record/journal-files.ts';
import type { SiteChangeLog } from './site-change-log.ts';
import type { User } from './users/known-users.ts';

export interface AdminOptions {
  controlPlane: ControlPlane;
  links: AgentConnections;
  policyName: string;
  version: string;
  url: () => string;
  limits: Pick<GatewayLimits, 'drainMs' | 'moveMs' | 'keepDeletedDays'>;
  /** Revokes a host's key and closes its link. */
  revokeKey: (host: string) => Promise<void>;
  journal: () => AsyncIterable<JournalLine>;
  parts: JournalChunkReader;
  disks?: DiskSpaceMonitor;
  siteChanges?: SiteChangeLog;
  startCommandOf?: ((host: string) => string | undefined) | undefined;
  problems?: () => NonNullable<SystemStatus['problems']>;
  /** The size of all job logs, by user. */
  jobLogBytes?: () => ReadonlyMap<string, number>;
  /** The kernel ids of the waiting jobs that a user may see. Most of these kernels do not exist yet. */
  waitingJobs?: (user: User) => string[];
}

const DAY_MS = 86_400_000;
const MAX_DATE_MS = 8.64e15;
const SIGHT_MS = 10_000;

/** Whether the gateway can take requests. /healthz responds with this. */
export interface GatewayHealth {
  /** false after the gateway's start, until the hosts have reported their kernels */
  ready: boolean;
  draining: boolean;
  /** one sentence on why the gateway is not ready or is draining; otherwise '' */
  reason: string;
}

/** The public members of `Admin`, through which HTTP routes read status and act for operators. */
export type AdminService = Pick<GatewayAdmin, keyof GatewayAdmin>;

/** Implements the admin API: status and operator actions. The /nbos routes check authorization. */
export class GatewayAdmin {
  readonly #options: AdminOptions;
  readonly #startedAt = new Date().toISOString();

  constructor(options: AdminOptions) {
    this.#options = options;
  }

  health(): GatewayHealth {
    const { recovery, draining } = this.#options.controlPlane;
    const ready = recovery.isDone;
    if (draining) return { ready, draining, reason: 'the gateway is shutting down' };
    const isAlone = this.#options.controlPlane.hosts
      .all()
      .every(({ hello }) => hello === undefined);
    const reason = isAlone
      ? 'no host has connected yet'
      : 'kernels are still being reported by hosts';
    return { ready, draining, reason: ready ? '' : reason };
  }

  whenReady(ms: number): Promise<unknown> {
    return finishesWithin(this.#options.controlPlane.recovery.done, ms);
  }

  status(user: User): SystemStatus {
    return combineStatus(this.clusterStatus(user.admin), this.userStatus(user));
  }

  clusterStatus(isForAdmin: boolean): ClusterStatus {
    const { controlPlane, policyName, version, url, disks } = this.#options;
    const hosts = controlPlane.hosts
      .all()
      .filter(({ isRemoved, isRevoked }) => !(isRemoved && isRevoked))
      .map((host) => hostStatus(controlPlane, host, isForAdmin))
      .map((host) => (isForAdmin ? this.#withStartCommand(host) : host));
    const fullDisks = disks?.nearlyFull() ?? [];
    const states = new Map(
      Array.from(controlPlane.table, (each) => [each, controlPlane.states.of(each)]),
    );
    const open = [...states].flatMap(([{ isRetained }, state]) => (isRetained ? [] : state));
    const problems = [
      ...((isForAdmin && this.#options.problems?.()) || []),
      ...hosts.flatMap(driverProblem),
      ...hosts
        .flatMap((host) => host.differences ?? [])
        .map(({ what, advice }) => ({ what, advice })),
    ];
    const latestAt = Math.max(
      controlPlane.interventions.latestAt,
      this.#options.siteChanges?.latestAt ?? 0,
    );
    const idleBatch = isForAdmin && controlPlane.idleBatch.status;
    return {
      gateway: {
        pid: process.pid,
        url: url(),
        version,
        policy: policyName,
        startedAt: this.#startedAt,
      },
      totals: totalsOf(open),
      keptKernels: states.size - open.length,
      hosts,
      gpuUsage: currentGpuUsage(controlPlane, isForAdmin, states),
      ...(fullDisks.length > 0 && { fullDisks }),
      ...(problems.length > 0 && { problems }),
      ...(latestAt > 0 && { intervenedAt: latestAt }),
      ...(idleBatch && { idleBatch }),
    };
  }

  userStatus(user: User): UserStatus {
    const { table, states } = this.#options.controlPlane;
    const waitingJobs = this.#options.waitingJobs?.(user) ?? [];
    const unlistedJobs = waitingJobs.filter((id) => table.get(id) === undefined).length;
    const seen = table.seenBy(user).map((kernel) => [kernel, states.of(kernel)] as const);
    const open = seen.filter(([{ isRetained }]) => !isRetained);
    const closing = seen.filter(([{ isRetained }, { is }]) => isRetained && is === 'saving');
    const rowsOf = (rows: typeof seen): KernelStatus[] =>
      rows.map(([kernel, state]) => this.#kernel(kernel, state, user));
    const names = user.admin ? [] : seen.map(([each]) => [each.session, holderNamesOf(each)]);
    return {
      user: { id: user.id, admin: user.admin },
      states: countStates([...open, ...closing].map(([, state]) => state)),
      ...(waitingJobs.length > 0 && { waitingJobs: waitingJobs.length }),
      ...(unlistedJobs > 0 && { unlistedJobs }),
      kernels: rowsOf(open),
      ...(closing.length > 0 && { closing: rowsOf(closing) }),
      holderNames: Object.fromEntries(names),
    };
  }

  #withStartCommand(host: HostStatus): HostStatus {
    const isMissing = host.state === 'down' && !host.isRetired && host.rental === undefined;
    const startCommand = isMissing ? this.#options.startCommandOf?.(host.id) : undefined;
    return startCommand === undefined ? host : { ...host, startCommand };
  }

  interventions(user: User): AdminIntervention[] {
    return this.#options.controlPlane.interventions.seenBy(user);
  }

  siteChanges(user: User): SiteChange[] {
    return this.#options.siteChanges?.seenBy(user) ?? [];
  }

  /** Call when a change has been made. */
  recordChange(by: User, change: Omit<SiteChange, 'at' | 'by'>): void {
    this.#options.siteChanges?.add({ by: by.id, ...change });
  }

  #kernel(kernel: LiveKernel, notebookState: NotebookState, viewer: User): KernelStatus {
    const { meta, state } = kernel;
    const reader = viewer.id === meta.userId ? 'owner' : 'other';
    const why = this.#options.controlPlane.states.why(kernel, notebookState, reader);
    const { savedMs } = kernel.life;
    const { unreplicated, pinned, stateBytes } = kernel.currentReport;
    const executor = kernel.members.get(kernel.executor);
    const isLost = kernel.lacksMajority((host) => this.#options.controlPlane.hosts.isUp(host));
    const { dynamicRequests } = this.#options.controlPlane.loop.core.state.policy;
    const noSleep = whyNotHibernate(kernel);
    const hibernation = requestedHibernationOf(kernel);
    const { mb = 0, endedAt, usedMs } = kernel.servingReplica()?.pageOut ?? {};
    const isPagedOut = mb > 0 && endedAt !== undefined && usedMs === kernel.activity.lastActivityMs;
    const { keepDeletedDays } = this.#options.limits;
    return {
      id: kernel.id,
      user: meta.userId,
      spec: meta.spec,
      path: meta.path,
      ...(meta.sessionType === JOB_SESSION_ID && { job: meta.name }),
      state: isLost ? 'lost-quorum' : kernel.isHibernatedOrArchived ? 'asleep' : state,
      notebookState,
      ...(why !== '' && { why }),
      executor: executor === undefined ? '' : replicaId(kernel, executor),
      replicas: [...kernel.members.values()].map((member) => this.#replica(kernel, member)),
      targetReplicas: targetReplicaCount(this.#options.controlPlane.loop.core.state, meta),
      unreplicated: [...unreplicated],
      pinned: [...pinned],
      pinKinds: pinsOf(kernel.currentReport).map(({ kind }) => kind),
      saving: kernel.saving,
      stateBytes,
      savedMs,
      ...saveStatusOf(kernel),
      ...(kernel.life.awaited &&
        meta.sessionType !== JOB_SESSION_ID && {
          waitsForHost: kernelAwaitsHostNotice(kernel, this.#options.controlPlane.hosts),
        }),
      ...this.#shortage(kernel),
      gpus: (dynamicRequests ? defaultCellResources(meta) : meta.need).gpuMillis / 1000,
      idleMs: kernel.idleMsAt(Date.now()),
      ...(kernel.isHibernatedOrArchived && kernel.life.slept && { slept: kernel.life.slept }),
      ...(hibernation && { hibernation }),
      ...(isPagedOut && { pagedOutMb: mb }),
      ...(noSleep === '' ? {} : { noSleep }),
      ...(keepDeletedDays > 0 && isWorthRetaining(kernel) ? { keptDays: keepDeletedDays } : {}),
      devices: [...(kernel.running?.devices ?? [])],
      queue: [...kernel.cells.values()].map((cell, at) => this.#queued(kernel, cell, at, reader)),
    };
  }

  #shortage(kernel: LiveKernel): Pick<KernelStatus, 'hostShortage'> {
    const { loop, hosts } = this.#options.controlPlane;
    const shortage = shortageNotice(loop.core.state, hosts, kernel);
    return shortage === '' ? {} : { hostShortage: `${shortage} ${HOST_SHORTAGE_HINT}` };
  }

  #replica(kernel: LiveKernel, member: ReplicaRecord): ReplicaStatus {
    const { position, ready, host } = member;
    const up = this.#options.controlPlane.hosts.isUp(host);
    const known = position?.process ?? 'starting';
    // An agent reports at once that a replica is ready, but `position.process` changes only with
    // the next heartbeat. So prefer the `ready` flag.
    const process = ready && position !== undefined && position.pid > 0 ? 'ready' : known;
    const role = position?.role ?? 'follower';
    // A new replica reports the role 'follower' even before the leader has added it to the Raft
    // group. Show it as a learner, so that an operator does not mistake it for a full copy.
    const isNew = role === 'follower' && !member.joined;
    return {
      id: replicaId(kernel, member),
      host,
      pid: up ? (position?.pid ?? 0) : 0,
      role: up ? (isNew ? 'learner' : role) : 'gone',
      applied: position?.applied ?? 0,
      process: up ? process : 'dead',
      ...(up && position?.kept !== undefined ? { kept: position.kept } : {}),
    };
  }

  #queued(
    kernel: LiveKernel,
    cell: GatewayCell,
    at: number,
    reader: ExplanationAudience,
  ): KernelStatus['queue'][number] {
    const sinceMs = Math.round(performance.now() - cell.arrivedAt);
    const isLoading = cell === kernel.running && variableLoadProgressText(kernel) !== '';
    const running = !isUnstarted(cell) && !isLoading;
    const { suspensionNotices, waiting } = this.#options.controlPlane;
    const isFirst = isLoading || (!running && at === 0 && kernel.running === undefined);
    const told = isFirst
      ? waiting.textsOf(kernel, reader)
      : {
          reason: running
            ? suspensionNotices.linesOf(cell, reader).join(' ')
            : 'behind another cell',
        };
    const state = running ? 'running' : 'waiting';
    const isAccepted = cell.state !== 'received';
    return {
      cell: cell.index,
      state,
      isAccepted,
      ...(isLoading && { isLoading }),
      ...told,
      sinceMs,
    };
  }

  #known(id: string): LiveKernel {
    const kernel = this.#options.controlPlane.table.get(id);
    if (kernel !== undefined && !kernel.isRetained) return kernel;
    throw new NbosError(
      'request-invalid',
      `no kernel is called ${id}`,
      '`nbos kernels` lists them.',
    );
  }

  #member(kernel: LiveKernel, id: string): ReplicaRecord {
    const number = Number(id.slice(id.lastIndexOf('/') + 1));
    const member = kernel.members.get(number);
    if (member !== undefined) return member;
    const { hosts } = this.#options.controlPlane;
    const place = (host: string): string => (hosts.isUp(host) ? host : `${host} (down)`);
    const known = [...kernel.members.values()]
      .map((each) => `${replicaId(kernel, each)} on ${place(each.host)}`)
      .join(', ');
    throw new NbosError('request-invalid', `the kernel has no replica ${id}`, `It has ${known}.`);
  }

  async migrate(id: string, { replica, to }: MigrateRequest): Promise<MigrateAnswer> {
    const { controlPlane } = this.#options;
    const kernel = this.#known(id);
    const { state } = controlPlane.loop.core;
    const session = state.sessions[kernel.session]!;
    const target = to === undefined ? -1 : this.#hostNumber(to);
    const chosen = replica === undefined ? undefined : this.#member(kernel, replica).container;
    // While a replica keeps a host from being drained, moving another one would not help.
    const drained = session.replicas.filter(({ host }) => state.hosts[host]?.drainOrdered);
    const movable = chosen === undefined && drained.length > 0 ? drained : session.replicas;
    const indexes = movable
      .filter(({ container }) => chosen === undefined || chosen === container)
      .map((each) => session.replicas.indexOf(each));
    // Try the replica that ran the latest cell last: it moves only if no other replica can, or if
    // the request names it.
    indexes.sort((a, b) => Number(a === session.lastReplica) - Number(b === session.lastReplica));
    const reasons = indexes.map((index) => whyCannotMoveToHost(state, session, index, target));
    const at = reasons.indexOf('');
    if (at === -1) {
      const why = reasons[0] ?? 'the scheduler does not use this replica';
      const host = kernel.memberOfContainer(session.replicas[indexes[0]!]?.container ?? -1)?.host;
      const place =
        movable === drained && host ? `it cannot leave ${host}, which is draining: ` : '';
      throw new NbosError('migrate-refused', `kernel ${id}: ${place}${why}`);
    }
    const index = indexes[at]!;
    const from = kernel.memberOfContainer(session.replicas[index]!.container)!;
    const move = { session: kernel.session, replica: index, host: target };
    controlPlane.loop.post({ kind: 'move-requested', ...move });
    return this.#moved(kernel, from, index);
  }

  /** Throws at once if the request is not accepted. The promise has the outcome. */
  sleep(id: string, { force = false }: HibernateRequest, by: User): Promise<void> {
    return this.#options.controlPlane.kernels.hibernate(this.#known(id), force, by);
  }

  stopIdle(request: IdleBatchRequest, by: User): IdleBatchStatus {
    return this.#options.controlPlane.idleBatch.start(request, by);
  }

  fork(id: string, user: User, request: ForkRequest): Promise<ForkAnswer> {
    return this.#options.controlPlane.fork(this.#known(id), user, request);
  }

  /**
   * Passes one port forwarding operation of `nbos forward` (open, read, write, end or close) to the
   * kernel's host. Only the kernel's owner may do this, not even an administrator.
   */
  async forward(id: string, user: User, request: PortForwardOperation): Promise<PortForwardAnswer> {
    const kernel = this.#known(id);
    if (kernel.meta.userId !== user.id)
      throw new NbosError('request-refused', "only a kernel's owner can forward its ports");
    const host = kernel.servingReplica()?.host;
    if (host === undefined)
      throw new NbosError(
        'request-refused',
        'the kernel has no process now',
        'Start the server in a cell.',
      );
    if (request.step === 'write') kernel.activity.used(Date.now());
    const asked = { t: 'forward-port' as const, kernel: id, request };
    return this.#options.links.request(host, asked, 1.5 * PORT_FORWARD_TIMEOUT_MS);
  }

  /** What a kernel is doing; undefined if it is unknown. */
  stateOf(id: string): NotebookState | undefined {
    const { table, states } = this.#options.controlPlane;
    const kernel = table.get(id);
    return kernel && states.of(kernel);
  }

  #knownHost(id: string): LiveHost {
    const host = this.#options.controlPlane.hosts.get(id);
    if (host !== undefined) return host;
    throw new NbosError('request-invalid', `no host is called ${id}`, '`nbos hosts` lists them.');
  }

  drainHost(id: string): HostStatus {
    const { controlPlane } = this.#options;
    const host = this.#knownHost(id);
    controlPlane.drains.begin(host);
    return hostStatus(controlPlane, host);
  }

  enableHost(id: string): HostStatus {
    const { controlPlane } = this.#options;
    const host = this.#knownHost(id);
    controlPlane.drains.end(host);
    controlPlane.provisioning.enable(host);
    return hostStatus(controlPlane, host);
  }

  async revokeHost(id: string): Promise<HostStatus> {
    const { controlPlane, revokeKey } = this.#options;
    if (id === SHARED_KEY_PAIR_NAME)
      throw new NbosError(
        'request-invalid',
        `${id} is no host`,
        'Replace shared keys with nbos keys --renew.',
      );
    await revokeKey(id);
    return hostStatus(controlPlane, controlPlane.hosts.revoke(id));
  }

  /**
   * Revokes a host that no kernel needs any more, and takes it off the list.
   * @throws NbosError migrate-refused
   */
  async removeHost(id: string): Promise<HostStatus> {
    const { hosts, table, drains } = this.#options.controlPlane;
    const host = this.#knownHost(id);
    const needing = [...table].filter((kernel) => kernelDependsOnHost(hosts, kernel, id));
    if (needing.length > 0)
      throw new NbosError(
        'migrate-refused',
        `${id} was not removed, because these kernels cannot go on without it: ${needing.map((each) => each.id.slice(0, 8)).join(', ')}`,
        `nbos hosts shows why they stay. Try again when they have moved or ended, or give their copies on ${id} up with nbos hosts revoke ${id}.`,
      );
    if (!host.isRevoked) await this.revokeHost(id);
    // A later machine with this id must not begin drained.
    drains.end(host);
    host.isRemoved = true;
    return hostStatus(this.#options.controlPlane, host);
  }

  /** Ids of all kernels, including shut-down kernels whose variables are retained. */
  knownKernels(): string[] {
    return Array.from(this.#options.controlPlane.table, ({ id }) => id);
  }

  usageOf(user: string): UserUsage {
    return this.usageOfEach([user])[0]!;
  }

  usageOfEach(users: readonly string[]): UserUsage[] {
    const jobLogBytes = this.#options.jobLogBytes?.();
    return this.#options.controlPlane.quotas.usageOfEach(users).map((usage) => ({
      ...usage,
      closedMb: this.closedNotebooks({ id: usage.name, admin: false }).reduce(
        (sum, { mb }) => sum + mb,
        0,
      ),
      jobLogsMb: (jobLogBytes?.get(usage.name) ?? 0) / 1e6,
    }));
  }

  /** The closed notebooks that `user` may see, the largest first. */
  closedNotebooks(user: User): ClosedNotebook[] {
    const { table, limits } = this.#options.controlPlane;
    return table
      .seenBy(user)
      .filter(({ isRetained }) => isRetained)
      .map(({ id, meta, report }) => ({
        id,
        user: meta.userId,
        path: meta.path,
        mb: (report.stateBytes + (report.historyBytes ?? 0)) / 1e6,
        until: new Date(
          Math.min(MAX_DATE_MS, meta.removedAt! + limits.keepDeletedDays * DAY_MS),
        ).toISOString(),
      }))
      .sort((a, b) => b.mb - a.mb);
  }

  /** Deletes a closed notebook's variables. @throws NbosError kernel-unknown */
  deleteClosed(id: string, user: User): void {
    if (!this.closedNotebooks(user).some((each) => each.id === id))
      throw new NbosError(
        'kernel-unknown',
        `no closed notebook has the id ${id}`,
        '`nbos closed` lists them.',
      );
    const { table, lifecycle } = this.#options.controlPlane;
    lifecycle.step(table.get(id)!, { kind: 'shut-down', isFinal: true });
  }

  usageBetween(from: string, to: string): MonthlyUsage[] {
    return this.#options.controlPlane.quotas.history().between(from, to);
  }

  /** Ids of a user's kernels that are not shut down. */
  kernelsOf(user: string): string[] {
    const own = this.#options.controlPlane.table.ofUser(user);
    return own.filter(({ isRetained }) => !isRetained).map(({ id }) => id);
  }

  /** Ids of a user's kernels that are shut down, and whose variables are retained. */
  retainedOf(user: string): string[] {
    const own = this.#options.controlPlane.table.ofUser(user);
    return own.filter(({ isRetained }) => isRetained).map(({ id }) => id);
  }

  deleteRetained(user: string): void {
    const { table, lifecycle } = this.#options.controlPlane;
    for (const id of this.retainedOf(user))
      lifecycle.step(table.get(id)!, { kind: 'shut-down', isFinal: true });
  }

  setQuota(user: string, change: QuotaChange): UserUsage {
    const { hosts, quotas } = this.#options.controlPlane;
    const unable = hosts.all().find(({ id, memory }) => hosts.isUp(id) && !memory?.users);
    if (unable !== undefined && (change.memoryMb || change.cpus))
      throw new NbosError(
        'change-refused',
        `host ${unable.id} cannot limit a user's memory or CPUs, because its users have no cgroups`,
        'That needs the service of nbos install, without Docker. Containers have their own limits.',
      );
    quotas.set(user, change);
    return this.usageOf(user);
  }

  #hostNumber(id: string): number {
    const host = this.#knownHost(id);
    if (host.number !== -1) return host.number;
    throw new NbosError(
      'migrate-refused',
      `host ${id} is not up: ${schedulingStatusText(host.note)}`,
    );
  }

  async #moved(kernel: LiveKernel, from: ReplicaRecord, index: number): Promise<MigrateAnswer> {
    const session = this.#options.controlPlane.loop.core.state.sessions[kernel.session]!;
    const { moveMs } = this.#options.limits;
    const isOver = (): boolean => !session.migrations.some(({ replica }) => replica === index);
    await this.#options.controlPlane.lifecycle.until(kernel, isOver, moveMs);
    if (!isOver())
      throw new NbosError('migrate-refused', `the move did not end within ${moveMs / 1000} s`);
    const now = kernel.memberOfContainer(session.replicas[index]?.container ?? -1);
    if (now === undefined || now === from)
      throw new NbosError('migrate-refused', `the move failed: ${kernel.life.lastFailure}`);
    const replica = replicaId(kernel, now);
    return { kernel: kernel.id, replica, from: from.host, to: now.host };
  }

  async recover(id: string, { from }: RecoverRequest, asker?: string): Promise<RecoverAnswer> {
    const { controlPlane } = this.#options;
    const known = controlPlane.table.get(id);
    if (from === FROM_STORE && known === undefined) {
      const { kernel, member } = await controlPlane.recover.unknown(id);
      return { ...recovered(kernel, member), ...this.#shortage(kernel) };
    }
    const kernel = known ?? this.#known(id);
    const member =
      from === FROM_STORE
        ? await controlPlane.recover.fromStore(kernel)
        : await controlPlane.recover.from(kernel, this.#member(kernel, from));
    if (asker === kernel.meta.userId) controlPlane.kernels.acceptLosses(kernel);
    return { ...recovered(kernel, member), ...this.#shortage(kernel) };
  }

  /** Continues a kernel that waits for its host from the store. Its owner may ask for this too. */
  async stopWaiting(id: string, asker?: string): Promise<RecoverAnswer> {
    if (this.#known(id).life.awaited === undefined)
      throw new NbosError(
        'change-refused',
        `kernel ${id} does not wait for a host`,
        '`nbos status` shows its state.',
      );
    return this.recover(id, { from: FROM_STORE }, asker);
  }

  async fault(request: FaultRequest): Promise<void> {
    const { controlPlane } = this.#options;
    switch (request.fault) {
      case 'move-every-cell':
        controlPlane.moveEveryCell = request.on;
        return;
      case 'fail-next':
      case 'kill-replica': {
        const kernel = this.#known(request.kernel);
        const named = request.fault === 'kill-replica' ? request.replica : undefined;
        const member = named === undefined ? kernel.servingReplica() : this.#member(kernel, named);
        if (member === undefined)
          throw new NbosError('request-invalid', `no replica of ${kernel.id} runs`);
        const { id } = kernel;
        const fault: AgentFault =
          request.fault === 'fail-next'
            ? { kind: 'fail-next', kernel: id }
            : { kind: 'kill-replica', kernel: id, member: member.member };
        await this.#ask(member.host, fault);
        return;
      }
      case 'yield-next': {
        const kernel = this.#known(request.kernel);
        const { times = 1 } = request;
        const hosts = new Set([...kernel.members.values()].map(({ host }) => host));
        for (const host of hosts)
          if (controlPlane.hosts.isUp(host))
            await this.#ask(host, { kind: 'yield-next', kernel: kernel.id, times });
        return;
      }
      case 'disconnect-host':
        await this.#ask(request.host, { kind: 'disconnect', forMs: request.forMs ?? FAULT_MS });
        return;
      case 'slow-host': {
        const { delayMs, forMs = FAULT_MS } = request;
        await this.#ask(request.host, { kind: 'slow', delayMs, forMs });
        return;
      }
      case 'disk-full':
        await this.#ask(request.host, { kind: 'disk-full', forMs: request.forMs ?? FAULT_MS });
    }
  }

  async #ask(host: string, fault: AgentFault): Promise<void> {
    this.#knownHost(host);
    await this.#options.links.request(host, { t: 'fault', fault });
  }

  cellsOf(id: string): readonly CellRecord[] {
    const kernel = this.#known(id);
    const decided = [...kernel.cellQueue.decided.values()].map((cell) => {
      const { decision } = cell;
      const failed = decision?.type === 'end' && isErrorReply(decision.reply.content);
      return record(cell, decision?.type === 'abort' ? 'aborted' : failed ? 'error' : 'ok');
    });
    const open = [...kernel.cells.values()].map((cell) =>
      record(cell, isUnstarted(cell) ? 'waiting' : 'running'),
    );
    return [...decided, ...open].sort((a, b) => a.cell - b.cell);
  }

  /** Stops accepting kernels and cells, and waits up to `drainMs` for running cells. */
  async drain(): Promise<{ running: number }> {
    const { controlPlane, limits } = this.#options;
    controlPlane.draining = true;
    const running = (): number =>
      [...controlPlane.table].filter((kernel) => kernel.running !== undefined).length;
    await controlPlane.waiters.until(() => running() === 0, limits.drainMs);
    return { running: running() };
  }

  resumeRenting(): void {
    this.#options.controlPlane.provisioning.resumeRenting();
  }

  /** Compares the hosts now, instead of at the next interval. */
  async compareHosts(): Promise<HostStatus[]> {
    const { controlPlane } = this.#options;
    await controlPlane.differences.refresh();
    return controlPlane.hosts.all().map((host) => hostStatus(controlPlane, host));
  }

  workspaceSights(mark: string): Promise<HostSight[]> {
    const { controlPlane, links } = this.#options;
    const up = controlPlane.hosts
      .all()
      .filter(({ id, isSuspect }) => controlPlane.hosts.isUp(id) && !isSuspect);
    const checks = up.map(async ({ id: host }): Promise<HostSight> => {
      try {
        const answer = await links.request(host, { t: 'see-workspace', mark }, SIGHT_MS);
        return { host, sees: answer.sees };
      } catch {
        return { host, sees: 'unknown' };
      }
    });
    return Promise.all(checks);
  }

  journal(): AsyncIterable<JournalLine> {
    return this.#options.journal();
  }

  get parts(): JournalChunkReader {
    return this.#options.parts;
  }
}

function totalsOf(states: readonly NotebookState[]): NonNullable<SystemStatus['totals']> {
  const { running = 0, waiting = 0, suspended = 0, hibernated = 0 } = countStates(states);
  const idle = states.length - running - waiting - suspended - hibernated;
  return { running, waiting: waiting + suspended, idle, asleep: hibernated };
}

const FAULT_MS = 10_000;
const FROM_STORE = 'store';

/**
 * Builds the response to a recovery request. `member` is undefined if no replica was started, in
 * which case the kernel is restored when its next cell arrives.
 */
function recovered(kernel: LiveKernel, member: ReplicaRecord | undefined): RecoverAnswer {
  if (member === undefined) return { kernel: kernel.id, replica: '', host: '' };
  return { kernel: kernel.id, replica: replicaId(kernel, member), host: member.host };
}

function hasCalledExit(replyContent: string): boolean {
  try {
    return JSON.parse(replyContent)?.nbos_exited === true;
  } catch {
    return false;
  }
}

function record(cell: GatewayCell, state: CellRecord['state']): CellRecord {
  const { submit, count, decision } = cell;
  const gpuReason = gpuNeedReasonText(cell);
  const source = { ...cellSourceOf(submit), sender: senderOf(submit).kind };
  const about = { ...source, ...(gpuReason && { gpuReason }) };
  const undo = undoResultOf(cell);
  const hasExited = decision?.type === 'end' && hasCalledExit(decision.reply.content);
  const ownError = decision?.type === 'end' && ownErrorIn(decision.reply.metadata);
  const outcome = cellOutcome(cell);
  const ending = {
    ...(ownError && { ownError }),
    ...(hasExited && { hasExited }),
    ...(outcome && { outcome }),
    ...(undo && { undo }),
  };
  const lost = lacksBufferedOutputs(cell) && !cell.stored && { lacksOutputs: true as const };
  return { cell: cell.index, msgId: submit.msgId, count, state, ...about, ...ending, ...lost };
}
