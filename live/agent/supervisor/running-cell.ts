import type { ResumeAnswer, SuspendAnswer } from '../../protocol/wire/messages.ts';
import { updateGpuLedger } from './between-cells.ts';
import { proposeCellEnd } from './cell-start-and-outcome.ts';
import { GPU_RETRY_MS, type SupervisorContext, startSupervisorTask } from './context.ts';
import type { GpuStateSize, TaskResult } from './events.ts';
import {
  bindGpusToProcess,
  markCellWaitingForGpus,
  reclaimLease,
  suspendLease,
} from './gpu-lease.ts';
import { handleParkOrRestoreResult, startGpuMeasurement, whyNotPark } from './gpu-parking.ts';
import { reconcileProcess } from './process-lifecycle.ts';
import {
  runsWithoutGpus,
  type SupervisedCell,
  type SupervisorTask,
  type SuspendedPhase,
} from './state.ts';

/**
 * This file suspends and resumes running cells. Suspending moves the GPU state to host memory,
 * pauses the kernel's processes and releases the GPUs; resuming reverses that. Requests are handled
 * one at a time, and repeating a request changes nothing.
 */

const BUSY: SuspendAnswer = { refused: 'busy' };
/** How often a parked process that runs a cell without GPUs is asked whether it waits for CUDA. */
const WATCH_MS = 500;

/** Pauses a cell on an isolated host, and resumes a suspended cell if the gateway stays silent. */
export function tickRunningCell(context: SupervisorContext, cell: SupervisedCell): void {
  const { replica, limits, now } = context;
  if (cell.requests.length > 0) return;
  watch(context, cell);
  if (cell.phase.kind !== 'suspended' && context.ledger.awaitedMb() > 0) tickWaiting(context, cell);
  if (cell.phase.kind === 'running' || cell.phase.kind === 'preparing')
    cell.fence.check(now, replica.silentMs());
  // Do not resume on a host cut off from the other replicas: the cell would be paused again.
  else if (cell.phase.kind === 'suspended' && isAlone(context))
    if (replica.isStopping() || replica.silentMs() < limits.resumeAloneMs)
      cell.requests.push({ to: 'resume-alone' });
}

/** A cell that waits for memory is parked for a neighbour, and tries by itself without a gateway. */
function tickWaiting(context: SupervisorContext, cell: SupervisedCell): void {
  const { ledger } = context;
  if (ledger.wayOut() === 'park' && cell.phase.kind === 'running')
    cell.requests.push({ to: 'suspend', maxMb: Infinity, isForNeighbour: true });
  else if (isAlone(context)) ledger.endWait(undefined);
}

function watch(context: SupervisorContext, cell: SupervisedCell): void {
  const { state, ledger, now } = context;
  if (!runsWithoutGpus(state) || state.task !== undefined) return;
  if (ledger.kept()?.state === 'parked' && now >= (cell.watchedAt ?? cell.run!.at) + WATCH_MS)
    startSupervisorTask(context, { to: 'watch', cell });
}

/** A cell that is blocked in CUDA counts as suspended, and the scheduler resumes it with GPUs. */
function watched(context: SupervisorContext, cell: SupervisedCell, isBlocked: boolean): void {
  const { state, ledger, facts, now } = context;
  const kept = ledger.kept();
  cell.watchedAt = now;
  if (!isBlocked || !runsWithoutGpus(state) || kept?.state !== 'parked') return;
  markCellWaitingForGpus(context, cell, kept.cards);
  const given = { devices: kept.cards, usedMb: facts.cuda.usedMb };
  cell.phase = { kind: 'suspended', answer: given, retryAt: 0 };
}

/** Whether the host must do without the gateway's decisions about whose turn it is. */
function isAlone({ replica, limits }: SupervisorContext): boolean {
  return replica.isStopping() || replica.gatewaySilentMs() > limits.resumeAloneMs;
}

