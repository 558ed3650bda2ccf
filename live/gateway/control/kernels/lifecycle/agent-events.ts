import { NbosError } from '../../../../../core/errors.ts';
import { unsavedStateReasons } from '../../../../protocol/log/reasons-to-keep-process.ts';
import type { KernelReport, ReplicaHeartbeat } from '../../../../protocol/wire/messages.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler } from './context.ts';
import type { LifecycleEventOf, ReplicaNotice } from './events.ts';
import { hasVariablesOnlyInProcess, isCellProcessStarting } from './hibernation-checks.ts';
import { hasStateToKeep, isIrreplaceable } from './host-outage.ts';
import {
  isMigrationTarget,
  queueReplicaRemoval,
  removeSurplusReplicas,
} from './raft-membership.ts';
import {
  discardReplica,
  handleHostStartFailure,
  handleProcessDeath,
  handleReplicaFailure,
  hibernateReplica,
  releaseContainer,
  reportReplicaReadiness,
} from './replica-records.ts';
import { startInitialMember } from './replica-starts.ts';
import { finishRestart } from './restart.ts';
import { handleStateReport } from './saved-state-verification.ts';

/** Handles an agent's notice about a known replica. */

export function handleReplicaNotice(context: LifecycleContext, notice: ReplicaNotice): void {
  const { kernel } = context;
  if (notice.t === 'kernel-state') {
    kernel.life.savedMs = notice.savedMs;
    handleStateReport(context, notice);
    return;
  }
  const replica = kernel.members.get(notice.member);
  if (replica === undefined) return;
  switch (notice.t) {
    case 'replica-ready':
      if (replica.position !== undefined) replica.position.pid = notice.pid;
      replica.announcedPid = notice.pid;
      ready(context, replica);
      break;
    case 'replica-failed':
      handleHostStartFailure(context, replica, notice.message);
      break;
    case 'process-died':
      if (replica.member === kernel.executor && kernel.meta.language === 'python')
        kernel.notices.crashed(notice.exit, unsavedStateReasons(kernel.report));
      handleProcessDeath(context, replica);
      if (hasVariablesOnlyInProcess(kernel)) stateDied(context, notice.exit);
      break;
    case 'lost-quorum':
      kernel.life.stall = { index: kernel.cellQueue.appliedIndex, hasLeader: false };
  }
}

function ready(context: LifecycleContext, replica: ReplicaRecord): void {
  if (replica.ready || (context.kernel.isPerCell && replica.container === -1)) return;
  replica.ready = true;
  replica.founders = undefined;
  replica.rest.isCold = false;
  if (!replica.joined) return;
  reportReplicaReadiness(context, replica);
  // The kernel may now have too many replicas, if the one that was replaced has come back.
  removeSurplusReplicas(context);
}

/** A non-Python kernel loses its state with its process. Clients are told as in plain Jupyter. */
function stateDied({ kernel, effects }: LifecycleContext, exit: string): void {
  if (!kernel.life.everReady || kernel.restarting) return;
  // With a running cell, that cell's error explains the loss instead.
  if (kernel.running === undefined && kernel.cellQueue.count > 0)
    kernel.notices.replace({ kind: 'process-died', exit });
  kernel.life.restart = {
    keepsVariables: false,
    epoch: kernel.cellQueue.epoch,
    isApplied: true,
    until: Number.POSITIVE_INFINITY,
  };
  effects.push({ kind: 'tell-state', state: 'died' });
}

/**
 * Handles a kernel restart (RESET entry) that was applied at Raft log index `index`. Each replica
 * counts as not ready until its host reports it as ready again.
 */
export function handleResetApplied(context: LifecycleContext, index: number, epoch: number): void {
  const { kernel } = context;
  const { restart } = kernel.life;
  kernel.life.resetAt = index;
  for (const replica of kernel.members.values()) {
    replica.readyFrom = index;
    handleProcessDeath(context, replica);
  }
  if (restart === undefined || epoch < restart.epoch) return;
  restart.isApplied = true;
  // The kernel is being restored from a copy that may predate this restart, so its new Raft log
  // must begin without variables.
  if (kernel.isPerCell && kernel.isRestoreInProgress) kernel.life.beginsEmpty = true;
  // A kernel that has a process only while a cell runs has none to wait for: the restart is done.
  if (kernel.isPerCell) finishRestart(context);
}

/**
 * Handles a replica's state in a host's heartbeat, and discards replicas that the kernel does not
 * have.
 */
export function handleReplicaHeartbeat(
  context: LifecycleContext,
  { host, position }: LifecycleEventOf<'position'>,
): void {
  const { kernel, view } = context;
  const { member } = position;
  const { strangers } = kernel.life;
  const replica = kernel.members.get(member);
  if (kernel.life.isUnreported && !kernel.isRestoreInProgress) return;
  if (replica?.host === host) positioned(context, replica, position);
  const isKnown = kernel.hasLog(view.isUp) || kernel.isArchived;
  if (replica !== undefined || !isKnown || kernel.life.minority !== undefined) return;
  // An unknown replica, from a start or restore that an earlier gateway had requested.
  if (strangers.get(host) !== member)
    context.effects.push({ kind: 'discard', host, member, isUnknown: true });
  strangers.set(host, member);
  // A host has only one replica per kernel, so the newer one has replaced the older.
  for (const each of kernel.reachable(view.isUp))
    if (each.host === host && each.member < member) handleUnreportedReplica(context, each);
}

