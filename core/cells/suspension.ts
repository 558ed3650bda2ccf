import { recordSuspendedCellParked, takeGpus } from '../allocation/commit-plan.ts';
import type { DelayReason } from '../delay-reasons.ts';
import type {
  ExecutionParked,
  ExecutionResumed,
  GpuMemoryAwaited,
  ResumptionRefused,
  SuspensionRefused,
} from '../events.ts';
import { applyIdleGpuReport } from '../gpus/process-tracking.ts';
import { markHostDirty, markUserDirty } from '../state/dirty-marks.ts';
import { type Execution, gotGpusMidRun } from '../state/execution.ts';
import { hasCudaStarted, processInContainer } from '../state/gpu.ts';
import { type Host, leasedDeviceBits } from '../state/host.ts';
import { releaseExecution } from '../state/resource-ledger.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import {
  fairShareUserOf,
  newFairShareState,
  queueJumpCost,
  refreshUserShare,
  URGENCY,
} from '../state/user-fair-share.ts';
import { executionSpeed, updateExecutionSpeeds } from './execution-speed.ts';
import { recordDelayReason } from './reply-or-retry.ts';

/**
 * Suspension in place: a running cell gives its GPUs back, waits in the queue, and resumes in the
 * same process and on the same GPUs. Its ticket (the id of its run) does not change.
 */

/**
 * Delay before asking a host again to suspend a cell after a temporary refusal, such as when the
 * cell's code has not started yet.
 */
const ASK_AGAIN_MS = 1_000;
/** Delay before asking again to suspend a cell whose process cannot be moved off its GPUs. */
const REFUSED_MS = 600_000;
/**
 * Minimum time for which an interrupted cell keeps its GPUs after resuming, even if time slices are
 * shorter. The cell needs it to run its exception handlers and save its variables.
 */
const TO_STOP_MS = 20_000;

/**
 * Starts counting the cell's GPUs toward its user's fair-share usage, when the cell starts or
 * resumes.
 */
export function beginTimeSlice(state: SchedulerState, execution: Execution): void {
  const { turn, need } = execution;
  if (turn === undefined) return;
  const { now, config } = state;
  const share = refreshUserShare(state, fairShareUserOf(state.sessions[execution.session]!));
  // `chargeSharedGpuUsers` charges the cells that share a GPU.
  const wholeMillis = execution.claim === undefined ? need.gpuMillis : 0;
  const charged = wholeMillis * (turn.isBackground ? config.backgroundCharge : 1);
  const slice = { since: now, charged, earlyUntil: -1, protectedUntil: 0 };
  turn.slice = slice;
  share.charged += charged;
  const isRescued = turn.urgency <= URGENCY.starved;
  const minMs = turn.urgency === URGENCY.interrupted ? TO_STOP_MS : ASK_AGAIN_MS;
  if (isRescued) slice.protectedUntil = now + Math.max(config.timeSliceMs, minMs);
  if (turn.interrupt !== 'none') turn.interrupt = 'served';
  const isAnswered = turn.prompt === 'answered';
  if (isAnswered) delete turn.prompt;
  if (config.timeSliceMs === 0 || turn.isBackground) return;
  const isEarly = turn.urgency <= URGENCY.fresh || isAnswered || gotGpusMidRun(execution);
  if (execution.suspensions > 0 && !isEarly) return;
  // A job that did not jump the queue does not use up its user's allowance for jumping the queue
  // (`share.early`), which thus remains for the user's notebook cells.
  if (turn.isJob && turn.urgency === URGENCY.none) return;
  share.early += queueJumpCost(need.gpuMillis, 1);
  slice.earlyUntil = now + config.timeSliceMs;
}

export function endTimeSlice(state: SchedulerState, execution: Execution): void {
  const { turn, need, session } = execution;
  if (turn === undefined) return;
  const { charged = 0, earlyUntil = -1 } = turn.slice ?? {};
  const share = refreshUserShare(state, fairShareUserOf(state.sessions[session]!));
  share.charged = Math.max(0, share.charged - charged);
  if (earlyUntil > state.now) {
    const unused = (earlyUntil - state.now) / state.config.timeSliceMs;
    share.early = Math.max(0, share.early - queueJumpCost(need.gpuMillis, unused));
  }
  turn.slice = undefined;
}

/** Asks the cell's host to suspend it, unless it has more GPU memory than `mostMb`. */
export function requestSuspension(
  state: SchedulerState,
  execution: Execution,
  maxMb: number,
): void {
  const { slot, ticket, session, cell } = execution;
  execution.state = 'suspending';
  execution.turn!.pause = { since: state.now, devices: 0 };
  state.effects.push({
    kind: 'park-execution',
    execution: slot,
    ticket,
    session,
    cell,
    mostMb: maxMb,
  });
}

