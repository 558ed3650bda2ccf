import { takeGpus } from '../allocation/commit-plan.ts';
import { recordProcessRunEnd } from '../gpus/save-and-move-estimates.ts';
import { removeContainerFromHost, stopContainer } from '../hosts/containers.ts';
import { recordContainerHoldTime, returnToPool } from '../hosts/prewarm-pool.ts';
import type { Container } from '../state/container.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import {
  CELL_STEP_INDEX,
  type Execution,
  enterStep,
  hostAllocationsOf,
  stoodStillMs,
  totalSuspendedMs,
} from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { type Host, leasedDeviceBits } from '../state/host.ts';
import { countCellGpusAsUnbound, releaseExecution } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { newFairShareState } from '../state/user-fair-share.ts';
import { executionSpeed, updateExecutionSpeeds } from './execution-speed.ts';
import { removeFromGpuQueue } from './queue-for-gpus.ts';
import { answerExecution, recordDelayReason, retryExecution } from './reply-or-retry.ts';
import { beginTimeSlice, endTimeSlice } from './suspension.ts';

/**
 * Starts and ends runs. A run is one stretch of a cell on its GPUs, begun by an `execute` effect.
 */

/**
 * Records the start of a run, and emits the `execute` effect that runs the cell. The cell must
 * already have its GPUs and a started container.
 */
export function beginRun(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  replica: number,
  container: Container,
): void {
  const { policy, now, executions } = state;
  const host = state.hosts[execution.host]!;
  enterStep(execution, CELL_STEP_INDEX.queue, now);
  execution.state = 'running';
  execution.ticket = executions.nextTicket++;
  execution.executedAt = now;
  execution.isOverLimit = false;
  execution.ranOn = host.id;
  state.runs?.add(execution);
  execution.replica = replica;
  execution.container = container.id;
  execution.reused = session.lastContainer === container.id;
  if (execution.reused) recordDelayReason(execution, 'executor-reused');
  for (const part of hostAllocationsOf(execution)) {
    state.hosts[part.host]!.running++;
    state.hosts[part.host]!.executions++;
  }
  execution.rate = executionSpeed(state, execution);
  state.totals.running++;
  state.totals.runningGpuMillis += execution.need.gpuMillis;
  if (policy.replicated) state.totals.standbyReplicas--;
  beginTimeSlice(state, execution);
  pushExecute(state, session, execution, container);
  session.deviceLoaded = true;
  session.lastActiveAt = now;
  if (policy.rate !== undefined) updateExecutionSpeeds(state, hostsOf(execution), execution);
}

function hostsOf(execution: Execution): number[] {
  return hostAllocationsOf(execution).map(({ host }) => host);
}

function pushExecute(
  state: SchedulerState,
  session: Session,
  execution: Execution,
  container: Container,
): void {
  const { policy } = state;
  const lease = state.reserves
    ? session.replicas[execution.replica]!
    : hostAllocationsOf(execution)[0]!;
  // The container still holds the kernel's variables if it ran the session's previous cell and has
  // served no other session since.
  const isWarm = container.lastSession === session.id && session.lastContainer === container.id;
  const loadsOnce = policy.deviceLoad === 'once';
  state.effects.push({
    kind: 'execute',
    execution: execution.slot,
    ticket: execution.ticket,
    session: session.id,
    cell: execution.cell,
    attempt: execution.attempt + execution.suspensions,
    replica: execution.replica,
    container: container.id,
    host: execution.host,
    gpuMillis: execution.need.gpuMillis,
    devices: leasedDeviceBits(lease),
    voters: policy.replicated ? session.replicas.length : 0,
    readState:
      execution.servedMs > 0 ||
      policy.stateRead === 'always' ||
      (policy.stateRead === 'unless-warm' && !isWarm),
    loadDevice: !loadsOnce || !session.deviceLoaded,
    unloadDevice: !loadsOnce,
    writeState: policy.stateWrite,
    servedMs: execution.servedMs,
    rate: execution.rate,
    cards: state.keepsGpus ? takeGpus(state, state.hosts[execution.host]!, execution) : undefined,
  });
}

/**
 * Ends a cell's run: frees its resources, unless the session reserves them, and updates the counts
 * of running cells. Returns the host on which the cell ran.
 */
