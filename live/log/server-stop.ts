import { readField } from '../jupyter/fields.ts';
import { bytesOf } from '../jupyter/headers.ts';
import type { DecidedCell } from './summaries.ts';

/** The outcome of a cell that a stopping agent has interrupted. */

export const STOP_CAUSE = 'its server was stopped or restarted';

const ename = 'ServerStopped';
const evalue = `The cell was interrupted, because ${STOP_CAUSE}.`;
export const STOP_ERROR = { ename, evalue, traceback: [`${ename}: ${evalue}`] };

export function isEndedByStop(entry: DecidedCell['entry']): boolean {
  return entry.type === 'end' && readField(bytesOf(entry.reply.content), 'ename') === ename;
}
