import type { Execution } from '../state/execution.ts';
import type { State } from '../state/state.ts';
import type { Offer } from './offers.ts';
import { isDueElseWake } from './review.ts';

/** Spares a site that shares GPUs from planning for every waiting cell at every event. */

/** A cell whose earliest start is further off than this is tried only once in each `RETRY_MS`. */
const LONG_WAIT_MS = 60_000;
const RETRY_MS = 5_000;

/**
 * Whether changes on these hosts cannot help a waiting cell. Waits that end with time mark their
 * host through a timer.
 */
export function isUnaffected(state: State, cell: Execution, changed: readonly number[]): boolean {
  if (!state.sharesGpus || state.config.schedulerRevision < 4) return false;
  return !state.sessions[cell.session]!.replicas.some(({ host }) => changed.includes(host));
}

/** Puts off the cell's next try if its best offer is far off. */
export function backOff({ now, lendsMemory }: State, cell: Execution, offer?: Offer): void {
  const isFarOff = lendsMemory && offer !== undefined && offer.readyAt > now + LONG_WAIT_MS;
  // Cells are retried at the same moments, so that they keep their order.
  const at = now - (now % RETRY_MS) + RETRY_MS;
  cell.nextTry = isFarOff ? { at, host: offer.candidate.host.id } : undefined;
}

/** Whether the cell's next try was put off. If so, makes sure that it takes place. */
export function isBackingOff(state: State, { nextTry }: Execution): boolean {
  return nextTry !== undefined && !isDueElseWake(state, state.hosts[nextTry.host]!, nextTry.at);
}