function asked(
  state: SchedulerState,
  event: { execution: number; ticket: number },
  at: Execution['state'],
) {
  const execution = state.executions.slots[event.execution];
  const isCurrent = execution?.ticket === event.ticket && execution.state === at;
  return isCurrent && execution.turn?.pause !== undefined ? execution : undefined;
}

/** The host refused to suspend the cell, which keeps running. Backs off before asking again. */
export function handleSuspensionRefused(state: SchedulerState, event: SuspensionRefused): void {
  const execution = asked(state, event, 'suspending');
  if (execution === undefined) return;
  const turn = execution.turn!;
  execution.state = 'running';
  turn.pause = undefined;
  turn.usedMb = event.usedMb ?? turn.usedMb;
  turn.refusedUntil = state.now + (event.why === 'unparkable' ? REFUSED_MS : ASK_AGAIN_MS);
  if (event.why !== 'unparkable' || !turn.isBackground || execution.claim !== undefined) return;
  // A background cell that cannot be suspended is charged in full, like an ordinary cell.
  const share = refreshUserShare(state, fairShareUserOf(state.sessions[execution.session]!));
  share.charged += execution.need.gpuMillis - turn.slice!.charged;
  turn.slice!.charged = execution.need.gpuMillis;
}

/** The host has paused the cell's process. Releases its GPUs and puts the cell in the queue. */
export function handleExecutionParked(state: SchedulerState, event: ExecutionParked): void {
  const execution = asked(state, event, 'suspending');
  if (execution === undefined) return;
  const turn = execution.turn!;
  const host = state.hosts[execution.host]!;
  const devices = event.devices ?? leasedDeviceBits(execution);
  turn.overheadMs += state.now - turn.pause!.since;
  turn.usedMb = event.usedMb ?? 0;
  releaseSuspendedGpus(state, execution);
  queueSuspendedCell(state, execution, devices, 'suspended');
  if (event.usedMb !== undefined) recordSuspendedCellParked(state, host, execution, event.usedMb);
  else applyIdleGpuReport(state, execution.container, undefined);
  state.totals.suspensions++;
  const { session, cell, need } = execution;
  emitFact(state, 'suspend', host.id, session, cell, need.gpuMillis, '');
  if (state.policy.rate !== undefined) updateExecutionSpeeds(state, [host.id], execution);
}

/** Queues a running cell without GPUs for `devices`, on which its parked process must continue. */
export function queueRunningCellForGpus(
  state: SchedulerState,
  execution: Execution,
  need: Execution['need'],
  devices: number,
): void {
  if (execution.state !== 'running' || state.reserves) return;
  const { session, cell, ranOn, container } = execution;
  execution.turn ??= newFairShareState(false);
  releaseSuspendedGpus(state, execution);
  execution.need = need;
  queueSuspendedCell(state, execution, devices, 'needed-gpus');
  const proc = processInContainer(state.hosts[ranOn]!, container);
  if (proc !== undefined) proc.isBusy = true;
  markHostDirty(state, ranOn);
  emitFact(state, 'wait', -1, session, cell, need.gpuMillis, 'needed-gpus');
}

/**
 * Queues a cell whose allocation has failed. Its process stays on the GPU, and is parked like an
 * idle one if another cell needs that memory first.
 */
export function queueCellForMemory(state: SchedulerState, event: GpuMemoryAwaited): void {
  const execution = state.executions.slots[event.execution];
  if (execution?.ticket !== event.ticket || execution.turn === undefined) return;
  const { turn, session, cell, need, ranOn } = execution;
  const runsShared = execution.claim !== undefined && turn.pause === undefined;
  if (execution.state === 'running' && runsShared) {
    const proc = processInContainer(state.hosts[ranOn]!, execution.container);
    // Use the process's actual GPU, which is not the planned GPU if the host refused a move that
    // would lose a variable. A cell that waited for the planned GPU would be resumed at once and
    // suspended again, in a loop.
    const devices =
      hasCudaStarted(proc) && proc!.cards.length === 1
        ? proc!.devices
        : leasedDeviceBits(execution);
    // PyTorch empties its cache before it waits for memory, so no cache is left to free. The
    // process is in the middle of a cell, so it can be parked but not restarted.
    if (proc !== undefined) Object.assign(proc, { cacheMb: undefined, canRestart: false });
    releaseSuspendedGpus(state, execution);
    queueSuspendedCell(state, execution, devices, 'waited-for-memory');
    emitFact(state, 'wait', -1, session, cell, need.gpuMillis, 'waited-for-memory');
  }
  if (execution.state !== 'suspended') return;
  turn.awaitedMb = event.neededMb;
  turn.isLoading = event.isLoading;
  markUserDirty(state, fairShareUserOf(state.sessions[session]!));
  markHostDirty(state, ranOn);
}

