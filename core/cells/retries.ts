import { isDueElseWake } from '../sharing/review.ts';
import type { Execution } from '../state/execution.ts';
import type { Wait } from '../state/plan.ts';
import type { State } from '../state/state.ts';

/** Spares a site that shares GPUs from planning for every waiting cell at every event. */

/** A cell whose earliest start is further off than this is tried only once in each `RETRY_MS`. */
const LONG_WAIT_MS = 60_000;
const RETRY_MS = 5_000;

/**
 * Whether a waiting cell's kernel has no replica on the `changed` hosts, so that a retry is
 * useless. When a timed wait ends, a timer marks the cell's host as changed.
 */
export function isUnaffected(state: State, cell: Execution, changed: readonly number[]): boolean {
  if (!state.sharesGpus) return false;
  return !state.sessions[cell.session]!.replicas.some(({ host }) => changed.includes(host));
}

/** Records the planner's latest answer, and sets the timer of a wait that ends by itself. */
export function noteWait(state: State, cell: Execution, wait: Wait | undefined): void {
  const { now } = state;
  cell.wait = wait;
  cell.retryAt = 0;
  if (wait?.reason !== 'too-soon') return;
  isDueElseWake(state, state.hosts[wait.host]!, wait.until);
  // Cells are retried at the same moments, so that they keep their order.
  if (wait.until > now + LONG_WAIT_MS) cell.retryAt = now - (now % RETRY_MS) + RETRY_MS;
}

/** Whether the next attempt to start the cell is postponed. If so, sets a timer for it. */
export function isBackingOff(state: State, { wait, retryAt, nomination }: Execution): boolean {
  if (wait?.reason !== 'too-soon' || nomination !== undefined) return false;
  return !isDueElseWake(state, state.hosts[wait.host]!, retryAt);
}