function positioned(
  context: LifecycleContext,
  replica: ReplicaRecord,
  position: ReplicaHeartbeat,
): void {
  const { kernel } = context;
  const { process, applied, role } = position;
  replica.position = { ...position };
  if (replica.isMissing) {
    Object.assign(replica, { isMissing: false, givenUp: false });
    kernel.cellQueue.missedEntries();
  }
  replica.founders = undefined;
  if (role === 'leader' && kernel.life.stall !== undefined) kernel.life.stall.hasLeader = true;
  if (kernel.isPerCell && replica.container === -1) {
    const isIdle = replica.joined && kernel.running?.executor !== replica.member;
    if (isIdle && process !== 'resting' && process !== 'dead') hibernateReplica(context, replica);
  } else if (kernel.isPerCell && process === 'resting' && !isCellProcessStarting(kernel)) {
    // The replica's process has ended, but the agent's notice of that was lost in a connection
    // outage or an agent failure.
    releaseContainer(context, replica);
  }
  const isEnding = replica.rest.isCold || replica.rest.endingSince !== undefined;
  if (process === 'ready' && !isEnding && applied >= replica.readyFrom) ready(context, replica);
  else if (replica.ready && ['dead', 'starting', 'resting'].includes(process))
    handleProcessDeath(context, replica);
}

/** Handles a replica in the report of a host that has reconnected. */
export function handleReconnectedReplica(
  context: LifecycleContext,
  host: string,
  report: KernelReport,
): void {
  const { kernel } = context;
  const replica = kernel.members.get(report.member);
  if (replica?.host !== host)
    context.effects.push({ kind: 'discard', host, member: report.member, isUnknown: true });
  else if (kernel.isPerCell && kernel.life.beginsEmpty && replica.joined)
    discardReplica(context, replica);
  else {
    replica.givenUp = false;
    if (report.process !== 'ready') replica.ready = false;
    // The replica hibernated before this gateway started. Mark it, so that it is woken on demand.
    if (report.process === 'resting' && !kernel.isPerCell) replica.rest.isCold = true;
    positioned(context, replica, report);
    const isExecutor = report.member === kernel.executor && report.executor === kernel.executor;
    if (isExecutor && report.verification !== undefined) handleStateReport(context, report);
    if (!replica.ready) reportReplicaReadiness(context, replica);
    removeSurplusReplicas(context);
  }
}

/** Handles a replica that its host does not report: it is lost with its log, or not started yet. */
export function handleUnreportedReplica(context: LifecycleContext, replica: ReplicaRecord): void {
  const { kernel, view } = context;
  // Start a missing initial member of the Raft group again. Without its vote, the group may lack
  // the majority needed to replace it.
  if (replica.founders !== undefined && replica.joined && replica.container === -1) {
    startInitialMember(context, replica, '', true);
    return;
  }
  const isNew = replica.position === undefined && !replica.ready;
  if (isRestoredBy(context, replica)) return;
  if (isNew && context.now - replica.startedAt < view.limits.startMs) return;
  // The log may only be unreadable for now, as on a full disk.
  if (hasStateToKeep(kernel) && isIrreplaceable(kernel, replica))
    Object.assign(replica, { isMissing: true, givenUp: true });
  else loseVoter(context, replica);
  releaseContainer(context, replica);
  if (kernel.isPerCell) kernel.members.delete(replica.member);
}

/**
 * Stops counting a replica as a voting member of its Raft group. If it was the kernel's only one,
 * marks the Raft log as lost and answers the cancelled cells, which would otherwise wait for ever
 * for that log to record their end.
 */
function loseVoter({ kernel, effects }: LifecycleContext, replica: ReplicaRecord): void {
  replica.joined = false;
  const hasVoter = [...kernel.members.values()].some(({ joined }) => joined);
  if (hasVoter || !kernel.hasOneLog || kernel.life.log.kind !== 'on-hosts') return;
  kernel.life.log = { kind: 'lost' };
  effects.push({ kind: 'log-gone' });
}

/** Handles a replica whose host is lost, or was silent for longer than this kernel waits. */
export function handleHostLost(
  context: LifecycleContext,
  { kind, replica }: LifecycleEventOf<'host-lost' | 'given-up'>,
): void {
  const { container } = replica;
  replica.container = -1;
  replica.givenUp ||= kind === 'given-up';
  if (replica.member === context.kernel.executor && !replica.rest.isCold)
    context.kernel.life.lostExecutor = replica.member;
  handleProcessDeath(context, replica);
  if (isRestoredBy(context, replica)) {
    context.kernel.life.restoreError = new NbosError('link-lost', `host ${replica.host} was lost`);
    handleReplicaFailure(context, replica, context.kernel.life.restoreError);
  }
  // The lost replica never became a voter, so remove it from the Raft group.
  else if (!replica.joined) queueReplicaRemoval(context, replica);
  if (kind === 'given-up' && container !== -1)
    notifyScheduler(context, { kind: 'container-lost', container });
  if (!context.kernel.hasOneLog || context.kernel.reachable(context.view.isUp).length > 0) return;
  // A migration cannot finish without its source.
  for (const target of context.kernel.members.values()) {
    if (target.joined || !isMigrationTarget(context, target)) continue;
    releaseContainer(context, target);
    queueReplicaRemoval(context, target);
  }
}

function isRestoredBy({ kernel: { life } }: LifecycleContext, replica: ReplicaRecord): boolean {
  return life.log.kind === 'restoring' && life.log.replica === replica;
}
