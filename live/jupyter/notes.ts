import { readField } from './fields.ts';
import { bytesOf, streamNote } from './headers.ts';
import type { JupyterMessage } from './message.ts';

/** The notice under a cell: the cell is waiting, its host is unreachable, or the delay has ended. */
export type WaitKind = 'waiting' | 'cut-off' | 'over';

/** What a message of NotebookOS under a cell is about, so that no program has to read its text. */
type NoteKind = 'output-lost' | WaitKind;

/** Agents before version 0.4.0 give their notes no kind. */
const OLD_LOSS_NOTE = /^\[nbos\] .* lost here/;

/** A note's text for places such as the toolbar, where it is clear that NotebookOS speaks. */
export function withoutSender(text: string): string {
  return text.replace(/^NotebookOS: /, '');
}

/** The kind goes into the message's metadata, which clients do not save in the notebook. */
export function withKind(message: JupyterMessage, kind: NoteKind): JupyterMessage {
  return { ...message, metadata: bytesOf(JSON.stringify({ nbos_note: kind })) };
}

export function hasKind(metadata: Uint8Array, kind: NoteKind): boolean {
  return readField(metadata, 'nbos_note') === kind;
}

/** A note under a cell that stands for outputs which were lost. */
export function lossNote(text: string, parent: Uint8Array, session: string): JupyterMessage {
  return withKind(streamNote(text, parent, session), 'output-lost');
}

export function isLossNote(metadata: Uint8Array, text: string): boolean {
  return hasKind(metadata, 'output-lost') || OLD_LOSS_NOTE.test(text);
}
