import { NbosError } from '../errors.ts';
import type { UserShareChanged } from '../events.ts';
import { markHostDirty } from '../state/dirty-marks.ts';
import { activeRunMs, type Execution, gotGpusMidRun } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  currentUsageAverage,
  currentUserShare,
  fairShareUserOf,
  refreshUserShare,
  URGENCY,
  type UserShare,
} from '../state/user-fair-share.ts';
import { rankJobsBehindOwnWork } from './job-order.ts';

/** Ranks the waiting cells by their users' fair shares. */

/**
 * A user's new cells get their first time slice ahead of other waiting cells, as long as these
 * first slices use at most this fraction of the user's fair share of the GPUs.
 */
const EARLY_SHARE = 0.75;
/**
 * The fraction of a user's fair share up to which batch jobs may jump the queue. It is lower than
 * for notebook cells, so that the cells of a user with many jobs can still jump the queue.
 */
const JOB_EARLY_SHARE = EARLY_SHARE / 2;
/**
 * A user with this many suspended cells cannot jump the queue with a new cell, because suspended
 * cells fill host memory.
 */
const MAX_SUSPENDED = 2;
const RANKINGS_PER_SLICE = 8;
const MIN_PERIOD_MS = 100;
export const MAX_RANKING_PERIOD_MS = 5_000;

export function setUserShare(state: SchedulerState, event: UserShareChanged): void {
  const { user, weight, priority, latelyGpuMillis } = event;
  if (!(weight > 0 && Number.isFinite(weight) && Number.isFinite(priority)))
    throw new NbosError('event-invalid', `user ${user} has weight ${weight}, priority ${priority}`);
  if (!state.takesTurns) return;
  state.contenders!.changeWeight(user, weight);
  const share = Object.assign(refreshUserShare(state, user), { weight, priority });
  share.lately = latelyGpuMillis ?? share.lately;
}

export function userShareOfCell(
  state: SchedulerState,
  { session }: Execution,
): Readonly<UserShare> {
  return currentUserShare(state, fairShareUserOf(state.sessions[session]!));
}

/** The recent usage of the cell's user, divided by the user's weight. */
export function weightedUsageOf(state: SchedulerState, execution: Execution): number {
  const share = state.shares.get(fairShareUserOf(state.sessions[execution.session]!));
  return share === undefined ? 0 : currentUsageAverage(state, share) / share.weight;
}

export function userPriorityOfCell(
  { shares, sessions }: SchedulerState,
  { session }: Execution,
): number {
  return shares.get(fairShareUserOf(sessions[session]!))?.priority ?? 0;
}

export function userWeightOfCell(
  { shares, sessions }: SchedulerState,
  { session }: Execution,
): number {
  return shares.get(fairShareUserOf(sessions[session]!))?.weight ?? 1;
}

/**
 * Recomputes the fair-share sort keys of the cells that are not running, and sorts the wait queue.
 */
export function rankCells(state: SchedulerState): void {
  if (state.queue.size + state.marks.cells.length === 0) return;
  const { contenders, totals } = state;
  const active = contenders!.notRunning;
  let hasJobs = false;
  let suspended: Map<number, number> | undefined;
  const weights = contenders!.totalWeight();
  for (const execution of active) {
    const turn = execution.turn!;
    const share = userShareOfCell(state, execution);
    const dueGpuMillis = (totals.provisionedGpuMillis * share.weight) / weights;
    hasJobs ||= turn.isJob === true;
    const pilesUp =
      execution.state !== 'suspended' &&
      contenders!.cellsOf(share.user) > MAX_SUSPENDED &&
      ((suspended ??= suspendedByUser(state)).get(share.user) ?? 0) >= MAX_SUSPENDED;
    const earlyShare = turn.isJob ? JOB_EARLY_SHARE : EARLY_SHARE;
    const hasCredit = share.early <= earlyShare * dueGpuMillis && !pilesUp;
    turn.urgency = urgencyOf(state, execution, hasCredit);
    turn.priority = share.priority;
    turn.standing = share.lately / share.weight;
  }
  if (hasJobs) rankJobsBehindOwnWork(state, [...active]);
  state.queue.sortAgain();
}

/** The number of each user's suspended cells, without jobs and background cells. */
function suspendedByUser({ contenders, sessions }: SchedulerState): Map<number, number> {
  const counts = new Map<number, number>();
  for (const { state, turn, session } of contenders!.notRunning) {
    if (state !== 'suspended' || turn!.isBackground || turn!.isJob) continue;
    const user = fairShareUserOf(sessions[session]!);
    counts.set(user, (counts.get(user) ?? 0) + 1);
  }
  return counts;
}

/**
 * The `URGENCY` level of a waiting cell. `hasCredit` says whether its user may still jump the
 * queue; that allowance is per user, so opening more notebooks does not raise it.
 */
function urgencyOf(
  { config, now }: SchedulerState,
  execution: Execution,
  hasCredit: boolean,
): number {
  const { turn, waitingSince, state: at } = execution;
  if (turn!.interrupt === 'waits') return URGENCY.interrupted;
  if (turn!.interrupt === 'waits-again' && hasCredit) return URGENCY.starved;
  if (turn!.isBackground || turn!.prompt === 'open') return URGENCY.background;
  if (!hasCredit) return URGENCY.none;
  const hasStarved = waitingSince !== -1 && now - waitingSince >= config.starvationMs;
  if (hasStarved && config.starvationMs > 0) return URGENCY.starved;
  const hadItsTurn =
    turn!.awaitedMb === undefined
      ? at === 'suspended' && turn!.prompt !== 'answered' && !gotGpusMidRun(execution)
      : activeRunMs({ now }, execution) >= config.timeSliceMs;
  return hadItsTurn || config.timeSliceMs === 0 ? URGENCY.none : URGENCY.fresh;
}

/**
 * Sets a timer to rank the queue again while cells wait for running ones, because usage averages
 * change and time slices end without any event.
 */
export function armRankingTimer(state: SchedulerState): void {
  if (state.turnTimerArmed || state.queue.size === 0 || state.totals.running === 0) return;
  state.turnTimerArmed = true;
  const wanted = Math.floor(state.config.timeSliceMs / RANKINGS_PER_SLICE) || MAX_RANKING_PERIOD_MS;
  const at = state.now + Math.max(MIN_PERIOD_MS, Math.min(MAX_RANKING_PERIOD_MS, wanted));
  state.effects.push({ kind: 'set-timer', timer: 'turns', key: 0, at });
}

/** A cell may now outrank one that has reserved idle GPUs, so those hosts are tried again. */
export function handleRankingTimer(state: SchedulerState): void {
  state.turnTimerArmed = false;
  for (const { nomination } of state.nominees)
    markHostDirty(state, nomination!.plan.host, nomination!.gpus);
}
