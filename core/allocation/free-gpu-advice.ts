import { occupiedMb } from '../gpus/memory-booking.ts';
import { isLongCellWithoutGpuMemory } from '../gpus/process-tracking.ts';
import { minBy } from '../min-by.ts';
import {
  activeRunMs,
  type Execution,
  gotGpusMidRun,
  hasRunInProgress,
} from '../state/execution.ts';
import { deviceIdsInBits, isShareable, processInContainer } from '../state/gpu.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  cellsOnGpu,
  isGpuOpenToCell,
  type PlacementCandidate,
  reachableGpuCandidates,
} from './candidates.ts';
import { planHandover } from './handover.ts';
import { hostViewForHandover } from './handover-host-view.ts';

/**
 * Detects cells that take turns on one GPU while another GPU is free. A cell that has started
 * cannot move, so its user must interrupt the cell and run it again; see `CellSubmitted.leavesGpu`.
 */

/**
 * Whether the cell could move to the candidate GPU: the GPU is not the notebook's current GPU, no
 * cell is using it, and it has enough memory.
 */
export function isGpuFreeForMove(
  state: SchedulerState,
  cell: Execution,
  candidate: PlacementCandidate,
): boolean {
  const { host, gpu, proc, isMove } = candidate;
  if (!isMove || host.state !== 'up' || !isShareable(host.gpus[gpu])) return false;
  if (!isGpuOpenToCell(state, cell, candidate)) return false;
  if (cellsOnGpu(state, host, gpu).some((each) => !isLongCellWithoutGpuMemory(state, each)))
    return false;
  const own = hasRunInProgress(cell)
    ? processInContainer(state.hosts[cell.ranOn]!, cell.container)
    : undefined;
  const needMb = Math.max(
    state.memory.sizeMb(gpuUseOf(state.sessions[cell.session]!)),
    own === undefined ? 0 : occupiedMb(own),
    cell.turn?.awaitedMb ?? 0,
  );
  return !planHandover(hostViewForHandover(state, host), proc, [gpu], { needMb, spareMb: 0 })
    .isShort;
}

/**
 * Whether the user should run the cell again on a free GPU. True if several cells take turns on the
 * cell's GPU, and this cell has run for the shortest time among the cells that could move.
 * `canMove` says whether a session's variables survive a restart of its process.
 */
export function shouldRerunOnFreeGpu(
  state: SchedulerState,
  cell: Execution,
  canMove: (session: number) => boolean,
): boolean {
  if (cell.sharing === undefined || !hasRunInProgress(cell) || !state.takesTurns) return false;
  const { state: at, turn, sharedDevice, ranOn } = cell;
  const [gpu = -1, another] =
    at === 'suspended' ? deviceIdsInBits(turn!.pause!.devices) : [sharedDevice];
  if (gpu === -1 || another !== undefined) return false;
  // Ignore cells that wait for user input or for quota, or that do not use the GPU: they gain
  // nothing when another cell leaves.
  const rivals = cellsOnGpu(state, state.hosts[ranOn]!, gpu).filter(
    (each) =>
      each.turn!.prompt !== 'open' && !each.isOverQuota && !isLongCellWithoutGpuMemory(state, each),
  );
  const isPaused = (each: Execution): boolean => each.state === 'suspended' && !gotGpusMidRun(each);
  if (rivals.length < 2 || !rivals.some(isPaused)) return false;
  const hasFreeGpu = (each: Execution): boolean =>
    reachableGpuCandidates(state, state.sessions[each.session]!, each, true).some((candidate) =>
      isGpuFreeForMove(state, each, candidate),
    );
  const movable = rivals.filter(
    (each) => each.sharing !== undefined && canMove(each.session) && hasFreeGpu(each),
  );
  return minBy(movable, (each) => [activeRunMs(state, each), -each.id]) === cell;
}
