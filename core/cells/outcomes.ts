import { chooseExecutor } from '../allocation/election.ts';
import { reactToError } from '../allocation/plain.ts';
import { notifyOutcome } from '../asking/choices.ts';
import type {
  ExecutionFailed,
  ExecutionReleased,
  ExecutionReplied,
  ExecutionSuspended,
  ExecutionYielded,
  MemoryExhausted,
} from '../events.ts';
import { noteProcess, restartLastExecutor } from '../gpus/processes.ts';
import { stopContainer, stopOtherParts } from '../hosts/containers.ts';
import { observeEnd } from '../sharing/reports.ts';
import { isDueElseWake } from '../sharing/review.ts';
import { type Execution, STEP, stoodStillMs } from '../state/execution.ts';
import { markCell } from '../state/marks.ts';
import { gpuUseOf } from '../state/session.ts';
import { fact, type State } from '../state/state.ts';
import { answer, noteReason, retry } from './answer.ts';
import { explainSlowdown } from './explain.ts';
import { endRun, loseRun, returnContainers } from './run.ts';
import { awaitGpusInRun } from './suspension.ts';

const RETRY_AFTER_YIELD_MS = 1_000;

/**
 * Handles the ways in which a cell's run ends: the cell completes, is suspended or fails, or its
 * replica declines to run it.
 */

/**
 * The execution that an outcome event refers to. Null if the event's ticket (the id of one run) is
 * not that of the execution's current run.
 */
function current(state: State, slot: number, ticket: number): Execution | null {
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
    steps[STEP.suspended]! += event.stateReadMs + event.electionMs + event.deviceLoadMs;
  } else {
    steps[STEP.state_read]! += event.stateReadMs;
    steps[STEP.election]! += event.electionMs;
    steps[STEP.device_load]! += event.deviceLoadMs;
  }
  steps[STEP.run]! += event.runMs;
}

/** Handles the end of a cell's code: frees its GPUs, and records which replica ran the cell. */
export function released(state: State, event: ExecutionReleased): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  chargeRun(execution, event);
  if (execution.turn !== undefined) {
    const stoodMs = Math.min(event.runMs, stoodStillMs(execution, state.now));
    execution.steps[STEP.run]! -= stoodMs;
    execution.steps[STEP.suspended]! += stoodMs;
  }
  execution.slowedMs = event.slowedMs ?? 0;
  explainSlowdown(state, execution);
  execution.steps[STEP.device_unload]! += event.deviceUnloadMs;
  execution.steps[STEP.state_commit]! += event.stateCommitMs;
  const host = endRun(state, session, execution);
  countGpuWork(state, execution, event);
  if (event.keeps !== undefined) noteProcess(state, host, execution.container, event.keeps);
  if (state.sharesGpus && execution.need.gpuMillis > 0) observeEnd(state, execution, event);
  if (execution.replica !== session.lastReplica) restartLastExecutor(state, session);
  execution.state = 'replying';
  session.lastReplica = execution.replica;
  session.lastContainer = execution.container;
  session.executed++;
  returnContainers(state, execution);
}

function countGpuWork({ totals }: State, execution: Execution, { cards }: ExecutionReleased) {
  if (execution.awaitedOwnCard) totals.ownCardWaits++;
  if (cards === undefined) return;
  const { process: how, parkings, reserveParkings = 0, restarts } = cards;
  totals.parkings += parkings + reserveParkings;
  totals.restarts += restarts;
  if (how === 'rebuilt') totals.rebuiltCells++;
}

/** Completes a cell whose reply has been sent, which frees the kernel for its next cell. */
export function replied(state: State, event: ExecutionReplied): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  execution.steps[STEP.state_commit]! += event.stateCommitMs;
  execution.steps[STEP.reply]! += event.replyMs;
  notifyOutcome(state, execution);
  answer(state, execution, 'completed');
}

/**
 * Handles a run that ended without a result and must not be retried: answers the cell as aborted.
 */
