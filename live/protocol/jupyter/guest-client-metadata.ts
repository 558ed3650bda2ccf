import { encodeUtf8 } from './headers.ts';
import { parseObject } from './json-fields.ts';

/**
 * Whether a request comes from a guest: a client such as `nbos exec`, which shares a notebook's
 * kernel, sends cells without pauses between them, and fetches its outputs itself.
 */
export function isFromGuestClient({ metadata }: { readonly metadata: string }): boolean {
  if (!metadata.includes('"guest"')) return false;
  return 'guest' in Object(parseObject(encodeUtf8(metadata))?.['nbos']);
}

/** The field `nbos` in the metadata of a reply to a guest, or to an undo. */
export interface GuestReplyMetadata {
  /** How often the kernel was restarted. Each restart resets the execution counts. */
  readonly restarts: number;
  /** After an undo: the execution count of the cell whose resulting state was restored. */
  readonly undoneTo?: number | undefined;
  /** After an undo: the execution counts of other clients' cells whose changes it took back. */
  readonly ofOthers?: readonly number[] | undefined;
  /** After a `%restore`: the execution count of the cell that it has taken back whole, if any. */
  readonly restored?: { readonly takenBack?: number | undefined } | undefined;
}
