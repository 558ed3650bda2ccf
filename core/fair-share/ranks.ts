import { NbosError } from '../errors.ts';
import type { UserShareChanged } from '../events.ts';
import type { QueueJumpCredit } from '../state/contending-users.ts';
import { takeDirtyMarks } from '../state/dirty-marks.ts';
import { activeRunMs, type Execution, gotGpusMidRun } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';
import {
  currentUsageAverage,
  currentUserShare,
  fairShareUserOf,
  refreshUserShare,
  standingOf,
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
 * Ranks the cells of the users whose usage or cells have changed, and moves them in the wait queue.
 * At the timer, it also ranks users whose cells have begun to starve or whose credit has changed.
 */
export function rankCells(state: SchedulerState): void {
  const { marks, queue, sessions, executions, now } = state;
  const contenders = state.contenders!;
  const users = new Set(takeDirtyMarks(marks.users));
  if (queue.size + marks.cells.length === 0) return;
  for (const slot of marks.cells) {
    const session = sessions[executions.slots[slot]!.session];
    if (session !== undefined) users.add(fairShareUserOf(session));
  }
  const weights = contenders.totalWeight();
  const moved: Execution[] = [];
  if (state.rankingAt === -1)
    for (const [user, ranked] of contenders.watched) {
      if (now >= ranked.until || creditOf(state, user, weights) !== ranked.credit) users.add(user);
      else if (state.shares.get(user)?.charged && !users.has(user)) setStanding(state, user, moved);
    }
  for (const user of users) rankUser(state, user, weights, moved);
  if (moved.length > 0) queue.move(moved);
}

/** Which of the user's work may still jump the queue. */
function creditOf(state: SchedulerState, user: number, weights: number): QueueJumpCredit {
  const { weight, early } = currentUserShare(state, user);
  const dueGpuMillis = (state.totals.provisionedGpuMillis * weight) / weights;
  if (early <= JOB_EARLY_SHARE * dueGpuMillis) return 'all';
  return early <= EARLY_SHARE * dueGpuMillis ? 'cells' : 'none';
}

/** Sets the sort keys of the user's cells that do not run. Adds the queued ones to `moved`. */
function rankUser(state: SchedulerState, user: number, weights: number, moved: Execution[]): void {
  const { now, shares } = state;
  const { watched } = state.contenders!;
  const cells = state.contenders!.cellsOf(user);
  if (cells.every(isRunning)) {
    watched.delete(user);
    return;
  }
  const share = shares.get(user);
  const credit = creditOf(state, user, weights);
  const standing = standingOf(state, user);
  let suspended = 0;
  for (let at = 0; at < cells.length && suspended < MAX_SUSPENDED; at++)
    if (fillsMemory(cells[at]!)) suspended++;
  const pilesUp = suspended === MAX_SUSPENDED;
  let hasJobs = false;
  let until = Infinity;
  const movedBefore = moved.length;
  for (const cell of cells) {
    if (isRunning(cell)) continue;
    const turn = cell.turn!;
    const hasCredit =
      (credit === 'all' || (credit === 'cells' && !turn.isJob)) &&
      (cell.state === 'suspended' || !pilesUp);
    const at = hasCredit ? starvesAt(state, cell, share) : Infinity;
    if (at > now) until = Math.min(until, at);
    turn.urgency = urgencyOf(state, cell, hasCredit, at <= now);
    turn.priority = share?.priority ?? 0;
    turn.standing = standing;
    hasJobs ||= turn.isJob === true;
    if (cell.waitingSince !== -1) moved.push(cell);
  }
  if (hasJobs) rankJobsBehindOwnWork(cells);
  const mayChange = moved.length > movedBefore && (share !== undefined || until !== Infinity);
  if (mayChange) watched.set(user, { credit, until });
  else watched.delete(user);
}

/** Updates the one sort key that changes all the time, while the user has a GPU. */
function setStanding(state: SchedulerState, user: number, moved: Execution[]): void {
  const standing = standingOf(state, user);
  for (const cell of state.contenders!.cellsOf(user)) {
    if (isRunning(cell)) continue;
    cell.turn!.standing = standing;
    if (cell.waitingSince !== -1) moved.push(cell);
  }
}

function isRunning({ state }: Execution): boolean {
  return state === 'running' || state === 'suspending';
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
  hasStarved: boolean,
): number {
  const { turn, state: at } = execution;
  if (turn!.interrupt === 'waits') return URGENCY.interrupted;
  if (turn!.interrupt === 'waits-again' && hasCredit) return URGENCY.starved;
  if (turn!.isBackground || turn!.prompt === 'open') return URGENCY.background;
  if (!hasCredit) return URGENCY.none;
  if (hasStarved) return URGENCY.starved;
  const hadItsTurn =
    turn!.awaitedMb === undefined
      ? at === 'suspended' && turn!.prompt !== 'answered' && !gotGpusMidRun(execution)
      : activeRunMs({ now }, execution) >= config.timeSliceMs;
  return hadItsTurn || config.timeSliceMs === 0 ? URGENCY.none : URGENCY.fresh;
}

/**
 * When the cell will have waited too long. A suspended cell starves only while its user has no GPU
 * at all: a user with a hundred suspended jobs gains nothing if each of them interrupts somebody
 * for one time slice.
 */
function starvesAt(
  { config: { starvationMs } }: SchedulerState,
  { state, waitingSince }: Execution,
  share: UserShare | undefined,
): number {
  if (starvationMs === 0 || waitingSince === -1) return Infinity;
  if (state !== 'suspended' || share === undefined) return waitingSince + starvationMs;
  const { charged, chargedAt = -1 } = share;
  return charged > 0 ? Infinity : Math.max(waitingSince, chargedAt) + starvationMs;
}
