import { userPriorityOfCell, weightedUsageOf } from '../fair-share/ranks.ts';
import {
  contextsMbOf,
  isPreemptibleAtOnce,
  objectionByTime,
  type WeakestUsefulVerdict,
  weightedUsageAfterSlice,
} from '../fair-share/time-slices.ts';
import { hostMbForSuspension, mbFreedOnResume } from '../gpus/parking-budget.ts';
import { type Execution, holdsGpus } from '../state/execution.ts';
import { type Host, leasedDeviceBits } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { URGENCY } from '../state/user-fair-share.ts';
import { gpuMillisFreedByVictim, minGpuMillisToFree, takenResumeGpuBits } from './preempt.ts';

interface Holder {
  readonly devices: number;
  readonly gpuMillis: number;
  readonly priority: number;
  /** Infinity for a cell that may give way whatever its user's usage is */
  readonly usage: number;
  /** whether a new cell that outranks it could suspend it now, given enough host memory */
  readonly isDue: boolean;
  /** the host memory that a waiting cell must free, by resuming, before this one can be parked */
  readonly lackingMb: number;
}

/**
 * Rules out the hosts on which a waiting cell may not suspend enough running cells. On a crowded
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
  mayPreempt(cell: Execution, consent: WeakestUsefulVerdict): boolean {
    const { urgency } = cell.turn!;
    if (urgency === URGENCY.interrupted || (urgency === URGENCY.starved && consent === 'later'))
      return true;
    const { hosts, up } = this.#state;
    const usage = urgency <= URGENCY.fresh ? -1 : weightedUsageAfterSlice(this.#state, cell);
    const suffices = (id: number): boolean => this.#suffices(cell, usage, consent, hosts[id]!);
    return cell.state === 'suspended' ? suffices(cell.ranOn) : up.some(suffices);
  }

  forget(host: number): void {
    this.#holders[host] = undefined;
  }

  #suffices(cell: Execution, usage: number, consent: WeakestUsefulVerdict, host: Host): boolean {
    const freedMb = mbFreedOnResume(host, cell);
    const { priority } = cell.turn!;
    let devices = 0;
    let gpuMillis = 0;
    for (const holder of (this.#holders[host.id] ??= this.#holdersOn(host))) {
      if (holder.usage <= usage && holder.priority >= priority) continue;
      if (holder.lackingMb > freedMb || (consent === 'now' && !holder.isDue)) continue;
      devices |= holder.devices;
      gpuMillis += holder.gpuMillis;
    }
    if (gpuMillis === 0 || gpuMillis < minGpuMillisToFree(cell, host)) return false;
    return (takenResumeGpuBits(cell, host) & ~devices) === 0;
  }

  #holdersOn(host: Host): Holder[] {
    const state = this.#state;
    const holders: Holder[] = [];
    const roomMb = hostMbForSuspension(state, host);
    for (const each of state.runs!.on(host.id)) {
      if (!holdsGpus(each)) continue;
      const isLeaving = each.state === 'suspending';
      const givesWay = isLeaving || isPreemptibleAtOnce(each);
      const { isJob, usedMb } = each.turn!;
      holders.push({
        devices: leasedDeviceBits(each),
        gpuMillis: gpuMillisFreedByVictim(each),
        priority: userPriorityOfCell(state, each),
        usage: givesWay || isJob ? Number.POSITIVE_INFINITY : weightedUsageOf(state, each),
        isDue: givesWay || objectionByTime(state, each, URGENCY.fresh) === undefined,
        lackingMb: isLeaving || usedMb < 1 ? 0 : usedMb + contextsMbOf(state, each) - roomMb,
      });
    }
    return holders;
  }
}
