import { ownErrorMetadata } from '../../protocol/jupyter/own-errors.ts';
import type { EndEntry } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { unsavedCellsText } from '../../protocol/log/reasons-to-keep-process.ts';
import {
  isEndedByServerStop,
  SERVER_STOP_ERROR,
  SERVER_STOP_REASON_TEXT,
} from '../../protocol/log/server-stop-error.ts';

/**
 * What a user is told when a stopping agent interrupts their cell. The agent does so because ending
 * the kernel's process would lose the cell's progress.
 */

export const AGENT_STOP_NOTE =
  'this cell is interrupted, because its server is being stopped or restarted.';

/**
 * The reply of an interrupted cell is always an error. Otherwise a library that catches
 * KeyboardInterrupt would let the cells behind it run with a half-trained model.
 */
export function interruptedCellReply(count: number): EndEntry['reply'] {
  const rest = { execution_count: count, payload: [], user_expressions: {} };
  return {
    content: JSON.stringify({ status: 'error', ...SERVER_STOP_ERROR, ...rest }),
    metadata: ownErrorMetadata('server-stopped'),
  };
}

/**
 * The note for the cell numbered `count` if the cell before it was interrupted by a stop, or ''.
 * The user has usually missed that cell's end, because the gateway was stopping too.
 */
export function noteAfterAgentStop(log: KernelLogStateMachine, count: number): string {
  const { decided } = log;
  // Silent requests repeat the count of the cell before them, and cells that never ran have 0.
  const lastCount = decided.findLast((each) => each.count > 0)?.count;
  const ofOtherCount = decided.findLastIndex((each) => each.count > 0 && each.count !== lastCount);
  const wasStopped = decided
    .slice(ofOtherCount + 1)
    .some(({ entry }) => isEndedByServerStop(entry));
  if (!wasStopped || lastCount !== count - 1) return '';
  // If the save has failed, as on a full disk, the Python helper's own note says what is lost.
  const kept = unsavedCellsText(log) === '' ? ' Your variables are as that cell left them.' : '';
  return `cell [${lastCount}] did not finish, because ${SERVER_STOP_REASON_TEXT}.${kept}`;
}
