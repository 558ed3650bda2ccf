import { parkedBudgetMb } from '../gpus/parking.ts';
import { orderOf } from '../gpus/views.ts';
import type { TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { State } from '../state/state.ts';
import { displacedBy } from './evict.ts';
import type { GpuHost } from './handover.ts';

/** The host as `planHandover` needs it. */
export function gpuHostOf(
  state: State,
  host: Host,
  processes: readonly TrackedProcess[] = host.processes,
): GpuHost<TrackedProcess> {
  const { gpus } = host;
  const { parkedMoves } = state.config;
  const { demandOf } = state.memory;
  return {
    gpus,
    processes,
    parkedBudgetMb: parkedBudgetMb(state, host),
    parkedMoves,
    demandOf,
    order: orderOf(state),
  };
}

/** The parked processes that must end to make room for `proc` in host memory; see `displacedBy`. */
export function displaced(
  state: State,
  host: Host,
  proc: TrackedProcess,
): TrackedProcess[] | undefined {
  const parked = host.processes.filter((each) => each.state === 'parked' && each !== proc);
  return displacedBy(proc, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}
