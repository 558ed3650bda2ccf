import { occupiedMb } from '../gpus/booking.ts';
import { isOffGpu } from '../gpus/processes.ts';
import { minBy } from '../min-by.ts';
import { type Execution, isLeasedLate, isUnderWay, servedMs } from '../state/execution.ts';
import { devicesIn, isShareable, processIn } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { State } from '../state/state.ts';
import { type Candidate, candidatesOf, cellsOn, isOpenTo } from './candidates.ts';
import { planHandover } from './handover.ts';
import { gpuHostOf } from './host-view.ts';

/**
 * Finds a way out for cells that take turns on one GPU while another is free. A cell that has begun
 * cannot move, so its user must interrupt it and run it again; see `CellSubmitted.leavesGpu`.
 */

/** Whether the candidate is another GPU than the notebook's, runs no cell, and has room for it. */
export function isFreeFor(state: State, cell: Execution, candidate: Candidate): boolean {
  const { host, gpu, proc, isMove } = candidate;
  if (!isMove || host.state !== 'up' || !isShareable(host.gpus[gpu])) return false;
  if (!isOpenTo(state, cell, candidate)) return false;
  if (cellsOn(state, host, gpu).some((each) => !isOffGpu(state, each))) return false;
  const own = isUnderWay(cell) ? processIn(state.hosts[cell.ranOn]!, cell.container) : undefined;
  const needMb = Math.max(
    state.memory.sizeMb(gpuUseOf(state.sessions[cell.session]!)),
    own === undefined ? 0 : occupiedMb(own),
    cell.turn?.awaitedMb ?? 0,
  );
  return !planHandover(gpuHostOf(state, host), proc, [gpu], { needMb, spareMb: 0 }).isShort;
}

/**
 * Whether the cell should start again on a free GPU: cells take turns on its own, and of those that
 * could move, it has run least. `canMove` says whether a session's variables survive a new process.
 */
export function shouldStartAgain(
  state: State,
  cell: Execution,
  canMove: (session: number) => boolean,
): boolean {
  if (cell.sharing === undefined || !isUnderWay(cell) || !state.takesTurns) return false;
  const { state: at, turn, sharedDevice, ranOn } = cell;
  const [gpu = -1, another] = at === 'suspended' ? devicesIn(turn!.pause!.devices) : [sharedDevice];
  if (gpu === -1 || another !== undefined) return false;
  // Cells that wait for something else than each other gain nothing when one of them leaves.
  const rivals = cellsOn(state, state.hosts[ranOn]!, gpu).filter(
    (each) => each.turn!.prompt !== 'open' && !each.isOverQuota && !isOffGpu(state, each),
  );
  const isPaused = (each: Execution): boolean => each.state === 'suspended' && !isLeasedLate(each);
  if (rivals.length < 2 || !rivals.some(isPaused)) return false;
  const hasFreeGpu = (each: Execution): boolean =>
    candidatesOf(state, state.sessions[each.session]!, each, true).some((candidate) =>
      isFreeFor(state, each, candidate),
    );
  const movable = rivals.filter(
    (each) => each.sharing !== undefined && canMove(each.session) && hasFreeGpu(each),
  );
  return minBy(movable, (each) => [servedMs(state, each), -each.id]) === cell;
}
