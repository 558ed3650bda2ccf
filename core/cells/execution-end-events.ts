import { chooseExecutor } from '../allocation/executor-choice.ts';
import { simulateUserOomReaction } from '../allocation/plain-sharing-offers.ts';
import { checkDueOrScheduleReview } from '../allocation/review-shared-gpus.ts';
import { learnGpuUseFromCellEnd } from '../allocation/shared-gpu-reports.ts';
import { learnFailedSize, simulateRestart } from '../allocation/stuck-neighbours.ts';
import type {
  ExecutionFailed,
  ExecutionReleased,
  ExecutionReplied,
  ExecutionSuspended,
  ExecutionYielded,
  MemoryExhausted,
} from '../events.ts';
import { recordCudaStarted, recordLastExecutorRestart } from '../gpus/process-tracking.ts';
import { stopContainer, stopOtherGangContainers } from '../hosts/containers.ts';
import { notifyPolicyOfOutcome } from '../policy-calls/policy-hooks.ts';
import { markCellDirty } from '../state/dirty-marks.ts';
import { CELL_STEP_INDEX, type Execution, stoodStillMs } from '../state/execution.ts';
import { gpuUseOf } from '../state/session.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { cutOffRun, discardRun, endRun, releaseRunContainers } from './begin-and-end-run.ts';
import { recordSlowdownFact } from './record-explanation-facts.ts';
import { answerExecution, recordDelayReason, retryExecution } from './reply-or-retry.ts';
import { queueRunningCellForGpus } from './suspension.ts';

const RETRY_AFTER_YIELD_MS = 1_000;

/**
 * Handles the ways in which a cell's run ends: the cell completes, is suspended or fails, or its
 * replica declines to run it.
 */

/**
 * The execution that an outcome event refers to. Null if the event's ticket (the id of one run) is
 * not that of the execution's current run.
 */
function current(state: SchedulerState, slot: number, ticket: number): Execution | null {
  const execution = state.executions.slots[slot];
  return ticket !== 0 && execution?.ticket === ticket ? execution : null;
}

/**
 * Adds the durations that the event reports, from the `execute` effect until user code stopped, to
 * the execution's time per step.
 */
function chargeRun(execution: Execution, event: ExecutionReleased | ExecutionSuspended): void {
  const { steps } = execution;
  if (execution.started) {
    steps[CELL_STEP_INDEX.suspended]! += event.stateReadMs + event.electionMs + event.deviceLoadMs;
  } else {
    steps[CELL_STEP_INDEX.state_read]! += event.stateReadMs;
    steps[CELL_STEP_INDEX.election]! += event.electionMs;
    steps[CELL_STEP_INDEX.device_load]! += event.deviceLoadMs;
  }
  steps[CELL_STEP_INDEX.run]! += event.runMs;
}

/** Handles the end of a cell's code: frees its GPUs, and records which replica ran the cell. */
export function handleExecutionReleased(state: SchedulerState, event: ExecutionReleased): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  chargeRun(execution, event);
  if (execution.turn !== undefined) {
    const stoodMs = Math.min(event.runMs, stoodStillMs(execution, state.now));
    execution.steps[CELL_STEP_INDEX.run]! -= stoodMs;
    execution.steps[CELL_STEP_INDEX.suspended]! += stoodMs;
  }
  execution.slowedMs = event.slowedMs ?? 0;
  recordSlowdownFact(state, execution);
  execution.steps[CELL_STEP_INDEX.device_unload]! += event.deviceUnloadMs;
  execution.steps[CELL_STEP_INDEX.state_commit]! += event.stateCommitMs;
  const host = endRun(state, session, execution);
  countGpuWork(state, execution, event);
  if (event.keeps !== undefined) recordCudaStarted(state, host, execution.container, event.keeps);
  if (state.sharesGpus && execution.need.gpuMillis > 0)
    learnGpuUseFromCellEnd(state, execution, event);
  if (execution.replica !== session.lastReplica) recordLastExecutorRestart(state, session);
  execution.state = 'replying';
  session.lastReplica = execution.replica;
  session.lastContainer = execution.container;
  session.executed++;
  releaseRunContainers(state, execution);
}

function countGpuWork(
  { totals }: SchedulerState,
  execution: Execution,
  { cards }: ExecutionReleased,
) {
  if (execution.awaitedOwnCard) totals.ownCardWaits++;
  if (cards === undefined) return;
  const { process: how, parkings, reserveParkings = 0, restarts } = cards;
  totals.parkings += parkings + reserveParkings;
  totals.restarts += restarts;
  if (how === 'rebuilt') totals.rebuiltCells++;
}

/** Completes a cell whose reply has been sent, which frees the kernel for its next cell. */
export function handleExecutionReplied(state: SchedulerState, event: ExecutionReplied): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  execution.steps[CELL_STEP_INDEX.state_commit]! += event.stateCommitMs;
  execution.steps[CELL_STEP_INDEX.reply]! += event.replyMs;
  notifyPolicyOfOutcome(state, execution);
  answerExecution(state, execution, 'completed');
}

