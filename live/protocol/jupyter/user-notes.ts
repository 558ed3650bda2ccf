import { buildMessage, newHeader } from './headers.ts';
import { parseObject, readField } from './json-fields.ts';
import type { JupyterMessage } from './message.ts';

/**
 * Notes are what NotebookOS itself says under a cell. A note's message has its kind in its
 * metadata, which clients do not save in the notebook, so that no program has to read its text. The
 * Python helper sends its notes from nbos_helper/notes.py.
 */

/** The note under a cell: the cell is waiting, its host is unreachable, or the delay has ended. */
export type WaitNoteKind = 'waiting' | 'cut-off' | 'over';

/** What a note is about. docs/reference/clients.md explains each kind. */
export type NoteKind =
  | WaitNoteKind
  | 'suspended'
  | 'resumed'
  | 'output-lost'
  | 'output'
  | 'gpu'
  | 'memory'
  | 'variables'
  | 'kernel'
  | 'limit'
  | 'administrator';

export interface UserNote {
  readonly kind: NoteKind;
  /** without the sender's name, for places where it is clear that NotebookOS speaks */
  readonly text: string;
}

/** Puts the sender's name before a text that appears among a user's own output. */
export function withSenderPrefix(text: string): string {
  return text === '' ? '' : `NotebookOS: ${text}`;
}

/** The content of a `stream` message that shows each of the texts as a line on stderr. */
export function stderrNoteContent(...texts: string[]): { name: 'stderr'; text: string } {
  return { name: 'stderr', text: texts.map((text) => `${withSenderPrefix(text)}\n`).join('') };
}

/** One note, or several of one kind, on stderr of the request with the header `parent`. */
export function buildStreamNote(
  kind: NoteKind,
  texts: string | readonly string[],
  parent: Uint8Array,
  session: string,
): JupyterMessage {
  const content = stderrNoteContent(...[texts].flat());
  const header = newHeader('stream', session);
  return buildMessage({ header, parent, metadata: { nbos_note: kind }, content });
}

interface Display {
  /** header of the request under which the note appears */
  readonly parent: Uint8Array;
  readonly session: string;
  /** a later note with the same id replaces this one; an empty text clears it */
  readonly id: string;
  readonly isUpdate: boolean;
}

/** A note that can be updated in place. */
export function buildDisplayNote(
  { kind, text }: UserNote,
  { parent, session, id, isUpdate }: Display,
): JupyterMessage {
  return buildMessage({
    header: newHeader(isUpdate ? 'update_display_data' : 'display_data', session),
    parent,
    metadata: { nbos_note: kind, nbos_text: text },
    content: {
      data: { 'text/plain': withSenderPrefix(text) },
      metadata: {},
      transient: { display_id: id },
    },
  });
}

/** The kind of the note that a message shows; undefined for a user's own output. */
export function noteKindOf({ metadata }: JupyterMessage): NoteKind | undefined {
  // Most messages have no metadata.
  return metadata.length > 2 ? (readField(metadata, 'nbos_note') as NoteKind) : undefined;
}

/** The note of a message that `buildDisplayNote` has made; undefined for any other message. */
export function parseDisplayNote(message: JupyterMessage): UserNote | undefined {
  const kind = noteKindOf(message);
  const text = kind && parseObject(message.metadata)?.['nbos_text'];
  return kind && typeof text === 'string' ? { kind, text } : undefined;
}
