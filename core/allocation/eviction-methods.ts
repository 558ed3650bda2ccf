import { byTerminationOrder } from '../gpus/process-termination-order.ts';
import type { GpuProcess } from '../state/gpu.ts';

/**
 * Decides which idle process gives up its GPUs to a cell, and how. The scheduler and the host's
 * agent both use these functions, so the simulator parks and restarts the same processes as a host.
 */

/** How a process frees its GPUs, or its host memory, for another kernel. */
export type EvictionMethod = 'park' | 'restart';

/** The cost of freeing a GPU, cheapest first. */
export const EVICTION_COST = { none: 0, park: 1, restart: 2, impossible: 3 } as const;

/**
 * Chooses the parked processes (those whose GPU state is in host memory) that must end so that the
 * process `proc` can be parked within `budgetMb`. Returns
 * undefined if not enough memory can be freed.
 * @param parked the other processes that are parked, or about to be
 */
export function parkedProcessesToEnd<K extends GpuProcess>(
  proc: GpuProcess,
  parked: readonly K[],
  budgetMb: number,
  mayEnd: (other: K) => boolean,
): K[] | undefined {
  let excess = proc.keptMb - budgetMb;
  for (const each of parked) excess += each.keptMb;
  const displaced: K[] = [];
  if (excess <= 0) return displaced;
  // A restartable process does not evict one that was used more recently.
  const yields = (each: K): boolean =>
    each.canRestart && (!proc.canRestart || each.turn < proc.turn) && mayEnd(each);
  for (const each of parked.filter(yields).sort(byTerminationOrder)) {
    if (excess <= 0) break;
    displaced.push(each);
    excess -= each.keptMb;
  }
  return excess <= 0 ? displaced : undefined;
}

/**
 * How the process can free its GPUs: by moving its GPU state to host memory ('park'), by
 * restarting, or not at all (undefined). `fits` says whether host memory has room for that state.
 */
export function evictionMethod(proc: GpuProcess, fits: boolean): EvictionMethod | undefined {
  if (proc.canPark && fits) return 'park';
  return proc.canRestart ? 'restart' : undefined;
}

/**
 * For each GPU of a host: the `EVICTION_COST` to free the GPU, and in `turn` the sequence number of
 * the latest lease among the processes that would lose it (higher means more recently used).
 */
export interface GpuEvictionCosts {
  readonly effort: number[];
  readonly turn: number[];
}

/**
 * Computes the cost of freeing each GPU of a host. A GPU to which a parked process will return
 * costs no effort, but counts as recently used, so that a wholly unused GPU is preferred.
 * @param wayOf how a process would free the GPU; 'stays' if it need not
 */
export function computeEvictionCosts<K extends GpuProcess>(
  gpus: number,
  processes: Iterable<K>,
  wayOf: (proc: K, gpu: number) => EvictionMethod | 'stays' | undefined,
): GpuEvictionCosts {
  const effort: number[] = new Array(gpus).fill(EVICTION_COST.none);
  const turn: number[] = new Array(gpus).fill(0);
  for (const proc of processes)
    for (const gpu of proc.cards) {
      const way = proc.state === 'parked' ? 'stays' : wayOf(proc, gpu);
      const own = way === 'stays' ? EVICTION_COST.none : EVICTION_COST[way ?? 'impossible'];
      const wasEmpty = effort[gpu] === EVICTION_COST.none;
      if (own === EVICTION_COST.none && !wasEmpty) continue;
      const isFirstInTheWay = own !== EVICTION_COST.none && wasEmpty;
      turn[gpu] = isFirstInTheWay ? proc.turn : Math.max(turn[gpu]!, proc.turn);
      effort[gpu] = Math.max(effort[gpu]!, own);
    }
  return { effort, turn };
}
