import { userPriorityOfCell, weightedUsageOf } from '../fair-share/ranks.ts';
import { isPreemptibleAtOnce, weightedUsageAfterSlice } from '../fair-share/time-slices.ts';
import { type Execution, holdsGpus } from '../state/execution.ts';
import { type Host, leasedDeviceBits } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { URGENCY } from '../state/user-fair-share.ts';
import { gpuMillisFreedByVictim, minGpuMillisToFree, takenResumeGpuBits } from './preempt.ts';

interface Holder {
  readonly devices: number;
  readonly gpuMillis: number;
  readonly priority: number;
  /** Infinity for a cell that may give way whatever its user's standing is */
  readonly standing: number;
}

/**
 * Rules out the hosts on which a waiting cell does not outrank enough running cells. On a crowded
 * cluster that is nearly every host, and `preemptionVerdictFor` would take most of the time to say
 * so. An instance is valid until the state changes, apart from the hosts that it is told to
 * `forget`.
 */
export class PreemptionHostFilter {
  readonly #state: SchedulerState;
  readonly #holders: (readonly Holder[] | undefined)[] = [];

  constructor(state: SchedulerState) {
    this.#state = state;
  }

  /** False only if `findPreemption` finds no whole GPUs for the cell on any host. */
  mayPreempt(cell: Execution): boolean {
    if (cell.turn!.urgency <= URGENCY.fresh) return true;
    const { hosts, up } = this.#state;
    const standing = weightedUsageAfterSlice(this.#state, cell);
    if (cell.state === 'suspended') return this.#suffices(cell, standing, hosts[cell.ranOn]!);
    for (const id of up) if (this.#suffices(cell, standing, hosts[id]!)) return true;
    return false;
  }

  forget(host: number): void {
    this.#holders[host] = undefined;
  }

  #suffices(cell: Execution, standing: number, host: Host): boolean {
    const { priority } = cell.turn!;
    let devices = 0;
    let gpuMillis = 0;
    for (const holder of (this.#holders[host.id] ??= this.#holdersOn(host))) {
      if (holder.standing <= standing && holder.priority >= priority) continue;
      devices |= holder.devices;
      gpuMillis += holder.gpuMillis;
    }
    if (gpuMillis === 0 || gpuMillis < minGpuMillisToFree(cell, host)) return false;
    return (takenResumeGpuBits(cell, host) & ~devices) === 0;
  }

  #holdersOn(host: Host): Holder[] {
    const state = this.#state;
    const holders: Holder[] = [];
    for (const each of state.runs!.on(host.id)) {
      if (!holdsGpus(each)) continue;
      const isUnranked =
        each.state === 'suspending' || isPreemptibleAtOnce(each) || each.turn!.isJob;
      holders.push({
        devices: leasedDeviceBits(each),
        gpuMillis: gpuMillisFreedByVictim(each),
        priority: userPriorityOfCell(state, each),
        standing: isUnranked ? Number.POSITIVE_INFINITY : weightedUsageOf(state, each),
      });
    }
    return holders;
  }
}
