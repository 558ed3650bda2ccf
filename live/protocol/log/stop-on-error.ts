import { ownErrorIn } from '../jupyter/own-errors.ts';
import type { AbortReason } from './entries.ts';
import type { EndedCellSummary } from './entry-and-cell-summaries.ts';

/** ABORT reasons that do not stop the cells queued behind. */
export const NON_STOPPING_ABORTS: ReadonlySet<AbortReason> = new Set([
  'stop-on-error',
  'kernel-restarted',
  'kernel-closed',
]);

type Outcome = Pick<EndedCellSummary, 'entry' | 'goesOn'>;

/** Whether the content of an execute_reply says that the cell failed. */
export function isErrorReply(content: string): boolean {
  try {
    return JSON.parse(content)?.status === 'error';
  } catch {
    return false;
  }
}

/** Whether this outcome of a kernel's first cell keeps the waiting cells from running. */
export function abortsQueuedCells({ entry, goesOn }: Outcome): boolean {
  // `stop_on_error: false` is about the cell's own errors. The cells behind would meet the loss.
  if (goesOn) return entry.type === 'end' && ownErrorIn(entry.reply.metadata) === 'state-changed';
  return entry.type === 'end'
    ? isErrorReply(entry.reply.content)
    : !NON_STOPPING_ABORTS.has(entry.entry.reason);
}

/** Whether a cell must not run that was sent behind this one, and arrives only after its end. */
export function stopsLateArrivingCell(outcome: Outcome): boolean {
  const { entry } = outcome;
  return (
    abortsQueuedCells(outcome) || (entry.type === 'abort' && entry.entry.reason === 'stop-on-error')
  );
}
