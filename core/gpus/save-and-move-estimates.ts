import type { Execution } from '../state/execution.ts';
import { hasCudaStarted, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { tensorAndCacheMbOf } from './process-tracking.ts';

/** The scheduler's estimates of the time that it takes to get a process off its GPU and back. */

/**
 * After a short GPU cell, its model counts as in use for this many times as long as parking
 * and restoring it would take.
 */
const WARM_SWAPS = 100;
/** A swap matters less beside long cells: that time shrinks by this multiple of the run time. */
const RUN_WEIGHT = 3;
/** When concurrent saves are counted, each is assumed to take this multiple of its time alone. */
const SAVE_OVERLAP = 10;

/** Records the end of a run in the process, and predicts when its host saves the result. */
export function recordProcessRunEnd(
  state: SchedulerState,
  proc: TrackedProcess,
  execution: Execution,
): void {
  proc.isBusy = false;
  if (execution.need.gpuMillis === 0) return;
  const { now, config } = state;
  proc.usedAt = now;
  if (execution.claim !== undefined) proc.turn = ++state.hosts[execution.ranOn]!.turns;
  proc.ranMs = now - execution.executedAt;
  const isLarge = tensorAndCacheMbOf(state, proc) > config.largeStateMb;
  const isPutOff = isLarge && config.saveShare * proc.ranMs < saveEstimateMs(state, proc);
  proc.savingAt = isPutOff ? now + config.saveIdleMs : now;
}

export function saveEstimateMs(state: SchedulerState, proc: TrackedProcess): number {
  return (1000 * tensorAndCacheMbOf(state, proc)) / state.config.storeWriteMbPerS;
}

/**
 * Estimated time from `at` until the process's state is saved, and another process can load it.
 * @param savers the number of processes that write to the same disk
 */
export function untilSavedMs(
  state: SchedulerState,
  proc: TrackedProcess,
  at: number,
  savers = 1,
): number {
  const { savingAt = -1 } = proc;
  if (savingAt === -1) return 0;
  return Math.max(0, Math.round(savers * saveEstimateMs(state, proc) - Math.max(0, at - savingAt)));
}

/**
 * The GPUs, in thousandths, that the host's recently used models will soon need again.
 * @param runWeight 0 also counts the models of long cells, for a choice that costs no host
 */
export function warmGpuMillis(
  state: SchedulerState,
  { processes }: Host,
  runWeight = RUN_WEIGHT,
): number {
  const { config, now } = state;
  if (processes.length === 0) return 0;
  const msPerMb = Math.round(WARM_SWAPS / config.parkGbPerS + WARM_SWAPS / config.unparkGbPerS);
  let gpus = 0;
  for (let at = 0; at < processes.length; at++) {
    const proc = processes[at]!;
    const { usedAt = -1, ranMs = 0, cards } = proc;
    if (usedAt === -1 || cards.length === 0) continue;
    const warmMs = msPerMb * tensorAndCacheMbOf(state, proc) - runWeight * ranMs;
    if (now - usedAt < warmMs) gpus += cards.length;
  }
  return 1000 * gpus;
}

/** Parking the process and restoring it. */
export function parkAndRestoreMs(state: SchedulerState, proc: TrackedProcess): number {
  const { parkMs, unparkMs, parkGbPerS, unparkGbPerS } = state.config;
  const usedMb = tensorAndCacheMbOf(state, proc);
  return parkMs + unparkMs + usedMb / parkGbPerS + usedMb / unparkGbPerS;
}

export function loadEstimateMs({ config }: SchedulerState, usedMb: number): number {
  const readMs = (1000 * usedMb) / config.stateLoadMbPerS;
  return config.deviceStartMs + readMs + usedMb / config.hostToDeviceGbPerS;
}

/** Replacing a saved process by one that loads its state. */
export function moveMs(state: SchedulerState, proc: TrackedProcess): number {
  const { processEndMs, rebuildMs } = state.config;
  return processEndMs + rebuildMs + loadEstimateMs(state, tensorAndCacheMbOf(state, proc));
}

/** Saving the process, ending it, and loading its state again. */
export function saveAndReloadMs(state: SchedulerState, proc: TrackedProcess): number {
  return saveEstimateMs(state, proc) + moveMs(state, proc);
}

/** The time from `at` until the process is saved, while its neighbours write to the same disk. */
export function contendedSaveMs(
  state: SchedulerState,
  host: Host,
  proc: TrackedProcess,
  at: number,
): number {
  // Each neighbour may have one save in progress and another one due.
  return untilSavedMs(state, proc, at, Math.max(1, 2 * countSavingProcesses(state, host) - 1));
}

/** The number of the host's processes that are probably being saved, or soon will be. */
export function countSavingProcesses(state: SchedulerState, { processes }: Host): number {
  return processes.filter(
    (each) => hasCudaStarted(each) && untilSavedMs(state, each, state.now, SAVE_OVERLAP) > 0,
  ).length;
}