export function failed(state: State, event: ExecutionFailed): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  if (execution.state === 'replying') {
    // The cell's GPUs are already released and only the reply was lost. Count the run time as lost.
    execution.steps[STEP.lost]! += execution.steps[STEP.run]!;
    execution.steps[STEP.run] = 0;
  } else {
    loseRun(state, execution);
    returnContainers(state, execution);
  }
  execution.reason = 'aborted-executor-lost';
  answer(state, execution, 'aborted');
}

/** Handles a cell that ran out of memory on a shared GPU. */
export function exhausted(state: State, { session: id, repeat }: MemoryExhausted): void {
  const session = state.sessions[id];
  if (session === undefined) return;
  state.totals.oomErrors++;
  state.memory.exhausted?.(gpuUseOf(session));
  const execution = repeat && current(state, repeat.execution, repeat.ticket);
  if (!execution) return;
  const isPlain = state.config.gpuSharing === 'plain';
  loseRun(state, execution);
  if (isPlain) reactToError(state, execution, repeat.neededMb);
  const { sharing } = execution;
  if (sharing !== undefined) sharing.repeat = 'lacked-memory';
  noteReason(execution, 'out-of-memory');
  retry(state, execution, !isPlain);
}

/**
 * Handles a replica that was chosen for a cell but could not get the GPUs. Tries another replica,
 * or starts a new attempt.
 */
export function yielded(state: State, event: ExecutionYielded): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  const { need, devices } = (state.policy.dynamicRequests && event.needs) || {};
  if (need !== undefined && devices !== undefined) {
    awaitGpusInRun(state, execution, need, devices);
    return;
  }
  execution.steps[execution.started ? STEP.suspended : STEP.election]! +=
    state.now - execution.executedAt;
  execution.stepSince = state.now;
  const host = endRun(state, session, execution);
  execution.ticket = 0;
  if (need !== undefined) {
    // Nothing has failed, so the cell keeps its attempt and its place in the kernel's queue.
    returnContainers(state, execution);
    execution.need = need;
    session.lastGpuMillis = need.gpuMillis;
    execution.container = -1;
    execution.state = 'new';
    markCell(state, execution.slot);
    return;
  }
  execution.immediate = false;
  execution.yielded |= 1 << execution.replica;
  // Under policies with a container for each cell, stop the container that could not run this cell,
  // because it would be of no use to the next cell either.
  const container = state.containers.get(execution.container);
  stopOtherParts(state, execution, execution.container);
  if (!state.keepsKernels && container !== undefined) stopContainer(state, container);
  fact(state, 'refuse', host.id, session.id, execution.cell, 0, 'yielded');
  if (state.keepsKernels && chooseExecutor(state, session, execution) !== -1) {
    execution.state = 'new';
    markCell(state, execution.slot);
  } else {
    // The neighbour that was in the way may have gone just before this answer arrived, and then no
    // event would wake the cell. Look only once, because each further refusal costs an attempt.
    if (state.sharesGpus && execution.attempt === 1)
      isDueElseWake(state, host, state.now + RETRY_AFTER_YIELD_MS);
    // No other replica can run the cell, so this attempt has failed.
    retry(state, execution);
  }
}

/** The policy has suspended the cell and taken its GPUs. The remaining work is scheduled again. */
export function suspended(state: State, event: ExecutionSuspended): void {
  const execution = current(state, event.execution, event.ticket);
  if (execution === null) return;
  const session = state.sessions[execution.session]!;
  chargeRun(execution, event);
  execution.steps[STEP.suspended]! += event.suspendMs;
  execution.started = true;
  execution.servedMs += event.runMs;
  execution.step = STEP.suspended;
  execution.stepSince = state.now;
  execution.ticket = 0;
  execution.suspensions++;
  const host = endRun(state, session, execution);
  returnContainers(state, execution);
  noteReason(execution, 'suspended');
  fact(state, 'suspend', host.id, session.id, execution.cell, execution.need.gpuMillis, '');
  execution.state = 'new';
  markCell(state, execution.slot);
}
