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
  standingOf,
  URGENCY,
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
 * The timer adds the cells whose urgency can rise with time. A starving cell keeps its place until
 * an event concerns its user, so the timer's cost does not grow with a queue that is hours long.
 */
export function rankCells(state: SchedulerState): void {
  const { marks, queue, sessions, executions } = state;
  const users = new Set(takeDirtyMarks(marks.users));
  if (queue.size + marks.cells.length === 0) return;
  const include = ({ session }: Execution): void => {
    if (sessions[session] !== undefined) users.add(fairShareUserOf(sessions[session]));
  };
  for (const slot of marks.cells) include(executions.slots[slot]!);
  if (state.rankingAt === -1)
    for (const cell of queue.back(({ turn }) => turn!.urgency > URGENCY.starved)) include(cell);
  const weights = state.contenders!.totalWeight();
  const moved: Execution[] = [];
  for (const user of users) rankUser(state, user, weights, moved);
  if (moved.length > 0) queue.move(moved);
}

/** Sets the sort keys of the user's cells that do not run. Adds to `moved` the queued ones that change. */
function rankUser(state: SchedulerState, user: number, weights: number, moved: Execution[]): void {
  const cells = state.contenders!.cellsOf(user);
  if (cells.every(isRunning)) return;
  const { weight, priority, early } = currentUserShare(state, user);
  const standing = standingOf(state, user);
  const dueGpuMillis = (state.totals.provisionedGpuMillis * weight) / weights;
  let suspended = 0;
  for (let at = 0; at < cells.length && suspended < MAX_SUSPENDED; at++)
    if (fillsMemory(cells[at]!)) suspended++;
  const pilesUp = suspended === MAX_SUSPENDED;
  const urgencies = cells.map(({ turn }) => turn!.urgency);
  for (const cell of cells) {
    if (isRunning(cell)) continue;
    const earlyShare = cell.turn!.isJob ? JOB_EARLY_SHARE : EARLY_SHARE;
    const hasCredit =
      early <= earlyShare * dueGpuMillis && (cell.state === 'suspended' || !pilesUp);
    cell.turn!.urgency = urgencyOf(state, cell, hasCredit);
  }
  if (cells.some(({ turn }) => turn!.isJob)) rankJobsBehindOwnWork(cells);
  for (let at = 0; at < cells.length; at++) {
    const cell = cells[at]!;
    const turn = cell.turn!;
    const isSame =
      turn.urgency === urgencies[at] && turn.priority === priority && turn.standing === standing;
    if (isSame || isRunning(cell)) continue;
    turn.priority = priority;
    turn.standing = standing;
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
function urgencyOf(state: SchedulerState, execution: Execution, hasCredit: boolean): number {
  const { config, now } = state;
  const { turn, state: at } = execution;
  if (turn!.interrupt === 'waits') return URGENCY.interrupted;
  if (turn!.interrupt === 'waits-again' && hasCredit) return URGENCY.starved;
  if (turn!.isBackground || turn!.prompt === 'open') return URGENCY.background;
  if (!hasCredit) return URGENCY.none;
  if (hasStarved(state, execution)) return URGENCY.starved;
  const hadItsTurn =
    turn!.awaitedMb === undefined
      ? at === 'suspended' && turn!.prompt !== 'answered' && !gotGpusMidRun(execution)
      : activeRunMs({ now }, execution) >= config.timeSliceMs;
  return hadItsTurn || config.timeSliceMs === 0 ? URGENCY.none : URGENCY.fresh;
}

/**
 * A suspended cell starves only while its user has no GPU at all. A user with a hundred suspended
 * jobs gains nothing if each of them interrupts somebody for one time slice.
 */
function hasStarved(
  { config: { starvationMs }, now, shares, sessions }: SchedulerState,
  { state, waitingSince, session }: Execution,
): boolean {
  if (starvationMs === 0 || waitingSince === -1 || now - waitingSince < starvationMs) return false;
  const share = state === 'suspended' ? shares.get(fairShareUserOf(sessions[session]!)) : undefined;
  return share === undefined || (share.charged === 0 && now - share.at >= starvationMs);
}
