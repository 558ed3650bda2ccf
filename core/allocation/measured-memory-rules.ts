import {
  CUDA_CONTEXT_MB,
  cudaContextMbOf,
  memoryBookingOf,
  occupiesGpu,
  withMarginMb,
} from '../gpus/memory-booking.ts';
import { loadEstimateMs } from '../gpus/save-and-move-estimates.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, type MemoryClaim, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { neededMbOf } from '../state/idle-gpu-state.ts';
import type { MemoryBookingRules } from '../state/memory-booking-rules.ts';
import { gpuUseOf, type ObservedGpuUse } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { freeableMb } from './stuck-neighbours.ts';
import { largestSweepJobMb, MAX_SWEEP_MEASURING_MS } from './sweep-job-admission.ts';

/** Decides how much memory a cell gets on a shared GPU, from what hosts have measured. */

/** The time that a cell has to take the memory which it was promised. */
const PROMISE_MS = 60_000;

export const MEASURED_MEMORY_RULES: MemoryBookingRules<SchedulerState> = {
  claimOf,
  sizeMb: ({ neededMb = 0 }) => neededMb,
  wantsLargest: (_state, _use, cell) => cell?.sharing?.repeat === 'lacked-memory',
  rebook,
  knows: ({ neededMb, load }, proc, kept) =>
    neededMb === neededMbOf(kept) && proc?.cacheMb === kept.cacheMb && (kept.load ?? load) === load,
  observed(state, proc, kept) {
    const session = state.sessions[proc.session]!;
    gpuUseOf(session).neededMb = neededMbOf(kept);
    if (kept.load !== undefined) gpuUseOf(session).load = kept.load;
    if (proc.claim !== undefined) rebook(state, state.executions.slots[session.active]!, proc);
  },
  ended(use, proc, keeps) {
    if (!hasCudaStarted(proc)) use.neededMb = newProcessMb(use);
    else if (keeps !== undefined) use.neededMb = Math.max(keeps.owedMb ?? 0, neededMbOf(proc!));
  },
  started(use, proc) {
    if (hasCudaStarted(proc)) use.failedMb = undefined;
  },
  reset(use) {
    use.neededMb = newProcessMb(use);
  },
};

/** Without the failed size, a restarted notebook would grow beside stuck ones, and fail again. */
function newProcessMb({ failedMb = 0 }: ObservedGpuUse): number {
  return withMarginMb(failedMb);
}

function claimOf(
  state: SchedulerState,
  cell: Execution,
  host: Host,
  gpu: number,
  proc: TrackedProcess,
): MemoryClaim {
  const { memoryMb, outsideMb } = host.gpus[gpu]!;
  const usableMb = Math.max(0, memoryMb - outsideMb);
  const use = gpuUseOf(state.sessions[cell.session]!);
  const repeat = cell.state === 'suspended' ? undefined : cell.sharing?.repeat;
  const knownMb = Math.min(usableMb, Math.max(comingMb(cell, use, gpu, proc), awaitedMb(cell)));
  const forMs = PROMISE_MS + Math.round(loadEstimateMs(state, knownMb));
  // The turn must last until the cell is past the point at which it failed.
  if (repeat !== undefined) {
    // Stuck neighbours may stay if they leave more than the size at which the cell has failed.
    const freeMb = freeableMb(state, { host, gpu, proc });
    const needMb = freeMb >= withMarginMb(use.failedMb ?? Infinity) ? freeMb : usableMb;
    return { needMb, spareMb: 0, forMs: forMs + 2 * use.lastRunMs };
  }
  const wantedMb = hasCudaStarted(proc) ? 0 : CUDA_CONTEXT_MB;
  const spareFor = (needMb: number): number => Math.max(0, Math.floor(wantedMb - needMb));
  const promise = (needMb: number, ms = forMs): MemoryClaim => ({
    needMb,
    spareMb: spareFor(needMb),
    forMs: ms,
  });
  const { gpuMillis } = cell.need;
  const askedMb = gpuMillis < 1000 ? Math.floor((usableMb * gpuMillis) / 1000) : 0;
  if (askedMb > knownMb) return { needMb: askedMb, spareMb: spareFor(askedMb) };
  if (hasCudaStarted(proc) || knownMb > 0) return promise(knownMb);
  const siblingMb = Math.min(usableMb, largestSweepJobMb(state, cell));
  if (siblingMb > 0) return promise(siblingMb, MAX_SWEEP_MEASURING_MS);
  // Unless a newcomer books its context, a cell that was suspended for it returns at once.
  return promise(cudaContextMbOf(host.gpus[gpu]!));
}

/** The size that the process is known to reach on this GPU; 0 if it already holds that much. */
function comingMb(
  cell: Execution,
  { neededMb = 0 }: ObservedGpuUse,
  gpu: number,
  proc: TrackedProcess,
): number {
  if (occupiesGpu(proc, gpu)) return neededMb > proc.keptMb ? neededMb : 0;
  if (proc.state !== 'parked') return neededMb;
  // A suspended cell returns only to what it booked before, or it would be suspended for nothing.
  return Math.max(neededMb, cell.state === 'suspended' ? withMarginMb(proc.keptMb) : proc.keptMb);
}

/** The size that the cell's failed allocation waits for. An interrupted cell only needs to stop. */
function awaitedMb({ turn }: Execution): number {
  const isStopping = turn?.interrupt === 'waits' || turn?.interrupt === 'waits-again';
  return isStopping ? 0 : withMarginMb(turn?.awaitedMb ?? 0);
}

function rebook(state: SchedulerState, cell: Execution, proc: TrackedProcess): number {
  const claim = cell.claim!;
  const booking = memoryBookingOf(claim, state.now - proc.claimedAt!, proc.keptMb);
  if (booking.needMb < proc.claim!.needMb) markHostDirty(state, cell.ranOn, proc.devices);
  proc.claim = booking;
  const expires = claim.forMs !== undefined && booking.needMb > withMarginMb(proc.keptMb);
  return expires ? proc.claimedAt! + claim.forMs : -1;
}
