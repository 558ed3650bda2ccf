import { type CellOrJobOutcome, isFailureOutcome } from '../../core/status/cell-or-job-outcome.ts';
import type { ActivityEvent } from './view-types.ts';

/** How many of the latest events a view has, and how many earlier notable ones besides. */
const MAX_RECENT = 300;
const MAX_NOTABLE = 300;
const NOTABLE: ReadonlySet<ActivityEvent['kind']> = new Set([
  'closing',
  'closed',
  'host-down',
  'moved',
]);

/**
 * The events that the activity log keeps, oldest first like `all`. A class runs hundreds of cells
 * in minutes, so failures, shutdowns and moves are kept longer than other events.
 */
export function recentActivityOf<E extends Pick<ActivityEvent, 'kind'>>(
  all: readonly E[],
  outcomeOf: (event: E) => CellOrJobOutcome | undefined,
): E[] {
  const notable = all.slice(0, -MAX_RECENT).filter((event) => {
    const outcome = outcomeOf(event);
    return NOTABLE.has(event.kind) || (outcome && isFailureOutcome(outcome));
  });
  return [...notable.slice(-MAX_NOTABLE), ...all.slice(-MAX_RECENT)];
}
