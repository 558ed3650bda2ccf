import { readField } from './fields.ts';
import { streamNote } from './headers.ts';
import type { JupyterMessage } from './message.ts';

const KIND = 'output-lost';
/** Agents before version 0.4.0 give their notes no kind. */
const OLD_NOTE = /^\[nbos\] .* lost here/;

/** A note under a cell that stands for outputs which were lost. */
export function lossNote(text: string, parent: Uint8Array, session: string): JupyterMessage {
  const metadata = Buffer.from(JSON.stringify({ nbos_note: KIND }));
  return { ...streamNote(text, parent, session), metadata };
}

export function isLossNote(metadata: Uint8Array, text: string): boolean {
  return readField(metadata, 'nbos_note') === KIND || OLD_NOTE.test(text);
}
