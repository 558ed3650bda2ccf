import type { WireMessageHead } from './codec.ts';

/**
 * Announces support for split messages, which version 0.1 lacks. Heartbeats queue behind a message,
 * so one that takes seconds to send would time the link out. A large message therefore travels as
 * `pieces`, with the sizes of its frames, followed by a series of `piece` messages.
 */
export const CHUNKING_ANNOUNCEMENT = JSON.stringify({ t: 'takes-pieces' });
export const MAX_MESSAGE_BYTES = 2 ** 29;

const PIECE_BYTES = 2 ** 18;
/**
 * Size of the largest message that is sent unsplit. It leaves room for one chunk of a file transfer
 * between hosts, plus the message's JSON part.
 */
const WHOLE_BYTES = 2 ** 20 + 2 ** 16;
const PIECE = JSON.stringify({ t: 'piece' });

export type Frames = (string | Uint8Array)[];

export function needsChunking(message: Frames): boolean {
  return message.reduce((sum, { length }) => sum + length, 0) > WHOLE_BYTES;
}

/** Splits a large message. The results must be sent with no other message between them. */
export function splitMessage(message: Frames): Frames[] {
  if (!needsChunking(message)) return [message];
  const frames = message.map((frame) => (typeof frame === 'string' ? Buffer.from(frame) : frame));
  const all = Buffer.concat(frames);
  const sizes = frames.map(({ length }) => length);
  const messages: Frames[] = [[JSON.stringify({ t: 'pieces', sizes })]];
  for (let at = 0; at < all.length; at += PIECE_BYTES)
    messages.push([PIECE, all.subarray(at, at + PIECE_BYTES)]);
  return messages;
}

/** Reassembles a large message from its pieces. */
export class ChunkAssembler {
  /** when the message's latest piece arrived, as a `performance.now()` time */
  heardAt = performance.now();
  readonly #sizes: readonly number[];
  readonly #all: Buffer;
  #filled = 0;

  private constructor(sizes: readonly number[], bytes: number) {
    this.#sizes = sizes;
    this.#all = Buffer.allocUnsafe(bytes);
  }

  /**
   * Starts reassembling a split message, given the `pieces` message that announces its frame sizes.
   * Undefined if the sizes are invalid or too large.
   */
  static announced(head: WireMessageHead): ChunkAssembler | undefined {
    const { sizes } = head as WireMessageHead & { sizes: number[] };
    if (!sizes.every((size) => Number.isSafeInteger(size) && size >= 0)) return undefined;
    const bytes = sizes.reduce((sum, size) => sum + size, 0);
    return bytes <= MAX_MESSAGE_BYTES ? new ChunkAssembler(sizes, bytes) : undefined;
  }

  /**
   * Appends a piece. Returns the message's frames if the message is now complete, else undefined.
   */
  add(piece: Buffer | undefined): Buffer[] | undefined {
    this.heardAt = performance.now();
    this.#filled += piece?.copy(this.#all, this.#filled) ?? 0;
    if (this.#filled < this.#all.length) return undefined;
    let end = 0;
    return this.#sizes.map((size) => {
      end += size;
      return this.#all.subarray(end - size, end);
    });
  }
}