/**
 * Handles a run that ended without a result and must not be retried: answers the cell as aborted.
 */
export function handleExecutionFailed(state: SchedulerState, event: ExecutionFailed): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  if (execution.state === 'replying') {
    // The cell's GPUs are already released and only the reply was lost. Count the run time as lost.
    execution.steps[CELL_STEP_INDEX.lost]! += execution.steps[CELL_STEP_INDEX.run]!;
    execution.steps[CELL_STEP_INDEX.run] = 0;
  } else {
    cutOffRun(state, execution);
    releaseRunContainers(state, execution);
  }
  execution.reason = 'aborted-executor-lost';
  answerExecution(state, execution, 'aborted');
}

/** Handles a cell that ran out of memory on a shared GPU. */
export function handleMemoryExhausted(
  state: SchedulerState,
  { session: id, repeat }: MemoryExhausted,
): void {
  const session = state.sessions[id];
  if (session === undefined) return;
  state.totals.oomErrors++;
  state.memory.exhausted?.(gpuUseOf(session));
  const isPlain = state.config.gpuSharing === 'plain';
  const besideStuck = isPlain ? undefined : learnFailedSize(state, session);
  const execution = repeat && current(state, repeat.execution, repeat.ticket);
  if (!execution) return;
  discardRun(state, execution);
  if (isPlain) simulateUserOomReaction(state, execution, repeat.neededMb);
  const { sharing } = execution;
  const restarts = besideStuck && simulateRestart(state, besideStuck, repeat.neededMb);
  if (sharing !== undefined) sharing.repeat = restarts ? undefined : 'lacked-memory';
  recordDelayReason(execution, 'out-of-memory');
  retryExecution(state, execution, !isPlain && besideStuck === undefined);
}

/**
 * Handles a replica that was chosen for a cell but could not get the GPUs. Tries another replica,
 * or starts a new attempt.
 */
export function handleExecutionYielded(state: SchedulerState, event: ExecutionYielded): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  const { need, devices } = (state.policy.dynamicRequests && event.needs) || {};
  if (need !== undefined && devices !== undefined) {
    queueRunningCellForGpus(state, execution, need, devices);
    return;
  }
  execution.steps[execution.started ? CELL_STEP_INDEX.suspended : CELL_STEP_INDEX.election]! +=
    state.now - execution.executedAt;
  execution.stepSince = state.now;
  const host = endRun(state, session, execution);
  execution.ticket = 0;
  if (need !== undefined) {
    // Nothing has failed, so the cell keeps its attempt and its place in the kernel's queue.
    releaseRunContainers(state, execution);
    execution.need = need;
    session.lastGpuMillis = need.gpuMillis;
    execution.container = -1;
    execution.state = 'new';
    markCellDirty(state, execution.slot);
    return;
  }
  execution.immediate = false;
  execution.yielded |= 1 << execution.replica;
  // Under policies with a container for each cell, stop the container that could not run this cell,
  // because it would be of no use to the next cell either.
  const container = state.containers.get(execution.container);
  stopOtherGangContainers(state, execution, execution.container);
  if (!state.keepsKernels && container !== undefined) stopContainer(state, container);
  emitFact(state, 'refuse', host.id, session.id, execution.cell, 0, 'yielded');
  if (state.keepsKernels && chooseExecutor(state, session, execution) !== -1) {
    execution.state = 'new';
    markCellDirty(state, execution.slot);
  } else {
    // The neighbour that was in the way may have gone just before this answer arrived, and then no
    // event would wake the cell. Each refusal costs an attempt, so after the first one, look again
    // only if something has changed on the host meanwhile.
    const hasChanged = (host.freedAt ?? -1) > execution.executedAt;
    if (state.sharesGpus && (execution.attempt === 1 || hasChanged))
      checkDueOrScheduleReview(state, host, state.now + RETRY_AFTER_YIELD_MS);
    // No other replica can run the cell, so this attempt has failed.
    retryExecution(state, execution);
  }
}

/** The policy has suspended the cell and taken its GPUs. The remaining work is scheduled again. */
export function handleExecutionSuspended(state: SchedulerState, event: ExecutionSuspended): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  chargeRun(execution, event);
  execution.steps[CELL_STEP_INDEX.suspended]! += event.suspendMs;
  execution.started = true;
  execution.servedMs += event.runMs;
  execution.step = CELL_STEP_INDEX.suspended;
  execution.stepSince = state.now;
  execution.ticket = 0;
  execution.suspensions++;
  state.totals.suspensions++;
  const host = endRun(state, session, execution);
  releaseRunContainers(state, execution);
  recordDelayReason(execution, 'suspended');
  emitFact(state, 'suspend', host.id, session.id, execution.cell, execution.need.gpuMillis, '');
  execution.state = 'new';
  markCellDirty(state, execution.slot);
}
