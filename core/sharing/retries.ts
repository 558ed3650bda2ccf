import type { Execution } from '../state/execution.ts';
import type { State } from '../state/state.ts';
import type { Offer } from './offers.ts';
import { isDueElseWake } from './review.ts';

/** Spares a site that shares GPUs from planning for every waiting cell at every event. */

/** A cell whose earliest start is further off than this is tried only once in each `RETRY_MS`. */
const LONG_WAIT_MS = 60_000;
const RETRY_MS = 5_000;

/**
 * Whether a waiting cell's kernel has no replica on the `changed` hosts, so that a retry is
 * useless. When a timed wait ends, a timer marks the cell's host as changed.
 */
export function isUnaffected(state: State, cell: Execution, changed: readonly number[]): boolean {
  if (!state.sharesGpus || state.config.schedulerRevision < 4) return false;
  return !state.sessions[cell.session]!.replicas.some(({ host }) => changed.includes(host));
}

/** Postpones the next attempt to start a waiting cell if no GPU will be ready for it soon. */
export function backOff({ now, lendsMemory }: State, cell: Execution, offer?: Offer): void {
  const isFarOff = lendsMemory && offer !== undefined && offer.readyAt > now + LONG_WAIT_MS;
  // Cells are retried at the same moments, so that they keep their order.
  const at = now - (now % RETRY_MS) + RETRY_MS;
  cell.nextTry = isFarOff ? { at, host: offer.candidate.host.id } : undefined;
}

/** Whether the next attempt to start the cell is postponed. If so, sets a timer for it. */
export function isBackingOff(state: State, { nextTry }: Execution): boolean {
  return nextTry !== undefined && !isDueElseWake(state, state.hosts[nextTry.host]!, nextTry.at);
}
