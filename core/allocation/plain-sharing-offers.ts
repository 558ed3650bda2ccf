import { availableGpuMb } from '../gpus/memory-booking.ts';
import { recordProcessEnded } from '../gpus/process-tracking.ts';
import { minBy } from '../min-by.ts';
import type { Execution } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { candidateGpuSizeMb, isGpuOpenToCell, type PlacementCandidate } from './candidates.ts';
import { eligibleCandidates, type GpuStartOffer, sharedGpuPlan } from './start-time-on-each-gpu.ts';

/**
 * The GPU that a person picks where nothing schedules: the process's own, or for a new process the
 * emptiest. Only after an out-of-memory error does the person wait until a GPU shows enough room.
 */
export function plainSharingOffers(
  state: SchedulerState,
  cell: Execution,
  candidates: readonly PlacementCandidate[],
): GpuStartOffer[] {
  const { peakMb, roomyRuns } = gpuUseOf(state.sessions[cell.session]!);
  const needMb = roomyRuns > 0 ? peakMb : 0;
  const freeMb = ({ host, gpu, proc }: PlacementCandidate): number =>
    availableGpuMb(host, gpu, proc);
  const isUsable = (each: PlacementCandidate): boolean =>
    isGpuOpenToCell(state, cell, each) &&
    freeMb(each) >= Math.min(needMb, candidateGpuSizeMb(each));
  const homes = candidates.filter((each) => !each.isMove && isUsable(each));
  const usable =
    homes.length > 0 ? homes : candidates.filter((each) => each.isMove && isUsable(each));
  const candidate = minBy(usable, (each) => [-freeMb(each), each.host.gpus[each.gpu]!.cells]);
  if (candidate === undefined) {
    const useful = eligibleCandidates(state, cell, candidates);
    return candidates.map((each) => ({
      candidate: each,
      readyAt: Infinity,
      cause: useful.includes(each) ? 'stuck' : 'before-move',
    }));
  }
  const plan = sharedGpuPlan(candidate, { needMb, spareMb: 0 });
  return [{ candidate, readyAt: state.now, cause: 'in-line', plan }];
}

/**
 * After an out-of-memory error, a person knows how much the cell needs. If the GPU still lacks
 * that, the person restarts the kernel, so that nobody waits while holding memory.
 */
export function simulateUserOomReaction(
  state: SchedulerState,
  cell: Execution,
  neededMb: number,
): void {
  const use = gpuUseOf(state.sessions[cell.session]!);
  use.peakMb = neededMb;
  use.roomyRuns = 1;
  const host = state.hosts[cell.ranOn]!;
  const proc = processInContainer(host, cell.container);
  if (proc?.cards.some((gpu) => availableGpuMb(host, gpu, proc) < neededMb))
    recordProcessEnded(proc, 'ended');
}
