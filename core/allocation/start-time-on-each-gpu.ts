import {
  availableGpuMb,
  cudaContextMbOf,
  occupiedMb,
  occupiesGpu,
  withMarginMb,
} from '../gpus/memory-booking.ts';
import { isLongCellWithoutGpuMemory } from '../gpus/process-tracking.ts';
import { contendedSaveMs, moveMs } from '../gpus/save-and-move-estimates.ts';
import type { CellPlan, GpuMemoryShortage, PlannerWaitCause } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
import {
  hasCudaStarted,
  isShareable,
  type MemoryClaim,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import { type Host, isGpuOpenForSharing } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  candidateGpuSizeMb,
  cellsOnGpu,
  countSuspendedOnGpu,
  expectedRemainingMs,
  isGpuOpenToCell,
  memoryClaimAt,
  type PlacementCandidate,
} from './candidates.ts';
import { type HandoverPlan, type HandoverStep, planHandover } from './handover.ts';
import { hostViewForHandover } from './handover-host-view.ts';
import {
  awaitsStuckNeighbours,
  crowdsStuckNeighbours,
  MAX_GROWTH_WAIT_MS,
} from './stuck-neighbours.ts';
import { sweepJobMayStartAt } from './sweep-job-admission.ts';
import {
  evictionAllowedAt,
  inLineSince,
  newcomerAdmissionTime,
  waitingSince,
} from './thrashing-prevention.ts';

/** Finds the GPUs on which a cell can start beside others, and when. */

/**
 * After waiting this long, a cell may also move to a more crowded GPU, because it may never get a
 * turn on its current GPU.
 */
const MAX_HOME_WAIT_MS = 300_000;

/** The planner's answer for one cell on one GPU: when the cell could start there, and how. */
export interface GpuStartOffer {
  readonly candidate: PlacementCandidate;
  /**
   * The time until which the cell should wait, because starting on this GPU may soon cost less.
   * Infinity if the GPU has no room.
   */
  readonly readyAt: number;
  /** why the cell cannot start before `readyAt` */
  readonly cause: PlannerWaitCause;
  /** undefined for a GPU that the cell may not use yet, where no evictions are planned */
  readonly plan?: CellPlan;
  readonly steps?: readonly HandoverStep<TrackedProcess>[];
}

/** The time to save the candidate's process, and to load it on another GPU. */
export function gpuMoveCostMs(
  state: SchedulerState,
  { host, proc }: Pick<PlacementCandidate, 'host' | 'proc'>,
): number {
  return moveMs(state, proc) + contendedSaveMs(state, host, proc, state.now);
}

/**
 * When a cell stops waiting for its process's GPU, and restarts on another: once its state is
 * saved, and waiting has cost, or is likely to cost, as much as the move.
 */
export function earliestMoveAt(
  state: SchedulerState,
  cell: Execution,
  candidates: readonly PlacementCandidate[],
): number {
  const home = candidates.find(({ isMove, proc }) => !isMove && hasCudaStarted(proc));
  if (home === undefined) return state.now;
  const since = waitingSince(state, cell);
  const costMs = moveMs(state, home.proc);
  const savedAt = since + contendedSaveMs(state, home.host, home.proc, since);
  if (gpuBusyForMs(state, home) > costMs) return Math.round(savedAt);
  // A running cell is expected to last as long again, so its age alone can justify the move.
  const startedAt = Math.min(...cellsThatKeepBusy(state, home).map((each) => each.executedAt));
  const outlastsAt = Math.floor(startedAt + costMs) + 1;
  return Math.round(Math.min(savedAt + costMs, Math.max(savedAt, outlastsAt)));
}

export function gpuBusyForMs(state: SchedulerState, candidate: PlacementCandidate): number {
  const cells = cellsThatKeepBusy(state, candidate);
  return Math.max(0, ...cells.map((each) => expectedRemainingMs(state, each)));
}

function cellsThatKeepBusy(state: SchedulerState, { host, gpu }: PlacementCandidate): Execution[] {
  return cellsOnGpu(state, host, gpu).filter((each) => !isLongCellWithoutGpuMemory(state, each));
}

