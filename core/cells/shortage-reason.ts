import type { DelayReason } from '../delay-reasons.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { idleGpuOffer } from '../hosts/gang-packing.ts';
import type { Execution } from '../state/execution.ts';
import { meetsConstraints } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import { resourceVector } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';

/**
 * Names the resource for which a cell begins to wait. GPUs also get the blame where all resources
 * are idle, but are kept for another cell.
 */
export function delayReasonForShortage(state: SchedulerState, cell: Execution): DelayReason {
  const { cpuMillis, memoryMb, gpuMillis, vramMb } = cell.need;
  const isIdle = (cores: number, ram: number): boolean =>
    hasIdle(state, cell, resourceVector(cores, ram, gpuMillis, vramMb));
  // A cell on a shared GPU books neither cores nor RAM.
  if (sharesGpu(state, cell) || !isIdle(0, 0)) return 'waited-for-gpus';
  if (!isIdle(cpuMillis, 0)) return 'waited-for-cores';
  return isIdle(cpuMillis, memoryMb) ? 'waited-for-gpus' : 'waited-for-ram';
}

function hasIdle(state: SchedulerState, cell: Execution, need: Execution['need']): boolean {
  if (cell.parts !== undefined) {
    const gang = { ...cell, need };
    const gpus = state.up.reduce(
      (sum, id) => sum + idleGpuOffer(state, gang, state.hosts[id]!).gpus,
      0,
    );
    return 1000 * gpus >= need.gpuMillis;
  }
  const accept = (host: Host): boolean => meetsConstraints(state, host, cell);
  const query = { need, accept, claim: 0, maxClaimed: Number.POSITIVE_INFINITY };
  return state.index.bestFit(query, false) !== undefined;
}
