import { isStuckOnDrainingHost } from '../gpus/gpu-affinity.ts';
import { UNALLOCATABLE_GPU_MB, withMarginMb } from '../gpus/memory-booking.ts';
import { isLongCellWithoutGpuMemory, newTrackedProcess } from '../gpus/process-tracking.ts';
import { LONG_CELL_MS } from '../policies/shared.ts';
import type { CellPlan } from '../state/cell-plan-types.ts';
import type { Execution } from '../state/execution.ts';
import {
  deviceIdsInBits,
  hasCudaStarted,
  type MemoryClaim,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import { ALL_GPU_BITS, allowedGpuBits } from '../state/gpu-type-matching.ts';
import { type Host, isGpuOpenForSharing, leasedDeviceBits } from '../state/host.ts';
import { gpuBitsReservedForOthers } from '../state/preemption-nominations.ts';
import { gpuUseOf, isReplicaAvailable, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { freeableMb } from './stuck-neighbours.ts';

/** Lists the GPUs that a notebook could use, and what runs on them. */

/** A place where a waiting cell could run, if it had room. */
export interface PlacementCandidate {
  /** -1 if a replica must migrate to the host first */
  readonly replica: number;
  readonly host: Host;
  /** the GPU to share; -1 for a cell that gets whole GPUs */
  readonly gpu: number;
  /** the replica's process; a blank record if it has never used a GPU */
  readonly proc: TrackedProcess;
  /** true if the notebook has GPU state elsewhere, which must be saved and loaded to run here */
  readonly isMove: boolean;
}

/** The GPUs on which the waiting cell could run, if they had room. */
export function gpuCandidatesForCell(
  state: SchedulerState,
  execution: Execution,
): PlacementCandidate[] {
  const session = state.sessions[execution.session]!;
  if (execution.state === 'suspended') {
    const { replica, ranOn, container, turn } = execution;
    const host = state.hosts[ranOn]!;
    const proc = processInContainer(host, container) ?? newTrackedProcess(container, session.id);
    return deviceIdsInBits(turn!.pause!.devices).map((gpu) => ({
      replica,
      host,
      gpu,
      proc,
      isMove: false,
    }));
  }
  return reachableGpuCandidates(state, session, execution).filter(
    ({ replica, host }) =>
      (execution.yielded & (1 << replica)) === 0 &&
      (host.state === 'up' || isStuckOnDrainingHost(state, execution, session.replicas[replica]!)),
  );
}

/** The GPUs that the notebook can reach without losing a value, and that are large enough. */
export function reachableGpuCandidates(
  state: SchedulerState,
  session: Session,
  cell?: Execution,
  ignoresTies = false,
): PlacementCandidate[] {
  const lastHost = state.hosts[session.replicas[session.lastReplica]?.host ?? -1];
  const last = lastHost && processInContainer(lastHost, session.lastContainer);
  const isTied =
    !ignoresTies && lastHost !== undefined && (session.pinned || last?.canRestart === false);
  // Unsaved state pins a kernel too, but saving it for a move is better than failing again.
  const mustLeave = cell?.sharing?.repeat === 'lacked-memory' || cell?.sharing?.leavesGpu === true;
  const mayRestart = !isTied || (mustLeave && last?.canRestart === true);
  const candidates: PlacementCandidate[] = [];
  for (const [replica, { host: id, container }] of session.replicas.entries()) {
    if (!isReplicaAvailable(session, replica)) continue;
    const host = state.hosts[id]!;
    if (host.isSuspect || (isTied && host !== lastHost)) continue;
    const proc = processInContainer(host, container) ?? newTrackedProcess(container, session.id);
    const isPortable = proc.state === 'parked' && state.config.parkedMoves;
    const allowed = cell === undefined ? ALL_GPU_BITS : allowedGpuBits(state, host, cell);
    for (let gpu = 0; gpu < host.gpus.length; gpu++) {
      if (((host.excludedDevices | ~allowed) & (1 << gpu)) !== 0) continue;
      const isMove = hasCudaStarted(proc)
        ? !isPortable && proc.devices !== 1 << gpu
        : hasCudaStarted(last);
      if (!isMove || mayRestart) candidates.push({ replica, host, gpu, proc, isMove });
    }
  }
  const rules = state.memory;
  const use = gpuUseOf(session);
  const largestMb = candidates.reduce((max, each) => Math.max(max, usableMb(each)), 0);
  // The driver never allocates the last of a GPU's free memory, so loading a notebook's variables
  // onto a GPU needs a margin. A process that already uses the GPU has shown that it fits.
  const neededMb = ({ proc, isMove }: PlacementCandidate): number =>
    rules.sizeMb(use) + (hasCudaStarted(proc) && !isMove ? 0 : UNALLOCATABLE_GPU_MB);
  const large = candidates.filter((each) => usableMb(each) >= Math.min(neededMb(each), largestMb));
  if (!rules.wantsLargest(state, use, cell)) return large;
  const mostMb = Math.max(...large.map((each) => freeableMb(state, each)));
  // A cell that ran out of memory is repeated on a GPU where the most memory can be freed. GPUs
  // within 5 % of the best count too, because drivers and displays take a little of some GPUs.
  // Suspensions fill the RAM for parking, which can make the GPU that they have freed look worse.
  const freed = cell?.nomination?.isDue ? cell.nomination.plan : undefined;
  return large.filter(
    (each) =>
      withMarginMb(freeableMb(state, each)) >= mostMb ||
      (freed !== undefined && candidateMatchesPlan(freed, each)),
  );
}

/** The memory that the cell gets if it starts there. */
export function memoryClaimAt(
  state: SchedulerState,
  cell: Execution,
  { host, gpu, proc }: PlacementCandidate,
): MemoryClaim {
  return state.memory.claimOf(state, cell, host, gpu, proc);
}

export function candidateGpuSizeMb({ host, gpu }: PlacementCandidate): number {
  return host.gpus[gpu]!.memoryMb;
}

function usableMb(candidate: PlacementCandidate): number {
  return candidateGpuSizeMb(candidate) - candidate.host.gpus[candidate.gpu]!.outsideMb;
}

/** Whether the cell may join the GPU: no cell has all of it, and none has reserved it. */
export function isGpuOpenToCell(
  state: SchedulerState,
  cell: Execution,
  { host, gpu, proc }: PlacementCandidate,
): boolean {
  if (
    !isGpuOpenForSharing(host, gpu) ||
    (gpuBitsReservedForOthers(state, host, cell) & (1 << gpu)) !== 0
  )
    return false;
  // A process may use a GPU that it already holds on a host that a starving cell has reserved,
  // because that cell may need the process to finish.
  return host.reservedFor === -1 || host.reservedFor === cell.id || (proc.held & (1 << gpu)) !== 0;
}

/** The cells that run on the GPU, or are suspended and will return to it. */
export function cellsOnGpu(state: SchedulerState, host: Host, gpu: number): Execution[] {
  return state.runs!.on(host.id).filter((each) => isCellOnGpu(each, gpu));
}

function isCellOnGpu(cell: Execution, gpu: number): boolean {
  const devices = cell.state === 'suspended' ? cell.turn!.pause!.devices : leasedDeviceBits(cell);
  return (devices & (1 << gpu)) !== 0;
}

/** A cell's expected remaining time: its time so far, or its notebook's usual time if longer. */
export function expectedRemainingMs({ now, sessions }: SchedulerState, cell: Execution): number {
  return Math.max(now - cell.executedAt, sessions[cell.session]!.gpuUse?.usualRunMs ?? 0);
}

export function countLongCellsOnGpu(state: SchedulerState, host: Host, gpu: number): number {
  const isLong = (cell: Execution): boolean =>
    expectedRemainingMs(state, cell) >= LONG_CELL_MS && !isLongCellWithoutGpuMemory(state, cell);
  return cellsOnGpu(state, host, gpu).filter(isLong).length;
}

/** The number of suspended cells that can only resume on this GPU. */
export function countSuspendedOnGpu(state: SchedulerState, host: Host, gpu: number): number {
  let count = 0;
  for (const each of state.runs!.on(host.id))
    if (each.state === 'suspended' && isCellOnGpu(each, gpu)) count++;
  return count;
}

export function candidateMatchesPlan(
  plan: CellPlan,
  { host, replica, gpu, proc, isMove }: PlacementCandidate,
): boolean {
  if (host.id !== plan.host || replica !== plan.replica) return false;
  if (plan.claim) return 1 << gpu === plan.devices;
  // The plan may be to restart the notebook's process on other GPUs. If that process has ended
  // since, for example to free host memory, no restart is needed and the plan still holds.
  return gpu === -1 && (isMove === plan.isMove || !hasCudaStarted(proc));
}

/** A cell waits for a replica's process to restart, which is faster than starting another one. */
export function mayMigrate({ policy }: SchedulerState, { replicas }: Session): boolean {
  return policy.migrates === true && replicas.every(({ state }) => state !== 'recovering');
}