/** Releases the GPUs of a cell that is suspended, without ending its run. */
export function releaseSuspendedGpus(state: SchedulerState, execution: Execution): void {
  countRunning(state, state.hosts[execution.host]!, execution, -1);
  endTimeSlice(state, execution);
  releaseExecution(state, execution);
}

/** Queues a suspended cell. `queueLimit` does not apply, and no host is provisioned for it. */
export function queueSuspendedCell(
  state: SchedulerState,
  execution: Execution,
  devices: number,
  reason: DelayReason,
): void {
  const turn = execution.turn!;
  turn.pause = { since: turn.pause?.since ?? state.now, devices };
  execution.state = 'suspended';
  execution.suspensions++;
  execution.waitingSince = state.now;
  recordDelayReason(execution, reason);
  state.queue.add(execution);
}

function countRunning(state: SchedulerState, host: Host, { need }: Execution, sign: 1 | -1): void {
  host.running += sign;
  state.totals.running += sign;
  state.totals.runningGpuMillis += sign * need.gpuMillis;
}

/** Continues a suspended cell, to which its GPUs have been lent again. */
export function resumeSuspendedCell(state: SchedulerState, execution: Execution): void {
  const { need, slot, ticket, session, cell } = execution;
  const turn = execution.turn!;
  const host = state.hosts[execution.ranOn]!;
  execution.state = 'running';
  countRunning(state, host, execution, 1);
  beginTimeSlice(state, execution);
  // The cell returns in the moment of its suspension, which has served nobody. Back off.
  const wasSuspended = turn.awaitedMb === undefined && !gotGpusMidRun(execution);
  if (execution.waitingSince === state.now && wasSuspended)
    turn.refusedUntil = state.now + ASK_AGAIN_MS;
  turn.awaitedMb = undefined;
  turn.isLoading = undefined;
  execution.rate = executionSpeed(state, execution);
  const cards = state.keepsGpus ? takeGpus(state, host, execution) : undefined;
  const about = { execution: slot, ticket, session, cell, gpuMillis: need.gpuMillis };
  state.effects.push({ kind: 'resume-execution', ...about, rate: execution.rate, cards });
  emitFact(state, 'resume', host.id, session, cell, need.gpuMillis, '');
  if (state.policy.rate !== undefined) updateExecutionSpeeds(state, [host.id], execution);
}

/** Handles the report that a suspended cell runs again, and records how long it was paused. */
export function handleExecutionResumed(state: SchedulerState, event: ExecutionResumed): void {
  const execution = asked(state, event, 'running');
  if (execution === undefined) return;
  const turn = execution.turn!;
  turn.overheadMs += state.now - turn.slice!.since;
  turn.suspendedMs += state.now - turn.pause!.since;
  turn.pause = undefined;
  state.totals.parkings += (event.cards?.parkings ?? 0) + (event.cards?.reserveParkings ?? 0);
  state.totals.restarts += event.cards?.restarts ?? 0;
}

/**
 * Queues a cell again that its host could not resume. If the cell kept its booking, a neighbour
 * that cannot be parked could wait for that memory while the cell waits for the neighbour's.
 */
export function handleResumptionRefused(state: SchedulerState, event: ResumptionRefused): void {
  const execution = asked(state, event, 'running');
  if (execution === undefined) return;
  const turn = execution.turn!;
  const devices = leasedDeviceBits(execution);
  releaseSuspendedGpus(state, execution);
  // The cell's suspension goes on, so it is not counted twice.
  execution.suspensions--;
  queueSuspendedCell(state, execution, devices, execution.reason);
  if (turn.interrupt === 'served') turn.interrupt = 'waits-again';
  const proc = processInContainer(state.hosts[execution.ranOn]!, execution.container);
  if (proc?.state === 'resident') proc.state = 'parked';
}

/** Handles an interrupt: a suspended cell must resume before it can stop, so make it urgent. */
export function prioritizeInterruptedCell(state: SchedulerState, session: number): void {
  const execution = state.executions.slots[state.sessions[session]?.active ?? -1];
  const turn = execution?.turn;
  if (turn?.pause === undefined) return;
  markUserDirty(state, fairShareUserOf(state.sessions[session]!));
  if (turn.awaitedMb) markHostDirty(state, execution!.ranOn);
  if (turn.interrupt === 'none') turn.interrupt = 'waits';
  else if (turn.interrupt === 'served') turn.interrupt = 'waits-again';
}
