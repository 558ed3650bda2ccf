import type { Execution } from '../state/execution.ts';
import { processInContainer } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';

/** Accounts for the host memory that parked processes fill. */

/** The fraction of host memory for parked processes, unless `parkedMb` or the host sets a size. */
export const PARKED_MEMORY_FRACTION = { wholeGpus: 0.25, sharedGpus: 0.75 };

export function parkedBudgetMb(
  { config, sharesGpus }: SchedulerState,
  { spec, parkableMb }: Host,
): number {
  if (config.parkedMb !== -1) return config.parkedMb;
  return (
    parkableMb ?? spec.memoryMb * PARKED_MEMORY_FRACTION[sharesGpus ? 'sharedGpus' : 'wholeGpus']
  );
}

/**
 * Host memory left for the GPU state of a cell that is to be suspended. The memory of idle
 * processes that can be restarted counts as free, because those processes can be ended.
 */
export function hostMbForSuspension(state: SchedulerState, host: Host): number {
  let roomMb = parkedBudgetMb(state, host);
  for (const { state: at, isBusy, canRestart, keptMb } of host.processes)
    if (at === 'parked' && (isBusy || !canRestart)) roomMb -= keptMb;
  return roomMb;
}

/** The host memory that a waiting cell frees when it resumes. */
export function mbFreedOnResume(host: Host, { state, container }: Execution): number {
  const proc = state === 'suspended' ? processInContainer(host, container) : undefined;
  return proc?.state === 'parked' ? proc.keptMb : 0;
}
