import type { Execution } from '../state/execution.ts';
import { meetsConstraints } from '../state/gpu-type-matching.ts';
import type { Host } from '../state/host.ts';
import { canAllocate } from '../state/resource-ledger.ts';
import { fitsIn } from '../state/resources.ts';
import type { SchedulerState } from '../state/state.ts';
import type { WaitClass } from '../state/wait-queue.ts';

/**
 * Whether no cell of the class, from its cursor on, can start now, although a host has idle GPUs
 * for it. Those GPUs are usually reserved for a larger cell, and every release would then try the
 * whole queue in vain. `only` is the single host that has changed, or null. A wrong `false` only
 * costs time. Undefined means that the answer may change further down the queue.
 */
export function isWaitClassBlocked(
  state: SchedulerState,
  group: WaitClass,
  only: Host | null,
): boolean | undefined {
  const { need, gpuType } = group;
  if (group.isGang || need.gpuMillis === 0) return false;
  for (const cell of state.reservers)
    if (fitsIn(cell.need, need) && fitsIn(need, cell.need)) {
      if (cell.reserved.some((id) => fitsIn(need, state.hosts[id]!.idle))) return false;
    }
  const next = group.entries[group.cursor]!;
  // A nomination binds all remaining cells alike, unless one of them owns it or may overtake it.
  const bindsAll = (nominee: Execution): boolean =>
    state.queue.compare(nominee, next) < 0 ||
    (nominee.nomination!.isDue && nominee.need.gpuMillis !== need.gpuMillis);
  const isUniform = state.nominees.every(bindsAll);
  const accept = (host: Host): boolean =>
    canAllocate(state, host, need, isUniform ? next : undefined);
  if (!state.keepsKernels && only !== null)
    return !(accept(only) && meetsConstraints(state, only, group));
  // These cells need no idle GPU on a host that is up: they share a GPU, run on a draining host,
  // or first move their live kernel to a host of another type.
  if (group.mayShare) return false;
  if (state.draining.length > 0 || (state.site !== undefined && gpuType !== '')) return false;
  const query = { need, accept, claim: 0, maxClaimed: Number.POSITIVE_INFINITY };
  if (state.index.bestFit(query, false) !== undefined) return isUniform ? false : undefined;
  // A cell may use the GPUs that are held for its own process.
  return state.up.every((id) => state.hosts[id]!.heldDevices === 0);
}
