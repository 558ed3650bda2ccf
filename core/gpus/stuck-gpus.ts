import { markCellDirty } from '../state/dirty-marks.ts';
import {
  deviceBitsOf,
  deviceIdsInBits,
  isOnGpu,
  processInContainer,
  type TrackedProcess,
} from '../state/gpu.ts';
import { countBits, type Host } from '../state/host.ts';
import { holdDevices } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { parkedBudgetMb } from './parking-budget.ts';

/** Accounts for the GPUs that no cell has leased, but that a process cannot leave. */

/**
 * Books as allocated the GPUs that processes cannot give up: those of a process that can be neither
 * parked nor restarted, and those that a process uses beyond its running cell's lease.
 */
export function bookStuckGpus(state: SchedulerState, host: Host): void {
  if (!mayHoldStuckGpus(host)) return;
  holdDevices(state, host, assignHeldGpus(state, host));
  for (const { held, isBusy, session } of host.processes) {
    // Retry this process's waiting cell explicitly. The cell can use the GPUs booked for its
    // process, but the queue looks only at idle GPUs and would skip it.
    const active =
      held === 0 || isBusy ? undefined : state.executions.slots[state.sessions[session]!.active];
    if (active?.state === 'gpu-wait') markCellDirty(state, active.slot);
  }
}

/**
 * Sets `held` in each of the host's processes, and returns the GPUs that the host must hold.
 * `writable` gives the record to change, which on a trial host is a copy.
 */
export function assignHeldGpus(
  state: SchedulerState,
  host: Host,
  writable = (proc: TrackedProcess): TrackedProcess => proc,
): number {
  const usable = host.freeDevices | host.heldDevices;
  let held = 0;
  let misbooked = 0;
  const stuck = stuckProcesses(host.processes, parkedBudgetMb(state, host));
  for (const proc of host.processes) {
    const own = isOnGpu(proc) && (proc.isBusy || stuck.includes(proc)) ? proc.devices & usable : 0;
    if (own !== proc.held) writable(proc).held = own;
    held |= own;
    if (proc.isBusy || !stuck.includes(proc)) continue;
    for (const gpu of deviceIdsInBits(proc.devices & ~usable & ~host.excludedDevices))
      if ((host.sharedMillis[gpu] ?? 0) === 0 && !host.gpus[gpu]?.cells) misbooked++;
  }
  // If the scheduler gave a cell a GPU that an immovable process occupies, the host's agent used
  // another GPU instead. Book one more GPU for each such case, to keep the idle count right.
  return held | deviceBitsOf(deviceIdsInBits(usable & ~held), misbooked);
}

/**
 * The processes that can be neither parked nor restarted. Those that cannot be restarted get the
 * host's memory for parking before others, but may not all fit.
 */
function stuckProcesses(processes: readonly TrackedProcess[], budgetMb: number): TrackedProcess[] {
  let pinnedMb = 0;
  for (const proc of processes)
    if (proc.state === 'parked' && !proc.canRestart) pinnedMb += proc.keptMb;
  const stuck: TrackedProcess[] = [];
  for (const proc of processes) {
    if (proc.state === 'stuck') stuck.push(proc);
    if (proc.state !== 'resident' || proc.canRestart) continue;
    if (proc.canPark && pinnedMb + proc.keptMb <= budgetMb) pinnedMb += proc.keptMb;
    else stuck.push(proc);
  }
  return stuck;
}

export function mayHoldStuckGpus({ processes, freeDevices, heldDevices }: Host): boolean {
  if (heldDevices !== 0) return true;
  for (let at = 0; at < processes.length; at++) {
    const { state, canRestart, isBusy, devices } = processes[at]!;
    if (state === 'stuck' || !canRestart || (isBusy && (devices & freeDevices) !== 0)) return true;
  }
  return false;
}

/** The number of the host's GPUs that other sessions' idle processes occupy and cannot free. */
export function countOthersStuckGpus(host: Host, session: number): number {
  let held = 0;
  for (const proc of host.processes)
    if (proc.session !== session && !proc.isBusy) held |= proc.held;
  return countBits(held);
}

/**
 * The number of GPUs that the session's processes occupy and cannot free, besides those allocated
 * to a running cell. During a cell without GPUs, only a process that is reported stuck counts.
 */
export function countOwnStuckGpus(state: SchedulerState, session: Session): number {
  const hasNoGpus = state.executions.slots[session.active]?.need.gpuMillis === 0;
  let held = 0;
  for (const { host, container } of session.replicas) {
    const proc = host === -1 ? undefined : processInContainer(state.hosts[host]!, container);
    if (proc && (proc.state === 'stuck' || !(proc.isBusy && hasNoGpus)))
      held += countBits(proc.held);
  }
  return held;
}
