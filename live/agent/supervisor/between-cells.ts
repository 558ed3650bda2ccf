import { type PinKind, pinReason } from '../../protocol/log/reasons-to-keep-process.ts';
import type { LeaseViolation } from '../gpu/kernel-gpu-handle.ts';
import type { GpuReleaseAction } from '../gpu/ledger/release-requests.ts';
import {
  addUserNote,
  hasProcessStartedCuda,
  type SupervisorContext,
  startSupervisorTask,
} from './context.ts';
import type { GpuStateSize, TaskResult } from './events.ts';
import { startGpuMeasurement, whyNotPark } from './gpu-parking.ts';
import { replaceProcess } from './process-lifecycle.ts';
import {
  hasProcessBegunCell,
  runsWithoutGpus,
  type SupervisorState,
  type SupervisorTask,
} from './state.ts';

/**
 * Whether the kernel may be made to free its GPUs. That includes a kernel whose cell still waits
 * for GPUs, because two such kernels could otherwise wait for each other forever.
 */
function isIdle({ cell, lease }: SupervisorState): boolean {
  return lease === undefined && cell?.run === undefined;
}

/** Between cells: saves the GPU state, and frees the GPUs when another kernel needs them. */
export function tickBetweenCells(context: SupervisorContext): void {
  const { state, ledger, facts, limits, now } = context;
  if (!isIdle(state)) state.idleSince = now;
  const kept = ledger.kept();
  // Cancel a pending eviction if the kernel is busy or off its GPUs. If its processes still use a
  // GPU without a lease, the next poll reports that again.
  if (state.process && (!kept || !isIdle(state))) state.process.eviction = undefined;
  if (kept === undefined) return;
  updateGpuLedger(context);
  if (state.task !== undefined) return;
  // A short cell is left to end, because saving is simpler and cheaper between cells.
  const keepsProcess = ledger.wayOut() === 'park' || ledger.wayOut() === 'trim';
  if (runsWithoutGpus(state) && isLongCell(context) && keepsProcess) giveWay(context);
  if (!isIdle(state) || !facts.isLoaded) return;
  // The child process that tied this kernel to its GPUs may have ended.
  const mayBeVacant = !hasProcessStartedCuda(context) && kept.state !== 'parked';
  if (mayBeVacant) ledger.vacate();
  if (mayBeVacant && kept.state === 'stuck' && now - state.idleSince > limits.gpuParkMs)
    addUserNote(
      context,
      'a background process of this kernel has kept its GPU since the last cell, because it ' +
        'cannot be parked. That time counts against your GPU quota.',
    );
  const isDue = now >= Math.max(state.idleSince + limits.saveIdleMs, state.stuckUntil);
  if (facts.cuda.state === 'broken')
    replaceProcess(context, {
      kind: 'damaged',
      why: 'a CUDA error between cells made it unusable',
    });
  else if (wayOut(context) === undefined) {
    if (facts.cuda.unsaved === 'cells' && isDue) startSupervisorTask(context, { to: 'save' });
  } else if (mayBeVacant) startSupervisorTask(context, { to: 'vacate' });
  else giveWay(context);
}

function isLongCell({ state, limits, now }: SupervisorContext): boolean {
  return now - (state.cell?.run?.at ?? now) > limits.devicesMs;
}

/**
 * Tells the host's GPU bookkeeping whether the process can free its GPUs, by moving their state to
 * host memory or by restarting. During a long cell without GPUs it can only be parked. During one
 * that has leased just some of those GPUs, neither is possible.
 */
export function updateGpuLedger(context: SupervisorContext): void {
  const { state, ledger, facts, replica, now } = context;
  if (ledger.kept() === undefined) return;
  const { usedMb, canPark } = facts.cuda;
  const hasNoGpus = isLongCell(context) && state.lease?.gpus.length === 0;
  const isBusy = isLongCell(context) && !hasNoGpus && !ledger.leasesAll();
  // A process cannot be parked while it loads variables.
  const isLoading = ledger.awaitedMb() > 0 && state.cell?.phase.kind === 'preparing';
  const isFree = !isBusy && !isLoading && now >= state.stuckUntil && !ledger.isDriverFailing();
  const canRestart = isFree && !hasNoGpus && !replica.held();
  const has = (kind: PinKind): boolean => pinReason(replica.log(), kind) !== '';
  const background = has('activity') ? 'activity' : has('widget') ? 'widgets' : 'nothing';
  // A thread that works would fail for the cache that it gave, since it cannot wait for a turn.
  const cacheMb = background === 'activity' ? 0 : (facts.cuda.cacheMb ?? 0);
  const keepLevel = replica.keepLevel();
  // Until the reading after a trim, the ledger would take the emptied cache for tensors.
  const sizes = state.task?.to !== 'trim' && { usedMb, cacheMb };
  ledger.describe({ ...sizes, keepLevel, canPark: isFree && canPark, canRestart }, background);
}

/**
 * Handles a kernel that was found using a GPU without a lease. Parks or restarts its processes
 * where possible, and kills them as a last resort.
 */
export function handleUnleasedGpuUse(
  context: SupervisorContext,
  { letsGo, exit }: LeaseViolation,
): void {
  const { state, replica, facts, limits, now } = context;
  if (state.process === undefined) return;
  if (!letsGo || !facts.cuda.canPark) evict(context, exit, letsGo);
  else if (isIdle(state) && facts.isLoaded) state.process.eviction = exit;
  else {
    // If a background job uses the GPU, wait up to `gpuParkMs` for the cell to end, so that the job
    // can be parked instead of killed. The next poll reports the GPU use again.
    const hasJob = pinReason(replica.log(), 'activity') !== '';
    if (!hasJob || now - (state.cell?.acceptedAt ?? state.idleSince) > limits.gpuParkMs)
      evict(context, exit, true);
  }
}

