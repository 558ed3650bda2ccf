import { backoffMs } from '../backoff.ts';
import { forgetProcess } from '../gpus/process-tracking.ts';
import type { Container } from '../state/container.ts';
import { markKernelDirty, markPlacementQueueDirty } from '../state/dirty-marks.ts';
import {
  canKernelRunCell,
  countReadyReplicas,
  type KernelReplicaSlot,
  type Session,
} from '../state/session.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { markActiveCellDirty, removeReplicaFromHost } from './kernel-and-replica-updates.ts';

/** Handles the start, recovery and loss of replicas that have been placed on hosts. */

/** The backoff after failed starts on one host doubles at most this many times. */
const MAX_DOUBLINGS = 6;

/** The container of a replica that is not part of a migration has started. */
export function handleReplicaContainerUp(
  state: SchedulerState,
  session: Session,
  container: Container,
): void {
  const replica = session.replicas[container.replica]!;
  const recovers = replica.state === 'recovering';
  const catchesUp = session.checkpointed || (state.policy.replicated && hasState(session));
  if (recovers || !catchesUp) {
    handleReplicaReady(state, session, replica);
    return;
  }
  replica.state = 'joining';
  markActiveCellDirty(state, session);
  state.effects.push({
    kind: 'join-replica',
    container: container.id,
    host: container.host,
    session: session.id,
    commits: state.policy.replicated && countReadyReplicas(session) > 0,
    readState: true,
    cell: -1,
    attempt: session.placements * 8 + container.replica,
  });
}

/** Whether the other replicas hold state that a new one must catch up with. */
function hasState(session: Session): boolean {
  return session.executed > 0 && (countReadyReplicas(session) > 0 || session.lastReplica !== -1);
}

export function handleReplicaReady(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
): void {
  replica.state = 'ready';
  if (session.failedStarts > 0) {
    // A start has succeeded, so retry any replicas that were left missing after too many failed
    // starts.
    session.failedStarts = 0;
    markKernelDirty(state, session.id);
  }
  if (canKernelRunCell(session)) session.checkpointed = false;
  markActiveCellDirty(state, session);
}

/** Marks a replica whose Raft log is active while its process is down. The replica still votes. */
export function handleReplicaRecovering(
  state: SchedulerState,
  session: Session,
  container: Container,
): void {
  const replica = session.replicas[container.replica];
  if (replica?.container !== container.id) return;
  if (replica.state !== 'starting' && replica.state !== 'ready') return;
  replica.state = 'recovering';
  container.state = 'starting';
  forgetProcess(state, state.hosts[container.host]!, container.id);
  session.deviceLoaded = false;
  markActiveCellDirty(state, session);
}

/** Handles the loss of a replica's container, and requests a replacement replica. */
export function handleReplicaLost(
  state: SchedulerState,
  session: Session,
  replica: KernelReplicaSlot,
): void {
  emitFact(state, 'replica-lost', replica.host, session.id, -1, session.need.gpuMillis, '');
  removeReplicaFromHost(state, session, replica);
  session.deviceLoaded = false;
  // Without a usable majority, the kernel must be restored from the store.
  if (state.policy.replicated && !canKernelRunCell(session) && session.executed > 0) {
    session.checkpointed = true;
  }
  markKernelDirty(state, session.id);
  markActiveCellDirty(state, session);
}

/** Records a failed container start. The session avoids that host, with exponential backoff. */
export function handleStartFailed(state: SchedulerState, session: Session, host: number): void {
  session.failedStarts++;
  let avoided = session.avoided.find((each) => each.host === host);
  if (avoided === undefined) {
    avoided = { host, failures: 0, until: 0 };
    session.avoided.push(avoided);
  }
  const doublings = Math.min(avoided.failures, MAX_DOUBLINGS);
  avoided.until = state.now + backoffMs(state.config.startBackOffMs, doublings);
  avoided.failures++;
  state.effects.push({ kind: 'set-timer', timer: 'retry', key: session.id, at: avoided.until });
}

export function handleStartSucceeded(session: Session, host: number): void {
  const at = session.avoided.findIndex((each) => each.host === host);
  if (at !== -1) session.avoided.splice(at, 1);
}

/**
 * Retries the session's waiting replicas and cell, once the backoff after a failed container start
 * ends.
 */
export function retryStart(state: SchedulerState, id: number): void {
  const session = state.sessions[id];
  if (session === undefined || session.state === 'closed') return;
  if (session.waitingSince !== -1) markPlacementQueueDirty(state);
  markActiveCellDirty(state, session);
}
