import { sharesGpu } from '../gpus/choice.ts';
import { idleRoom } from '../hosts/spread.ts';
import type { Reason } from '../reasons.ts';
import type { Execution } from '../state/execution.ts';
import { isOfGpuType } from '../state/gpu-types.ts';
import type { Host } from '../state/host.ts';
import { vector } from '../state/resources.ts';
import type { State } from '../state/state.ts';

/**
 * Names the resource for which a cell begins to wait. GPUs also get the blame where all resources
 * are idle, but are kept for another cell.
 */
export function shortageOf(state: State, cell: Execution): Reason {
  const { cpuMillis, memoryMb, gpuMillis, vramMb } = cell.need;
  const isIdle = (cores: number, ram: number): boolean =>
    hasIdle(state, cell, vector(cores, ram, gpuMillis, vramMb));
  // A cell on a shared GPU books neither cores nor RAM.
  if (sharesGpu(state, cell) || !isIdle(0, 0)) return 'waited-for-gpus';
  if (!isIdle(cpuMillis, 0)) return 'waited-for-cores';
  return isIdle(cpuMillis, memoryMb) ? 'waited-for-gpus' : 'waited-for-ram';
}

function hasIdle(state: State, cell: Execution, need: Execution['need']): boolean {
  if (cell.parts !== undefined) {
    const gang = { ...cell, need };
    const gpus = state.up.reduce(
      (sum, id) => sum + idleRoom(state, gang, state.hosts[id]!).gpus,
      0,
    );
    return 1000 * gpus >= need.gpuMillis;
  }
  const accept = (host: Host): boolean => isOfGpuType(state, host, cell);
  const query = { need, accept, claim: 0, maxClaimed: Number.POSITIVE_INFINITY };
  return state.index.bestFit(query, false) !== undefined;
}
