import { saveMs, untilSavedMs } from '../gpus/between-cells.ts';
import { loadEstimateMs } from '../gpus/own-gpu.ts';
import { usedMbOf } from '../gpus/processes.ts';
import { hasCuda, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { State } from '../state/state.ts';

/** The scheduler's estimates of the time that it takes to get a process off its GPU and back. */

/** When concurrent saves are counted, each is assumed to take this multiple of its time alone. */
const SAVE_OVERLAP = 10;

/** Parking the process and restoring it. */
export function swapMs(state: State, proc: TrackedProcess): number {
  const { parkMs, unparkMs, parkGbPerS, unparkGbPerS } = state.config;
  const usedMb = usedMbOf(state, proc);
  return parkMs + unparkMs + usedMb / parkGbPerS + usedMb / unparkGbPerS;
}

/** Replacing a saved process by one that loads its state. */
export function moveMs(state: State, proc: TrackedProcess): number {
  const { processEndMs, rebuildMs } = state.config;
  return processEndMs + rebuildMs + loadEstimateMs(state, usedMbOf(state, proc));
}

/** Saving the process, ending it, and loading its state again. */
export function reloadMs(state: State, proc: TrackedProcess): number {
  return saveMs(state, proc) + moveMs(state, proc);
}

/** The time from `at` until the process is saved, while its neighbours write to the same disk. */
export function unsavedMs(state: State, host: Host, proc: TrackedProcess, at: number): number {
  // Each neighbour may have one save in progress and another one due.
  return untilSavedMs(state, proc, at, Math.max(1, 2 * saversOn(state, host) - 1));
}

/** The number of the host's processes that are probably being saved, or soon will be. */
export function saversOn(state: State, { processes }: Host): number {
  return processes.filter(
    (each) => hasCuda(each) && untilSavedMs(state, each, state.now, SAVE_OVERLAP) > 0,
  ).length;
}
