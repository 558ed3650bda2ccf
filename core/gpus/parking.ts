import type { Execution } from '../state/execution.ts';
import { devicesIn, processIn, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { State } from '../state/state.ts';
import { displacedBy } from './giving-way.ts';
import { endProcess, noteProcess, setGpus } from './processes.ts';

/** Accounts for the host memory that parked processes fill. */

/** The fraction of host memory for parked processes, unless `parkedMb` or the host sets a size. */
export const PARKED_SHARE = { wholeGpus: 0.25, sharedGpus: 0.75 };

export function parkedBudgetMb({ config, sharesGpus }: State, { spec, parkableMb }: Host): number {
  if (config.parkedMb !== -1) return config.parkedMb;
  return parkableMb ?? spec.memoryMb * PARKED_SHARE[sharesGpus ? 'sharedGpus' : 'wholeGpus'];
}

export function displaced(
  state: State,
  host: Host,
  proc: TrackedProcess,
): TrackedProcess[] | undefined {
  const parked = host.processes.filter((each) => each.state === 'parked' && each !== proc);
  return displacedBy(proc, parked, parkedBudgetMb(state, host), ({ isBusy }) => !isBusy);
}

/**
 * Host memory left for the GPU state of a cell that is to be suspended. The memory of idle
 * processes that can be restarted counts as free, because those processes can be ended.
 */
export function roomToSuspendMb(state: State, host: Host): number {
  let roomMb = parkedBudgetMb(state, host);
  for (const { state: at, isBusy, canRestart, keptMb } of host.processes)
    if (at === 'parked' && (isBusy || !canRestart)) roomMb -= keptMb;
  return roomMb;
}

/**
 * Records that a suspended cell's GPU state has moved to host memory. If that memory is short,
 * records the end of idle processes that also keep their GPU state there.
 */
export function parkSuspended(state: State, host: Host, execution: Execution, usedMb: number) {
  const proc = processIn(host, execution.container);
  if (proc === undefined) return;
  const { devices } = execution.turn!;
  if ((proc.devices & devices) !== devices) setGpus(proc, devicesIn(devices));
  noteProcess(state, host, proc.container, { usedMb, canPark: true, canRestart: false });
  for (const each of displaced(state, host, proc) ?? []) {
    endProcess(each, 'ended');
    state.totals.restarts++;
  }
  proc.state = 'parked';
  state.totals.parkings++;
}
