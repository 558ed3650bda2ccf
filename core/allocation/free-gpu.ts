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
 * Detects cells that take turns on one GPU while another GPU is free. A cell that has started
 * cannot move, so its user must interrupt the cell and run it again; see `CellSubmitted.leavesGpu`.
 */

/**
 * Whether the cell could move to the candidate GPU: the GPU is not the notebook's current GPU, no
 * cell is using it, and it has enough memory.
 */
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
 * Whether the user should run the cell again on a free GPU. True if several cells take turns on the
 * cell's GPU, and this cell has run for the shortest time among the cells that could move.
 * `canMove` says whether a session's variables survive a restart of its process.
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
  // Ignore cells that wait for user input or for quota, or that do not use the GPU: they gain
  // nothing when another cell leaves.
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