/**
 * Handles a running cell's suspend and resume requests, and proposes its result once it has one.
 */
export function reconcileRunningCell(context: SupervisorContext, cell: SupervisedCell): void {
  const { state, now, effects } = context;
  while (state.task === undefined && cell.requests.length > 0) {
    const first = cell.requests[0];
    handleRequest(context, cell);
    if (cell.requests[0] === first) break;
  }
  if (cell.phase.kind === 'suspended' || cell.requests.length > 0) {
    cell.suspendedAt ??= now;
    return;
  }
  cell.suspendedMs += now - (cell.suspendedAt ?? now);
  cell.suspendedAt = undefined;
  if (cell.result !== undefined) {
    bindGpusToProcess(context);
    updateGpuLedger(context);
    proposeCellEnd(context, cell);
  } else if (cell.isInterrupted) effects.push({ kind: 'interrupt' });
  cell.isInterrupted = false;
}

function handleRequest(context: SupervisorContext, cell: SupervisedCell): void {
  const { phase, requests } = cell;
  const request = requests[0]!;
  if (request.to !== 'suspend') {
    if (phase.kind === 'suspended') reclaim(context, cell, phase);
    else {
      context.ledger.endWait(request.claim);
      answer(context, cell, { isResumed: true });
    }
  } else if (phase.kind === 'suspended') answer(context, cell, phase.answer);
  else if (cell.result !== undefined || cell.fence.paused) answer(context, cell, BUSY);
  else if (context.ledger.isDriverFailing() || context.ledger.isTryingParking())
    answer(context, cell, BUSY);
  else if (context.hasDevices) startGpuMeasurement(context, cell);
  else suspend(context, cell, undefined);
}

function answer(
  context: SupervisorContext,
  cell: SupervisedCell,
  given: SuspendAnswer | ResumeAnswer,
): void {
  const { state, ledger, limits, now, effects } = context;
  const request = cell.requests.shift()!;
  effects.push({ kind: 'answer', request, answer: given });
  if (request.to !== 'suspend' || !request.isForNeighbour) return;
  // The neighbour must not wait for a process that cannot be parked.
  if ('refused' in given) state.stuckUntil = now + limits.gpuParkMs;
  ledger.dropRequest();
  updateGpuLedger(context);
}

/** Handles the result of a task that is part of suspending or resuming a running cell. */
export function handleRunningTaskResult(
  context: SupervisorContext,
  task: SupervisorTask,
  result: TaskResult,
): void {
  const { state, ledger, now } = context;
  const cell = task.cell!;
  const { phase, requests } = cell;
  if (task.to === 'watch') watched(context, cell, result.kind === 'watched' && result.isBlocked);
  else if (phase.kind === 'suspended') {
    if (result.kind === 'opened' && result.fits) {
      resume(context, cell);
      return;
    }
    suspendLease(context, cell, phase.answer.usedMb);
    phase.retryAt = now + GPU_RETRY_MS;
  } else if (result.kind === 'measured') measured(context, cell, result.size);
  else if (task.to === 'park' && result.kind === 'parked') {
    if (result.answer.state !== 'done') refuseToPark(context, cell, result.answer.reason);
    // If the cell finished just before its process was parked, undo the parking instead of
    // suspending.
    else if (cell.result)
      startSupervisorTask(context, { to: 'restore', cell, gpus: state.lease!.gpus });
    else suspend(context, cell, result.answer.isEmpty ? undefined : task.usedMb);
  } else if (task.to === 'restore' && result.kind === 'failed')
    handleParkOrRestoreResult(context, 'restored', { state: 'failed', reason: result.message });
  else if (requests[0]!.to === 'suspend') answer(context, cell, BUSY);
  else answer(context, cell, { isResumed: true, cards: ledger.work() });
}

