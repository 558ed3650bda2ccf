import type { NbosError } from '../../../../../core/errors.ts';
import type { KernelReport } from '../../../../protocol/wire/messages.ts';
import type { KernelWithMutableLifecycle } from '../kernel.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler, requestFromHost } from './context.ts';
import { hasVariablesOnlyInProcess } from './hibernation-checks.ts';
import { finishRestart } from './restart.ts';
import { keepProcessEventOf } from './saved-state-verification.ts';

/** State transitions of one replica, shared by all event handlers. */

const NO_PROCESS = { process: 'starting', pid: 0 } as const;

/**
 * Adds a replica as a voter that the scheduler does not know yet, as when an earlier gateway
 * started it.
 */
export function addExistingReplica(
  { kernel }: LifecycleContext,
  member: number,
  host: string,
): ReplicaRecord {
  const replica: ReplicaRecord = {
    member,
    host,
    container: -1,
    ready: false,
    joined: true,
    leaving: false,
    givenUp: false,
    readyFrom: 0,
    rest: { isCold: false, wokenAt: Number.NEGATIVE_INFINITY },
    position: undefined,
    startedAt: Number.NEGATIVE_INFINITY,
  };
  kernel.members.set(member, replica);
  return replica;
}

/** Adds a replica with a fresh member number. It has not joined the group yet. */
export function addNewReplica(
  context: LifecycleContext,
  host: string,
  container: number,
): ReplicaRecord {
  const replica = addExistingReplica(context, context.kernel.life.nextMember++, host);
  return Object.assign(replica, { container, joined: false, startedAt: context.now });
}

/**
 * Tells the scheduler whether the replica has a usable process. If it has, also resumes the work
 * that was waiting for one.
 */
export function reportReplicaReadiness(context: LifecycleContext, replica: ReplicaRecord): void {
  const { kernel } = context;
  const { container, ready } = replica;
  if (ready) resumeWaitingWork(context, replica);
  if (container === -1 || (!ready && kernel.isPerCell)) return;
  if (!ready) notifyScheduler(context, { kind: 'replica-recovering', container });
  else {
    const isExecutor = isReturningExecutor(context, replica);
    notifyScheduler(context, {
      kind: 'container-started',
      container,
      ...(isExecutor && { isExecutor }),
    });
  }
}

/** Whether the replica ran the latest cell, in a container that the scheduler has since lost. */
function isReturningExecutor(
  { kernel, view }: LifecycleContext,
  { member }: ReplicaRecord,
): boolean {
  const { lastContainer = -1 } = view.core.sessions[kernel.session] ?? {};
  if (kernel.isPerCell || member !== kernel.executor || lastContainer === -1) return false;
  return !view.holds(kernel, lastContainer);
}

/** Resumes the messages, cell and restart that were waiting for a replica's process to be ready. */
export function resumeWaitingWork(context: LifecycleContext, replica: ReplicaRecord): void {
  const { kernel, effects } = context;
  const { life } = kernel;
  if (hasVariablesOnlyInProcess(kernel)) notifyScheduler(context, keepProcessEventOf(kernel));
  effects.push({ kind: 'use', replica });
  // A per-cell kernel's log may be leaving this replica, which then gets no START. The cell waits
  // for the next replica in the same container.
  if (!(kernel.isPerCell && kernel.isRestoreInProgress && replica.joined)) {
    const run = life.runs.get(replica.container);
    if (run !== undefined && kernel.cellQueue.cellAt(run.cell)?.ticket === run.ticket)
      effects.push({ kind: 'place', run });
    life.runs.delete(replica.container);
  }
  if (!kernel.life.everReady && !kernel.isFounded) return;
  if (!kernel.life.everReady && !kernel.restarting) effects.push({ kind: 'tell-state' });
  kernel.life.everReady = true;
  if (life.restart?.isApplied === true) finishRestart(context);
}

/** The replica's process has died. Its agent starts another. */
export function handleProcessDeath(context: LifecycleContext, replica: ReplicaRecord): void {
  replica.ready = false;
  if (replica.position !== undefined) Object.assign(replica.position, NO_PROCESS);
  reportReplicaReadiness(context, replica);
}

/**
 * Stops the replica's process and keeps its Raft log. The scheduler still counts the replica as a
 * member of the group, but runs no cell on it.
 */
export function hibernateReplica(
  context: LifecycleContext,
  replica: ReplicaRecord,
  force = false,
  keepLevel?: number,
): void {
  const { member, host, givenUp } = replica;
  replica.ready = false;
  if (replica.rest.endingSince !== undefined || givenUp || !context.view.isUp(host)) return;
  replica.rest.endingSince = context.now;
  replica.rest.freesMb = replica.position?.memoryMb;
  reportReplicaReadiness(context, replica);
  const request = { t: 'rest-replica' as const, kernel: context.kernel.id, member, force };
  const limit = keepLevel === undefined ? {} : { keepLevel };
  const closed = context.kernel.isRetained &&
    !context.kernel.meta.wasAbandoned && { isClosed: true as const };
  requestFromHost(
    context,
    host,
    { ...request, ...limit, ...closed },
    { kind: 'rest-ended', replica },
    timeoutBehindSaveMs(context, replica),
  );
}

/** The timeout of a request that the host answers only after the replica's last save, if any. */
export function timeoutBehindSaveMs(
  { kernel, view }: LifecycleContext,
  { member }: ReplicaRecord,
): number {
  const isSaving = member === kernel.executor && kernel.isFallingAsleep && !kernel.isPerCell;
  return isSaving ? view.limits.lastSaveMs : view.limits.startMs;
}

/**
 * Takes the container from the replica, and tells the scheduler unless the scheduler already knows.
 */
