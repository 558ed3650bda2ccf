import { isFromGuestClient } from '../jupyter/guest-client-metadata.ts';
import { encodeUtf8 } from '../jupyter/headers.ts';
import { parseObject } from '../jupyter/json-fields.ts';
import type { SubmitEntry } from './entries.ts';

/** The client that has sent a cell. */
export interface CellSender {
  readonly kind: (typeof SENDER_KINDS)[number];
  /** The beginning of the client's Jupyter session id. */
  readonly session: string;
}

export const SENDER_KINDS = ['notebook', 'exec', 'other'] as const;
export const SENDER_LABELS: Readonly<Record<CellSender['kind'], string>> = {
  notebook: 'the notebook',
  exec: 'nbos exec',
  other: 'another client',
};
const SESSION_CHARS = 64;

/** The flags under `nbos` in a request's metadata that tell how an undo was asked for. */
interface RequestFlags {
  /** `nbos exec --cells` has read the cell from the notebook's file. */
  readonly isFromFile?: boolean;
  /** The user has chosen the command from a menu, and knows of the cells that still run. */
  readonly isFromMenu?: boolean;
}

export function requestFlagsOf({ metadata }: SubmitEntry): RequestFlags {
  return Object(parseObject(encodeUtf8(metadata))?.['nbos']);
}

export function senderOf(submit: SubmitEntry): CellSender {
  const session = submit.session.slice(0, SESSION_CHARS);
  if (isFromGuestClient(submit)) return { kind: 'exec', session };
  const isNotebook = /"(cellId|isFromMenu)"/.test(submit.metadata);
  return { kind: isNotebook ? 'notebook' : 'other', session };
}

/** A notebook gets a new session with each page load, and `nbos exec` with each command. */
export function isSameCellSender(a: CellSender, b: CellSender): boolean {
  return a.kind === b.kind && a.kind !== 'other' ? true : a.session === b.session;
}
