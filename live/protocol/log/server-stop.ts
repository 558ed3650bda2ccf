import { readField } from '../jupyter/fields.ts';
import { encodeUtf8 } from '../jupyter/headers.ts';
import type { DecidedCell } from './summaries.ts';

/** The outcome of a cell that a stopping agent has interrupted. */

export const SERVER_STOP_CAUSE = 'its server was stopped or restarted';

const ename = 'ServerStopped';
const evalue = `The cell was interrupted, because ${SERVER_STOP_CAUSE}.`;
export const SERVER_STOP_ERROR = { ename, evalue, traceback: [`${ename}: ${evalue}`] };

export function isEndedByServerStop(entry: DecidedCell['entry']): boolean {
  return entry.type === 'end' && readField(encodeUtf8(entry.reply.content), 'ename') === ename;
}
