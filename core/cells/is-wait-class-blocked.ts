import { meetsConstraints } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import { canAllocate } from '../state/resource-ledger.ts';
import { fitsIn } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import type { WaitClass } from '../state/wait-queue.ts';

/**
 * Whether no cell of the class can start now, although a host has idle GPUs for it. Those GPUs are
 * usually reserved for a larger cell, and every release would then try the whole queue in vain.
 * `only` is the single host that has changed, or null. A wrong `false` only costs time.
 */
export function isWaitClassBlocked(
  state: SchedulerState,
  group: WaitClass,
  only: Host | null,
): boolean {
  const { need, gpuType } = group;
  if (group.isGang || need.gpuMillis === 0) return false;
  for (const cell of state.reservers)
    if (fitsIn(cell.need, need) && fitsIn(need, cell.need)) {
      if (cell.reserved.some((id) => fitsIn(need, state.hosts[id]!.idle))) return false;
    }
  const accept = (host: Host): boolean => canAllocate(state, host, need, undefined);
  if (!state.keepsKernels && only !== null)
    return !(accept(only) && meetsConstraints(state, only, group));
  // These cells need no idle GPU on a host that is up: they share a GPU, run on a draining host,
  // or first move their live kernel to a host of another type.
  if (group.mayShare) return false;
  if (state.draining.length > 0 || (state.site !== undefined && gpuType !== '')) return false;
  const query = { need, accept, claim: 0, maxClaimed: Number.POSITIVE_INFINITY };
  if (state.index.bestFit(query, false) !== undefined) return false;
  // A cell may use the GPUs that are held for its own process.
  return state.up.every((id) => state.hosts[id]!.heldDevices === 0);
}
