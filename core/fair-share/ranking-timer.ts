import { markHostDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';

/** The timer that ranks waiting cells again: usage and time slices change without any event. */

const RANKINGS_PER_SLICE = 8;
const MIN_PERIOD_MS = 100;
/** The longest time between two rankings while a recently submitted cell waits. */
export const MAX_RANKING_PERIOD_MS = 5_000;
/** A cell's turn may be delayed by this fraction of its age: by a minute if it is an hour old. */
const LATE_SHARE = 1 / 60;
/** The longest such delay, in time slices. A turn lasts about ten. */
const MAX_LATE_SLICES = 5;

/**
 * Sets the timer while cells wait for running ones, or brings it forward for a new cell. Only the
 * cells at the front of the queue can get a turn, so only their age counts.
 */
export function armRankingTimer(state: SchedulerState): void {
  const { now, queue, config, rankingAt } = state;
  if (queue.size === 0 || state.totals.running === 0) return;
  const wanted = Math.floor(config.timeSliceMs / RANKINGS_PER_SLICE) || MAX_RANKING_PERIOD_MS;
  const shortestMs = Math.max(MIN_PERIOD_MS, Math.min(MAX_RANKING_PERIOD_MS, wanted));
  if (rankingAt !== -1 && rankingAt <= now + shortestMs) return;
  let actedAt = -Infinity;
  for (const cell of queue.front()) actedAt = Math.max(actedAt, watchedSince(state, cell));
  const lateMs = Math.min(LATE_SHARE * (now - actedAt), MAX_LATE_SLICES * config.timeSliceMs);
  const periodMs = lateMs > shortestMs ? Math.min(lateMs, untilSliceEndsMs(state)) : 0;
  const at = now + Math.max(shortestMs, Math.floor(periodMs));
  if (rankingAt !== -1 && rankingAt <= at) return;
  state.rankingAt = at;
  state.effects.push({ kind: 'set-timer', timer: 'turns', key: 0, at });
}

/** The time until a running cell's first time slice ends. The timer must not fire after that. */
function untilSliceEndsMs({ up, runs, now, config }: SchedulerState): number {
  let ms = Infinity;
  for (const host of up)
    for (const { turn } of runs!.on(host)) {
      const leftMs = (turn!.slice?.since ?? -Infinity) + config.timeSliceMs - now;
      if (leftMs > 0) ms = Math.min(ms, leftMs);
    }
  return ms;
}

/** The time from which a queued cell's age counts. It is now if its user has acted on the cell. */
function watchedSince({ now }: SchedulerState, cell: Execution): number {
  if (cell.state !== 'suspended') return cell.waitingSince;
  return hasUserActed(cell) ? now : cell.executedAt;
}

/** Whether the cell's user has interrupted it or answered it, and so is watching. */
export function hasUserActed({ turn }: Execution): boolean {
  return turn!.interrupt !== 'none' || turn!.prompt !== undefined;
}

/** A cell may now outrank one that has reserved idle GPUs, so those hosts are tried again. */
export function handleRankingTimer(state: SchedulerState): void {
  if (state.now < state.rankingAt) return;
  state.rankingAt = -1;
  for (const { nomination } of state.nominees)
    markHostDirty(state, nomination!.plan.host, nomination!.gpus);
}