/** Computes when the cell could start on the candidate GPU, and with which plan. */
export function offerForCandidate(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): GpuStartOffer {
  const refuse = (cause: PlannerWaitCause, readyAt = Infinity): GpuStartOffer => ({
    candidate,
    readyAt,
    cause,
  });
  const { host, proc, gpu } = candidate;
  if (!isGpuOpenToCell(state, cell, candidate)) return refuse(whyClosed(candidate));
  const admittedAt = newcomerAdmissionTime(state, cell, candidate);
  if (admittedAt !== undefined && admittedAt > state.now) return refuse('crowded', admittedAt);
  const crowds = crowdsStuckNeighbours(state, cell, candidate);
  const triesAt = inLineSince(state, cell, host) + MAX_GROWTH_WAIT_MS;
  if (crowds && triesAt > state.now) return refuse('stuck-growing', triesAt);
  const claim = memoryClaimAt(state, cell, candidate);
  if (isFullOfCells(host, gpu, claim)) return refuse('running-cells');
  const handover = planHandover(hostViewForHandover(state, host), proc, [gpu], claim);
  if (handover.blockers.length > 0) return refuse(whyBlocked(state, candidate, handover.blockers));
  if (awaitsStuckNeighbours(state, cell, candidate)) return refuse('stuck');
  if (handover.isShort && cell.state !== 'suspended' && hasQueuedCell(state, candidate))
    return refuse('waiting-cell');
  const { steps } = handover;
  const evictsAt = evictionAllowedAt(state, cell, candidate, handover);
  const joinsAt = sweepJobMayStartAt(state, cell, host, gpu);
  if (joinsAt === Infinity) return refuse('sweep-full');
  const pushesOut =
    !hasCudaStarted(proc) && steps.some(({ kind, of }) => kind === 'end' && of !== proc);
  const promise = outlasting(state, candidate, claim, handover);
  const plan = sharedGpuPlan(candidate, promise, admittedAt !== undefined || crowds || pushesOut);
  const cause = joinsAt > evictsAt ? 'sweep-unmeasured' : 'just-used';
  return { candidate, readyAt: Math.max(evictsAt, joinsAt), cause, plan, steps };
}

function whyClosed({ host, gpu }: PlacementCandidate): PlannerWaitCause {
  if (isGpuOpenForSharing(host, gpu)) return 'reserved';
  return (host.excludedDevices & (1 << gpu)) !== 0 ? 'out-of-use' : 'taken-whole';
}

function whyBlocked(
  { executions, sessions }: SchedulerState,
  { host, gpu }: PlacementCandidate,
  blockers: readonly TrackedProcess[],
): PlannerWaitCause {
  if (blockers.some(({ claim }) => claim !== undefined))
    return isShareable(host.gpus[gpu]) ? 'running-cells' : 'unshareable';
  const busy = blockers.filter(({ isBusy }) => isBusy);
  if (busy.length === 0) return 'stuck';
  const waits = ({ session }: TrackedProcess): boolean =>
    executions.slots[sessions[session]!.active]?.state === 'suspended';
  return busy.some(waits) ? 'waiting-cell' : 'busy';
}

/** How much memory the waiting cell needs on this GPU, and how much is available. */
export function memoryShortageAt(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): GpuMemoryShortage {
  const { host, gpu, proc } = candidate;
  const claim = memoryClaimAt(state, cell, candidate);
  return {
    host: host.id,
    gpu,
    needMb: claim.needMb,
    roomMb: Math.max(0, availableGpuMb(host, gpu, proc)),
    totalMb: candidateGpuSizeMb(candidate),
    origin: originOf(state, cell, candidate, claim),
  };
}

function originOf(
  { sessions }: SchedulerState,
  { state, sharing, session }: Execution,
  candidate: PlacementCandidate,
  claim: MemoryClaim,
): GpuMemoryShortage['origin'] {
  const { proc } = candidate;
  if (state === 'suspended') return undefined;
  const { neededMb = 0, failedMb } = sessions[session]!.gpuUse ?? {};
  const isRemembered = failedMb !== undefined && neededMb === withMarginMb(failedMb);
  if (isRemembered && !hasCudaStarted(proc)) return 'failed-size';
  if (sharing?.repeat !== undefined) return 'repeat';
  if (isMemoryNeedUnknown(candidate, claim)) return 'context';
  if (!hasCudaStarted(proc)) return sharing?.sweep === undefined ? undefined : 'sweep';
  return neededMb > proc.keptMb ? 'earlier-size' : undefined;
}

