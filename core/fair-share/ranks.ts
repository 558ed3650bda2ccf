import { NbosError } from '../errors.ts';
import type { UserShareChanged } from '../events.ts';
import { takeDirtyMarks } from '../state/dirty-marks.ts';
import { activeRunMs, type Execution, gotGpusMidRun } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  currentUsageAverage,
  currentUserShare,
  fairShareUserOf,
  refreshUserShare,
  URGENCY,
} from '../state/user-fair-share.ts';
import { rankJobsBehindOwnWork } from './job-order.ts';
import { watchedSince } from './ranking-timer.ts';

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

export function setUserShare(state: SchedulerState, event: UserShareChanged): void {
  const { user, weight, priority, latelyGpuMillis } = event;
  if (!(weight > 0 && Number.isFinite(weight) && Number.isFinite(priority)))
    throw new NbosError('event-invalid', `user ${user} has weight ${weight}, priority ${priority}`);
  if (!state.takesTurns) return;
  state.contenders!.changeWeight(user, weight);
  const share = Object.assign(refreshUserShare(state, user), { weight, priority });
  share.lately = latelyGpuMillis ?? share.lately;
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
 * Ranks the cells of the users whose usage or cells have changed, and sorts the wait queue. The
 * usage of all other users decays at one rate, so their cells are ranked only at the timer.
 * Returns the latest `watchedSince` of the ranked cells.
 */
export function rankCells(state: SchedulerState): number {
  const { marks, queue, sessions, executions } = state;
  const users = new Set(takeDirtyMarks(marks.users));
  if (queue.size + marks.cells.length === 0) return -Infinity;
  const include = ({ session }: Execution): void => {
    if (sessions[session] !== undefined) users.add(fairShareUserOf(sessions[session]));
  };
  for (const slot of marks.cells) include(executions.slots[slot]!);
  if (state.rankingAt === -1)
    queue.forEach((cell) => {
      if (!isRankFinal(state, cell)) include(cell);
    });
  const weights = state.contenders!.totalWeight();
  const hasNewcomer = marks.cells.some((slot) => executions.slots[slot]!.waitingSince === -1);
  let actedAt = hasNewcomer ? state.now : -Infinity;
  for (const user of users) actedAt = Math.max(actedAt, rankUser(state, user, weights));
  if (actedAt !== -Infinity) queue.sortAgain();
  return actedAt;
}

/** A starving cell of a user who has never had a GPU cannot rise, and only an event lowers it. */
function isRankFinal({ shares, sessions }: SchedulerState, { turn, session }: Execution): boolean {
  return turn!.urgency === URGENCY.starved && !shares.has(fairShareUserOf(sessions[session]!));
}

/** Sets the sort keys of the user's cells that do not run. Returns as `rankCells` does. */
function rankUser(state: SchedulerState, user: number, weights: number): number {
  const cells = state.contenders!.cellsOf(user);
  const { weight, priority, lately, early } = currentUserShare(state, user);
  const dueGpuMillis = (state.totals.provisionedGpuMillis * weight) / weights;
  let suspended = 0;
  for (let at = 0; at < cells.length && suspended < MAX_SUSPENDED; at++)
    if (fillsMemory(cells[at]!)) suspended++;
  const pilesUp = suspended === MAX_SUSPENDED;
  let hasJobs = false;
  let actedAt = -Infinity;
  for (const cell of cells) {
    if (cell.state === 'running' || cell.state === 'suspending') continue;
    const turn = cell.turn!;
    const earlyShare = turn.isJob ? JOB_EARLY_SHARE : EARLY_SHARE;
    const hasCredit =
      early <= earlyShare * dueGpuMillis && (cell.state === 'suspended' || !pilesUp);
    turn.urgency = urgencyOf(state, cell, hasCredit);
    turn.priority = priority;
    turn.standing = lately / weight;
    hasJobs ||= turn.isJob === true;
    if (cell.waitingSince !== -1) actedAt = Math.max(actedAt, watchedSince(state, cell));
  }
  if (hasJobs) rankJobsBehindOwnWork(cells);
  return actedAt;
}

function fillsMemory({ state, turn }: Execution): boolean {
  return state === 'suspended' && !turn!.isBackground && !turn!.isJob;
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
