import { roomMb } from '../gpus/booking.ts';
import { endProcess } from '../gpus/processes.ts';
import { minBy } from '../min-by.ts';
import type { Execution } from '../state/execution.ts';
import { processIn } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, isOpenTo, sizeMb } from './candidates.ts';
import { type Offer, reachable, sharedPlan } from './offers.ts';

/**
 * The GPU that a person picks where nothing schedules: the process's own, or for a new process the
 * emptiest. Only after an out-of-memory error does the person wait until a GPU shows enough room.
 */
export function plainOffers(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer[] {
  const { peakMb, roomyRuns } = gpuUseOf(state.sessions[cell.session]!);
  const needMb = roomyRuns > 0 ? peakMb : 0;
  const freeMb = ({ host, gpu, proc }: Candidate): number => roomMb(host, gpu, proc);
  const isUsable = (each: Candidate): boolean =>
    isOpenTo(state, cell, each) && freeMb(each) >= Math.min(needMb, sizeMb(each));
  const homes = candidates.filter((each) => !each.isMove && isUsable(each));
  const usable =
    homes.length > 0 ? homes : candidates.filter((each) => each.isMove && isUsable(each));
  const candidate = minBy(usable, (each) => [-freeMb(each), each.host.gpus[each.gpu]!.cells]);
  if (candidate === undefined) {
    const useful = reachable(state, cell, candidates);
    return candidates.map((each) => ({
      candidate: each,
      readyAt: Infinity,
      cause: useful.includes(each) ? 'stuck' : 'before-move',
    }));
  }
  const plan = sharedPlan(candidate, { needMb, spareMb: 0 });
  return [{ candidate, readyAt: state.now, cause: 'in-line', plan }];
}

/**
 * After an out-of-memory error, a person knows how much the cell needs. If the GPU still lacks
 * that, the person restarts the kernel, so that nobody waits while holding memory.
 */
export function reactToError(state: State, cell: Execution, neededMb: number): void {
  const use = gpuUseOf(state.sessions[cell.session]!);
  use.peakMb = neededMb;
  use.roomyRuns = 1;
  const host = state.hosts[cell.ranOn]!;
  const proc = processIn(host, cell.container);
  if (proc?.cards.some((gpu) => roomMb(host, gpu, proc) < neededMb)) endProcess(proc, 'ended');
}