/** Whether a cell waits for more memory on the GPU, and so will free what it holds when it ends. */
function hasQueuedCell(state: SchedulerState, { host, gpu }: PlacementCandidate): boolean {
  return cellsOnGpu(state, host, gpu).some(({ turn, container }) => {
    const proc = turn?.awaitedMb ? processInContainer(host, container) : undefined;
    return proc !== undefined && occupiesGpu(proc, gpu);
  });
}

export function sharedGpuPlan(
  candidate: PlacementCandidate,
  claim: MemoryClaim,
  isOverflow = false,
): CellPlan {
  const { host, replica, gpu, isMove } = candidate;
  return { kind: 'plan', host: host.id, replica, devices: 1 << gpu, isMove, claim, isOverflow };
}

/**
 * Extends a cell's memory claim by the time that evicted processes need to save. If the claim
 * expired meanwhile, other cells would take the memory, and a second process would be evicted.
 */
function outlasting(
  state: SchedulerState,
  { host }: PlacementCandidate,
  claim: MemoryClaim,
  { steps }: HandoverPlan<TrackedProcess>,
): MemoryClaim {
  const ended = steps.filter(({ kind }) => kind === 'end');
  if (claim.forMs === undefined || ended.length === 0) return claim;
  const savingMs = Math.max(...ended.map(({ of }) => contendedSaveMs(state, host, of, state.now)));
  return { needMb: claim.needMb, spareMb: claim.spareMb, forMs: claim.forMs + savingMs };
}

/** Whether nothing is known of a cell's memory, except that it needs a CUDA context. */
export function isMemoryNeedUnknown(
  { host, gpu }: PlacementCandidate,
  claim: MemoryClaim | undefined,
): boolean {
  return claim !== undefined && claim.needMb <= cudaContextMbOf(host.gpus[gpu]!);
}

/**
 * Whether a move would take the notebook to a GPU on which cells already take turns, and which has
 * at least as many cells as the notebook's current GPU. Free memory on such a GPU does not last,
 * because its suspended cells cannot resume anywhere else.
 */
export function isBusierThanCurrentGpu(
  state: SchedulerState,
  cell: Execution,
  { host, gpu, isMove }: PlacementCandidate,
  homes: readonly PlacementCandidate[],
): boolean {
  if (!isMove || countSuspendedOnGpu(state, host, gpu) === 0) return false;
  if (state.now - waitingSince(state, cell) >= MAX_HOME_WAIT_MS) return false;
  const there = cellsOnGpu(state, host, gpu).length;
  return homes.some((home) => {
    const here = cellsOnGpu(state, home.host, home.gpu).length;
    return hasCudaStarted(home.proc) && here > 0 && here <= there;
  });
}

/** The candidates without those to which the cell would not move yet, or is not admitted yet. */
export function eligibleCandidates(
  state: SchedulerState,
  cell: Execution,
  candidates: readonly PlacementCandidate[],
): PlacementCandidate[] {
  const homes = candidates.filter(({ isMove }) => !isMove);
  const mayMove =
    homes.length === candidates.length || earliestMoveAt(state, cell, homes) <= state.now;
  return (mayMove ? candidates : homes).filter(
    (each) =>
      isAdmittedToGpu(state, cell, each) && !isBusierThanCurrentGpu(state, cell, each, homes),
  );
}

function isAdmittedToGpu(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): boolean {
  return (newcomerAdmissionTime(state, cell, candidate) ?? 0) <= state.now;
}

/** Whether running cells alone leave too little, so that planning a handover would be wasted. */
export function isFullOfCells(
  { gpus, processes }: Host,
  gpu: number,
  { needMb }: MemoryClaim,
): boolean {
  let bookedMb = 0;
  for (const each of processes)
    if (each.claim !== undefined && occupiesGpu(each, gpu)) bookedMb += occupiedMb(each);
  return (
    bookedMb > 0 && needMb > 0 && bookedMb + needMb > gpus[gpu]!.memoryMb - gpus[gpu]!.outsideMb
  );
}