function evict(context: SupervisorContext, why: string, mayBeSilent: boolean): void {
  const { state, replica } = context;
  const isSettled = mayBeSilent && isIdle(state) && replica.isSaved();
  if (isSettled && replaceProcess(context, { kind: 'voluntary' })) return;
  if (!hasProcessBegunCell(state) && replica.held() !== '')
    addUserNote(
      context,
      `the kernel's process was killed, because ${why}. Lost with it: ${replica.held()}.`,
    );
  replaceProcess(context, { kind: 'died', why });
}

function wayOut({ state, ledger }: SupervisorContext): GpuReleaseAction | undefined {
  return state.process?.eviction === undefined ? ledger.wayOut() : 'park';
}

/**
 * A cache is emptied before parking, so that the driver shows the size with which the process will
 * return. Only a cell's end reports the cache, and threads and callbacks may have filled it since.
 */
function mayHaveCache({ facts, replica }: SupervisorContext): boolean {
  const hasBackground = pinReason(replica.log(), 'activity') || pinReason(replica.log(), 'widget');
  return facts.cuda.state === 'on' && Boolean(facts.cuda.cacheMb || hasBackground);
}

function giveWay(context: SupervisorContext): void {
  const way = context.ledger.kept() && wayOut(context);
  // If the kernel is already parked (its GPU state is in host memory), park it again: a background
  // job may have started CUDA since. Skip measuring and saving, which a parked process cannot do.
  if (way === 'park' && context.ledger.kept()?.state === 'parked') park(context);
  else if (way === 'trim' || (way === 'park' && mayHaveCache(context)))
    startSupervisorTask(context, { to: 'trim' });
  else if (way === 'park') startGpuMeasurement(context);
  else if (way === 'restart') startSupervisorTask(context, { to: 'verify' });
}

/**
 * Handles the result of a task between cells. Another kernel's request for the GPUs may have
 * changed while the task ran.
 */
export function handleIdleTaskResult(
  context: SupervisorContext,
  task: SupervisorTask,
  result: TaskResult,
): void {
  const { state, ledger, limits, now } = context;
  if (result.kind === 'failed') state.stuckUntil = now + limits.gpuParkMs;
  updateGpuLedger(context);
  if (task.to === 'finish-save' || (task.to === 'save' && task.before === undefined)) return;
  if (result.kind !== 'failed') goOn(context, task, result);
  if (state.task !== undefined) return;
  // Clear the request to free the GPUs. A kernel that still needs them asks again, and the choice
  // between parking and restarting is then made with current data.
  ledger.dropRequest();
  endEviction(context, result.kind === 'parked' && result.answer.state === 'done');
}

function goOn(context: SupervisorContext, task: SupervisorTask, result: TaskResult): void {
  const way = wayOut(context);
  if (task.to === 'vacate') giveWay(context);
  else if (task.to === 'trim' && way === 'park') startGpuMeasurement(context);
  else if (task.to === 'verify' && way === 'park') giveWay(context);
  else if (task.to === 'verify' && way === 'restart')
    replaceProcess(context, { kind: 'voluntary' });
  else if (task.to === 'measure' && result.kind === 'measured' && way === 'park')
    measured(context, task.countedMb, result.size);
  else if (task.to === 'save' && way === 'park') park(context);
  else if (result.kind === 'parked' && result.answer.state === 'done') context.ledger.parked();
}

function measured(
  context: SupervisorContext,
  countedMb: number,
  size: GpuStateSize | undefined,
): void {
  const { state, ledger, facts, limits, now } = context;
  // Stop if the process uses more GPU memory than was assumed. The host must first check again that
  // this much fits into the host memory allowed for GPU state (`parkedMb`).
  if (!state.process?.eviction && (ledger.kept()?.keptMb ?? 0) > countedMb) return;
  const reason = size === undefined ? '' : whyNotPark(context, size);
  if (reason !== '' && reason !== state.process?.parkingRefusal)
    context.effects.push({ kind: 'warn', message: 'a process was not parked', reason });
  if (state.process) state.process.parkingRefusal = reason || undefined;
  if (reason !== '') return;
  // Beside a cell, the Python helper saves by itself, unless the cell keeps it from answering.
  if (runsWithoutGpus(state) && size === undefined) state.stuckUntil = now + limits.gpuParkMs;
  else if (runsWithoutGpus(state)) park(context);
  // The cell has just ended, and its changes must commit first. The neighbour asks again.
  else if (!isIdle(state)) return;
  else if (size?.isInCallback) park(context, true);
  // Park without saving first if all GPU state is saved, or already copied to host memory for
  // saving.
  else if (facts.cuda.unsaved === 'copied' || facts.cuda.unsaved === 'nothing') park(context);
  else startSupervisorTask(context, { to: 'save', before: 'park' });
}

function park(context: SupervisorContext, isCodeRunning = runsWithoutGpus(context.state)): void {
  const beside = isCodeRunning && { isBesideCell: true };
  startSupervisorTask(context, { to: 'park', usedMb: context.facts.cuda.usedMb, ...beside });
}

function endEviction(context: SupervisorContext, isParked: boolean): void {
  const { process } = context.state;
  const why = process?.eviction;
  if (why === undefined) return;
  process!.eviction = undefined;
  if (!isParked && context.ledger.kept() !== undefined) evict(context, why, true);
}
