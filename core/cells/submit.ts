import { forgetFailedSize } from '../allocation/stuck-neighbours.ts';
import { NbosError } from '../errors.ts';
import type { CellSubmitted } from '../events.ts';
import { stopContainer, stopOtherGangContainers } from '../hosts/containers.ts';
import { keptHostCount } from '../hosts/gang-packing.ts';
import { recordCellArrival } from '../hosts/prewarm-pool.ts';
import { markCellDirty, markPlacementQueueDirty } from '../state/dirty-marks.ts';
import {
  allocateExecution,
  CELL_STEP_INDEX,
  type Execution,
  enterStep,
  hasRunInProgress,
} from '../state/execution.ts';
import { releaseExecution } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import { removeFrom, type SchedulerState } from '../state/state.ts';
import { newFairShareState } from '../state/user-fair-share.ts';
import { removeFromGpuQueue } from './queue-for-gpus.ts';
import { answerExecution, recordDelayReason, rejectExecution } from './reply-or-retry.ts';

/** Handles a client's request to run a cell. If the kernel is busy, the cell queues behind it. */
export function submitCell(state: SchedulerState, event: CellSubmitted): void {
  const session = state.sessions[event.session];
  if (session === undefined || session.state === 'closed') {
    throw new NbosError('event-invalid', `cell of session ${event.session}, which is not open`);
  }
  const execution = allocateExecution(state.executions);
  execution.session = event.session;
  execution.cell = event.cell;
  execution.need = state.policy.dynamicRequests ? event.need : session.need;
  execution.gpuType = event.gpuType ?? session.gpuType;
  execution.partition = session.partition;
  const hostCount = state.keepsKernels ? undefined : event.hostCount;
  execution.hostCount = keptHostCount(state.hostTypes, execution, hostCount);
  execution.submittedAt = event.submittedAt;
  execution.expectedMs = event.expectedMs;
  execution.moves = event.moves === true;
  execution.job = event.job;
  const isWhole = event.wholeGpus || execution.moves;
  if (state.sharesGpus && !isWhole)
    execution.sharing = { repeat: event.repeat, sweep: event.sweep, leavesGpu: event.leavesGpu };
  if (state.takesTurns) execution.turn = newFairShareState(event.background === true, event.isJob);
  execution.steps[CELL_STEP_INDEX.gateway] = event.at - event.submittedAt;
  execution.steps[CELL_STEP_INDEX.queue] = event.queuedMs ?? 0;
  execution.step = CELL_STEP_INDEX.queue;
  execution.stepSince = event.at;
  execution.idleMs = event.at - session.lastActiveAt;
  session.lastGpuMillis = execution.need.gpuMillis;
  session.lastActiveAt = event.at;
  recordCellArrival(state);
  if (session.active === -1) {
    session.active = execution.slot;
    state.changedSessions?.add(session);
    state.contenders?.add(session, execution);
    markCellDirty(state, execution.slot);
  } else if (session.queue.length >= state.config.kernelQueueLimit) {
    rejectExecution(state, execution, 'rejected-kernel-queue-full');
  } else {
    execution.state = 'kernel-wait';
    execution.immediate = false;
    recordDelayReason(execution, 'kernel-busy');
    session.queue.push(execution.slot);
  }
}

/** Answers a waiting cell with `aborted`; one that runs, or is not known, is left alone. */
export function cancelWaitingCell(state: SchedulerState, sessionId: number, cell: number): void {
  const session = state.sessions[sessionId];
  const execution = session && waitingCell(state, session, cell);
  if (session === undefined || execution === undefined) return;
  if (session.active === execution.slot) withdraw(state, session, execution);
  else removeFrom(session.queue, execution.slot);
  enterStep(execution, CELL_STEP_INDEX.queue, state.now);
  execution.reason = 'aborted-cancelled';
  execution.immediate = false;
  answerExecution(state, execution, 'aborted');
}

function waitingCell(state: SchedulerState, session: Session, cell: number): Execution | undefined {
  const { slots } = state.executions;
  const slot = [session.active, ...session.queue].find((each) => slots[each]?.cell === cell);
  const execution = slots[slot ?? -1];
  const runs =
    execution !== undefined && (hasRunInProgress(execution) || execution.state === 'replying');
  return runs ? undefined : execution;
}

/** Releases the resources taken for a cell that has not started. A migration still completes. */
function withdraw(state: SchedulerState, session: Session, execution: Execution): void {
  if (execution.state === 'gpu-wait') {
    forgetFailedSize(session, execution);
    removeFromGpuQueue(state, execution);
  }
  // Jobs that would have delayed this one may now start.
  if (state.policy.backfills) markPlacementQueueDirty(state);
  if (execution.state !== 'container-wait') return;
  stopOtherGangContainers(state, execution, execution.container);
  releaseExecution(state, execution);
  const migration = session.migrations.find((each) => each.execution === execution.slot);
  const container = state.containers.get(execution.container);
  if (migration !== undefined) migration.execution = -1;
  else if (container?.role === 'execution') stopContainer(state, container);
}
