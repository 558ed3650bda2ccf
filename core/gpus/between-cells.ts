import type { Execution } from '../state/execution.ts';
import type { TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { State } from '../state/state.ts';
import { usedMbOf } from './processes.ts';

/** Estimates what it would cost to take a GPU from a process whose user is still at work. */

/**
 * After a short GPU cell, its model counts as in use for this many times as long as parking
 * and restoring it would take.
 */
const WARM_SWAPS = 100;
/** A swap matters less beside long cells: that time shrinks by this multiple of the run time. */
const RUN_WEIGHT = 3;

/** Records the end of a run in the process, and predicts when its host saves the result. */
export function leaveGpus(state: State, proc: TrackedProcess, execution: Execution): void {
  proc.isBusy = false;
  if (execution.need.gpuMillis === 0) return;
  const { now, config } = state;
  proc.usedAt = now;
  if (execution.claim !== undefined) proc.turn = ++state.hosts[execution.ranOn]!.turns;
  proc.ranMs = now - execution.executedAt;
  const isLarge = usedMbOf(state, proc) > config.largeStateMb;
  const isPutOff = isLarge && config.saveShare * proc.ranMs < saveMs(state, proc);
  proc.savingAt = isPutOff ? now + config.saveIdleMs : now;
}

export function saveMs(state: State, proc: TrackedProcess): number {
  return (1000 * usedMbOf(state, proc)) / state.config.storeWriteMbPerS;
}

/**
 * Estimated time from `at` until the process's state is saved, and another process can load it.
 * @param savers the number of processes that write to the same disk
 */
export function untilSavedMs(state: State, proc: TrackedProcess, at: number, savers = 1): number {
  const { savingAt = -1 } = proc;
  if (savingAt === -1 || !state.revision.tracksModels) return 0;
  return Math.max(0, Math.round(savers * saveMs(state, proc) - Math.max(0, at - savingAt)));
}

/**
 * The GPUs, in thousandths, that the host's recently used models will soon need again.
 * @param runWeight 0 also counts the models of long cells, for a choice that costs no host
 */
export function warmGpuMillis(state: State, { processes }: Host, runWeight = RUN_WEIGHT): number {
  const { config, now } = state;
  if (processes.length === 0 || !state.revision.tracksModels) return 0;
  const msPerMb = Math.round(WARM_SWAPS / config.parkGbPerS + WARM_SWAPS / config.unparkGbPerS);
  let gpus = 0;
  for (let at = 0; at < processes.length; at++) {
    const proc = processes[at]!;
    const { usedAt = -1, ranMs = 0, cards } = proc;
    if (usedAt === -1 || cards.length === 0) continue;
    const warmMs = msPerMb * usedMbOf(state, proc) - runWeight * ranMs;
    if (now - usedAt < warmMs) gpus += cards.length;
  }
  return 1000 * gpus;
}