export function releaseContainer(
  context: LifecycleContext,
  replica: ReplicaRecord,
  isFailedStart = false,
): void {
  const { kernel, view, effects } = context;
  const { life } = kernel;
  const { container } = replica;
  replica.ready = false;
  replica.container = -1;
  const run = life.runs.get(container);
  life.runs.delete(container);
  if (!view.holds(kernel, container)) return;
  const cell = kernel.cellQueue.cellAt(run?.cell ?? -1);
  if (cell !== undefined && cell.ticket === run?.ticket) {
    effects.push({ kind: 'yield', cell: cell.cell, attempt: cell.attempt });
    return;
  }
  life.starts = life.starts.filter((start) => start.container !== container);
  notifyScheduler(context, {
    kind: 'container-lost',
    container,
    ...(isFailedStart && { isFailedStart }),
  });
}

/** A host could not start the replica, which counts against the host unless its user is the cause. */
export function handleHostStartFailure(
  context: LifecycleContext,
  replica: ReplicaRecord,
  why: NbosError | string,
): void {
  const { life } = context.kernel;
  const blamesHost = life.refusal === '' && !context.kernel.meta.isOwnSpec;
  handleReplicaFailure(context, replica, why, blamesHost);
  if (blamesHost)
    context.effects.push({ kind: 'note-failure', host: replica.host, why: life.lastFailure });
}

/** The replica could not be started or restored. */
export function handleReplicaFailure(
  context: LifecycleContext,
  replica: ReplicaRecord,
  why: NbosError | string,
  blamesHost = false,
): void {
  const { kernel } = context;
  kernel.life.lastFailure = typeof why === 'string' ? why : `${why.code}: ${why.message}`;
  kernel.life.failedStarts++;
  // A replica can have run cells before its first heartbeat, and then has their only copy.
  const isUnused = replica.founders !== undefined || kernel.cellQueue.count === 0;
  const isAlone = kernel.hasOneLog && kernel.members.size === 1;
  const neverWas = isAlone && replica.position === undefined && isUnused;
  if (replica.position !== undefined) replica.position.process = 'dead';
  const { changes } = kernel.life;
  const mayVote = replica.joined || replica.mayVote;
  // While a kernel with one replica moves or grows, its group has two voters. Without this log the
  // other would never have a majority again, so the log stays until its member is removed.
  const voters = otherReplicas(context, replica).filter(({ joined }) => joined);
  // A replica that failed while joining may already be a Raft voter. Unless it is removed from the
  // group, every later majority is counted with this dead member.
  const needsRemoval = kernel.hasOneLog || voters.length === 1 || !replica.joined;
  if (mayVote && needsRemoval && voters.length > 0 && !kernel.isPerCell) {
    const hasSource = voters.some(({ container }) => container !== -1);
    if (!replica.joined || (hasSource && replica.catchUp !== undefined))
      changes.push({ remove: replica, attempts: 0, isBusy: false });
  } else if (!replica.joined || neverWas) discardReplica(context, replica);
  releaseContainer(context, replica, blamesHost);
}

/**
 * Discards a replica's process, log and files without a Raft membership change. Cancels a restore
 * on that replica.
 */
export function discardReplica(
  { kernel, view, effects }: LifecycleContext,
  replica: ReplicaRecord,
): void {
  const { life, members, isPerCell } = kernel;
  const { member, host } = replica;
  if (!members.delete(member)) return;
  kernel.clients.streams.forget(member);
  if (life.log.kind === 'restoring' && life.log.replica === replica) {
    // The restore is cancelled. A replicated kernel goes back to waiting for its other replicas. A
    // single replica's log counts as lost, until `settle` finds it on a live host.
    const hasLog = kernel.meta.replicas > 1 && [...members.values()].some(({ joined }) => joined);
    life.log = { kind: life.log.wasArchived ? 'archived' : hasLog ? 'on-hosts' : 'lost' };
    if (kernel.hasOneLog) effects.push({ kind: 'disown', members: [member] });
  }
  if (!isPerCell) effects.push({ kind: 'executor-lost', member });
  else if (members.size === 0) effects.push({ kind: 'log-gone' });
  if (view.isUp(host)) effects.push({ kind: 'discard', host, member });
}

/**
 * Removes these replicas from the kernel and gives up their containers. A kernel with a process per
 * cell keeps the container, which belongs to the cell's run.
 */
export function evictReplicas(context: LifecycleContext, replicas: Iterable<ReplicaRecord>): void {
  const { kernel } = context;
  for (const replica of [...replicas]) {
    // A later gateway must not run the queue of a log that returns after it was replaced. That also
    // holds if the log's host seems to be up: it may fail before it has deleted the log.
    if (kernel.hasOneLog || kernel.isPerCell) kernel.life.evicted.push(replica.member);
    discardReplica(context, replica);
    if (!kernel.isPerCell) releaseContainer(context, replica);
  }
}

export function otherReplicas(
  { kernel }: LifecycleContext,
  replica: ReplicaRecord,
): ReplicaRecord[] {
  return [...kernel.members.values()].filter((each) => each !== replica);
}

/**
 * Updates the kernel's next member and cell numbers, log indexes and executor from a host's report.
 * The report must come from a Raft group that is able to commit.
 */
export function syncCountersFromReport(
  kernel: KernelWithMutableLifecycle,
  report: KernelReport,
): void {
  const highest = Math.max(report.member, ...report.members.map(({ member }) => member));
  kernel.life.nextMember = Math.max(kernel.life.nextMember, highest + 1);
  kernel.cellQueue.catchUp(report);
  kernel.life.minority = undefined;
  kernel.life.stall = undefined;
}