export function endRun(state: SchedulerState, session: Session, execution: Execution): Host {
  const host = state.hosts[execution.ranOn]!;
  state.runs?.remove(execution);
  const proc = processInContainer(host, execution.container);
  if (proc !== undefined) recordProcessRunEnd(state, proc, execution);
  if (state.policy.replicated) state.totals.standbyReplicas++;
  session.lastActiveAt = state.now;
  if (execution.turn !== undefined) leaveFairShare(state, execution);
  if (execution.state === 'suspended') return host;
  const rated = state.policy.rate === undefined ? undefined : hostsOf(execution);
  for (const part of hostAllocationsOf(execution)) state.hosts[part.host]!.running--;
  state.totals.running--;
  state.totals.runningGpuMillis -= execution.need.gpuMillis;
  if (state.reserves) {
    countCellGpusAsUnbound(state, execution, host.id);
    execution.host = -1;
  } else {
    releaseExecution(state, execution);
  }
  if (rated !== undefined) updateExecutionSpeeds(state, rated, execution);
  return host;
}

/** Ends the cell's fair-share accounting and resets it, so that a rerun starts afresh. */
function leaveFairShare(state: SchedulerState, execution: Execution): void {
  if (execution.state === 'suspended') {
    removeFromGpuQueue(state, execution);
    markHostDirty(state, execution.ranOn);
  } else endTimeSlice(state, execution);
  execution.turn = newFairShareState(execution.turn!.isBackground, execution.turn!.isJob);
}

/** After a run, stops the execution's containers or returns them to the pool. Replicas stay. */
export function releaseRunContainers(state: SchedulerState, execution: Execution): void {
  for (const { container: id } of hostAllocationsOf(execution)) {
    const container = state.containers.get(id);
    if (container !== undefined) returnContainer(state, container, execution);
  }
}

function returnContainer(state: SchedulerState, container: Container, execution: Execution): void {
  const host = state.hosts[container.host]!;
  container.lastSession = execution.session;
  recordContainerHoldTime(state, state.now - execution.executedAt);
  if (state.keepsKernels) return;
  if (state.policy.container === 'execution' || host.state !== 'up') {
    stopContainer(state, container);
    return;
  }
  removeContainerFromHost(state, container);
  returnToPool(state, host, container);
}

/** Ends a run that has no result: releases its GPUs and counts all its time as lost. */
export function discardRun(state: SchedulerState, execution: Execution): void {
  const session = state.sessions[execution.session]!;
  execution.ticket = 0;
  const { steps } = execution;
  const lostMs = state.now - execution.executedAt + steps[CELL_STEP_INDEX.run]!;
  steps[CELL_STEP_INDEX.lost]! += lostMs;
  steps[CELL_STEP_INDEX.run] = 0;
  execution.stepSince = state.now;
  execution.started = false;
  execution.servedMs = 0;
  state.totals.lostGpuMs +=
    (lostMs - totalSuspendedMs(execution, state.now)) * execution.need.gpuMillis;
  endRun(state, session, execution);
  execution.yielded = 0;
}

/**
 * Ends the run of a cell that will not run again. Unlike `discardRun`, it keeps the time for which
 * the cell stood still as a suspension.
 */
export function cutOffRun(state: SchedulerState, execution: Execution): void {
  const stoodMs = stoodStillMs(execution, state.now);
  discardRun(state, execution);
  execution.steps[CELL_STEP_INDEX.lost]! -= stoodMs;
  execution.steps[CELL_STEP_INDEX.suspended]! += stoodMs;
}

/**
 * Aborts a run whose process or GPU was lost. With the option `retryAborted` the cell runs again
 * from its start; otherwise the cell is answered with an error.
 */
export function abortAndRetryRun(state: SchedulerState, execution: Execution): void {
  state.effects.push({ kind: 'abort', execution: execution.slot, ticket: execution.ticket });
  if (state.config.retryAborted) {
    discardRun(state, execution);
    recordDelayReason(execution, 'restarted');
    retryExecution(state, execution);
  } else {
    cutOffRun(state, execution);
    execution.reason = 'aborted-executor-lost';
    answerExecution(state, execution, 'aborted');
  }
}
