import { encodeUtf8 } from '../jupyter/headers.ts';
import { readField } from '../jupyter/json-fields.ts';
import { ownErrorIn } from '../jupyter/own-errors.ts';
import type { EndedCellSummary } from './entry-and-cell-summaries.ts';

/** The outcome of a cell that a stopping agent has interrupted. */

export const SERVER_STOP_REASON_TEXT = 'its server was stopped or restarted';

const ename = 'ServerStopped';
const evalue = `The cell was interrupted, because ${SERVER_STOP_REASON_TEXT}.`;
export const SERVER_STOP_ERROR = { ename, evalue, traceback: [`${ename}: ${evalue}`] };

export function isEndedByServerStop(entry: EndedCellSummary['entry']): boolean {
  if (entry.type !== 'end') return false;
  const { content, metadata } = entry.reply;
  // Raft logs stored by release 0.9.0 have this error with empty metadata. A kernel's own reply
  // always has metadata, so a user's exception of the same name cannot match here.
  if (metadata === '{}') return readField(encodeUtf8(content), 'ename') === ename;
  return ownErrorIn(metadata) === 'server-stopped';
}
