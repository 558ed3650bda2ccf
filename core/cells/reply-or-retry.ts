import type { DelayReason } from '../delay-reasons.ts';
import { armIdleTimeout } from '../kernels/idle-timeout.ts';
import { closeSession } from '../kernels/kernel-and-replica-updates.ts';
import { markCellDirty, markSharedGpusDirty, markUserDirty } from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, enterStep, freeExecution } from '../state/execution.ts';
import type { Session } from '../state/session.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { fairShareUserOf } from '../state/user-fair-share.ts';

/**
 * Reasons for a cell's delay, least significant first. If several apply to a cell, it reports the
 * one that comes last here.
 */
const REASON_WEIGHT: readonly DelayReason[] = [
  'immediate',
  'executor-reused',
  'prewarmed',
  'kernel-busy',
  'kernel-starting',
  'cold-start',
  'waited-for-own-card',
  'migrated',
  'waited-for-gpus',
  'waited-for-cores',
  'waited-for-ram',
  'waited-for-quota',
  'scaled-out',
  'needed-gpus',
  'waited-for-memory',
  'suspended',
  'out-of-memory',
  'restarted',
];

export function recordDelayReason(execution: Execution, reason: DelayReason): void {
  if (REASON_WEIGHT.indexOf(reason) > REASON_WEIGHT.indexOf(execution.reason)) {
    execution.reason = reason;
  }
}

/** Replies to an execution, and advances its kernel to the next queued cell. */
export function answerExecution(
  state: SchedulerState,
  execution: Execution,
  status: 'completed' | 'aborted' | 'rejected',
): void {
  const session = state.sessions[execution.session]!;
  state.effects.push({
    kind: 'reply',
    session: execution.session,
    cell: execution.cell,
    status,
    execution,
  });
  freeExecution(state.executions, execution);
  if (session.active === execution.slot) activateNext(state, session);
}

function activateNext(state: SchedulerState, session: Session): void {
  session.lastActiveAt = state.now;
  state.contenders?.remove(session, state.executions.slots[session.active]!);
  if (state.takesTurns) markUserDirty(state, fairShareUserOf(session));
  session.active = session.queue.shift() ?? -1;
  state.changedSessions?.add(session);
  if (session.active !== -1) {
    const next = state.executions.slots[session.active]!;
    next.state = 'new';
    state.contenders?.add(session, next);
    next.idleMs = next.submittedAt - state.now;
    markCellDirty(state, session.active);
  } else if (session.state === 'closing') {
    closeSession(state, session);
  } else {
    armIdleTimeout(state, session);
    const host = session.replicas[session.lastReplica]?.host ?? -1;
    if (state.sharesGpus && host !== -1) markSharedGpusDirty(state, host);
  }
}

export function rejectExecution(
  state: SchedulerState,
  execution: Execution,
  reason: DelayReason,
): void {
  enterStep(execution, CELL_STEP_INDEX.queue, state.now);
  execution.reason = reason;
  execution.immediate = false;
  const gpus = execution.need.gpuMillis;
  emitFact(state, 'reject', -1, execution.session, execution.cell, gpus, reason);
  answerExecution(state, execution, 'rejected');
}

/** Schedules the cell again after a failed attempt, or rejects it after `maxAttempts` attempts. */
export function retryExecution(
  state: SchedulerState,
  execution: Execution,
  mayReject = true,
): void {
  execution.attempt++;
  execution.immediate = false;
  execution.container = -1;
  if (mayReject && execution.attempt > state.config.maxAttempts) {
    rejectExecution(state, execution, 'rejected-attempts');
    return;
  }
  execution.state = 'new';
  markCellDirty(state, execution.slot);
}
