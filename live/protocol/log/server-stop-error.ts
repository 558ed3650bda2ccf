import { encodeUtf8 } from '../jupyter/headers.ts';
import { readField } from '../jupyter/json-fields.ts';
import type { EndedCellSummary } from './entry-and-cell-summaries.ts';

/** The outcome of a cell that a stopping agent has interrupted. */

export const SERVER_STOP_REASON_TEXT = 'its server was stopped or restarted';

const ename = 'ServerStopped';
const evalue = `The cell was interrupted, because ${SERVER_STOP_REASON_TEXT}.`;
export const SERVER_STOP_ERROR = { ename, evalue, traceback: [`${ename}: ${evalue}`] };

export function isEndedByServerStop(entry: EndedCellSummary['entry']): boolean {
  return entry.type === 'end' && readField(encodeUtf8(entry.reply.content), 'ename') === ename;
}