function measured(
  context: SupervisorContext,
  cell: SupervisedCell,
  size: GpuStateSize | undefined,
): void {
  if (size === undefined || cell.result !== undefined) {
    answer(context, cell, BUSY);
    return;
  }
  const [request, { usedMb }] = [cell.requests[0]!, size];
  const reason = whyNotPark(context, size, cell);
  // A shell at its prompt has nothing to park, and is only paused where the driver could not.
  const holdsNothing = context.ledger.isShared() && context.ledger.kept() === undefined;
  if (reason !== '' && size.reason === undefined && holdsNothing) suspend(context, cell, undefined);
  else if (reason !== '') refuseToPark(context, cell, reason);
  else if (request.to === 'suspend' && usedMb > request.maxMb)
    answer(context, cell, { refused: 'large', usedMb });
  else startSupervisorTask(context, { to: 'park', cell, usedMb });
}

function refuseToPark(context: SupervisorContext, cell: SupervisedCell, reason: string): void {
  context.effects.push({ kind: 'warn', message: 'a cell cannot be suspended', reason });
  answer(context, cell, { refused: 'unparkable', reason });
}

function suspend(
  context: SupervisorContext,
  cell: SupervisedCell,
  usedMb: number | undefined,
): void {
  const given = { devices: suspendLease(context, cell, usedMb), usedMb };
  cell.phase = { kind: 'suspended', answer: given, retryAt: 0 };
  reconcileProcess(context);
  answer(context, cell, given);
}

/**
 * Tries to lease a suspended cell's previous GPUs again, so that it can resume. Gives up if another
 * suspension has been requested meanwhile.
 */
function reclaim(context: SupervisorContext, cell: SupervisedCell, phase: SuspendedPhase): void {
  const { hasDevices, now } = context;
  const isObsolete = cell.requests[0]!.to === 'resume-alone' && !isAlone(context);
  if (isObsolete || cell.requests.some(({ to }) => to === 'suspend')) {
    stopReclaiming(context, cell, phase, { isResumed: false });
    return;
  }
  if (updateRoomWait(context, cell, phase) === 'over') {
    stopReclaiming(context, cell, phase, { isResumed: false, lacksRoom: true });
    return;
  }
  const gpus = now < phase.retryAt ? undefined : reclaimLease(context, cell);
  if (gpus === undefined) return;
  if (hasDevices) startSupervisorTask(context, { to: 'open', cell, gpus });
  else resume(context, cell);
}

function stopReclaiming(
  context: SupervisorContext,
  cell: SupervisedCell,
  phase: SuspendedPhase,
  why: ResumeAnswer,
): void {
  context.ledger.withdraw();
  phase.roomWait = undefined;
  answer(context, cell, why);
}

/**
 * Limits the wait for room on a shared GPU as for a cell that starts: the wait is short, unless
 * neighbours are giving way. After that, the scheduler must plan again.
 */
function updateRoomWait(
  context: SupervisorContext,
  cell: SupervisedCell,
  phase: SuspendedPhase,
): 'goes-on' | 'over' {
  const { ledger, limits, now } = context;
  const request = cell.requests[0]!;
  if (request.to !== 'resume' || request.claim === undefined) return 'goes-on';
  phase.roomWait ??= { since: now, giveUpAt: now + limits.devicesMs };
  const wait = phase.roomWait;
  if (ledger.awaitsOthers())
    wait.giveUpAt = Math.min(now + limits.devicesMs, wait.since + limits.gpuGiveWayMs);
  return now < wait.giveUpAt ? 'goes-on' : 'over';
}

function resume(context: SupervisorContext, cell: SupervisedCell): void {
  const { state, ledger, hasDevices } = context;
  cell.phase = { kind: 'running' };
  // Unpause the process first, because the driver cannot restore a stopped process's GPU state.
  reconcileProcess(context);
  if (hasDevices) startSupervisorTask(context, { to: 'restore', cell, gpus: state.lease!.gpus });
  else answer(context, cell, { isResumed: true, cards: ledger.work() });
}
