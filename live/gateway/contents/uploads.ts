import { brokenUploadError, type UploadChunkPosition } from './workspace.ts';

const LAST = -1;

/** Tracks the progress of chunked uploads. Jupyter numbers chunks 1, 2, … and the last one -1. */
export class ChunkedUploadTracker {
  readonly #max: number;
  /** next chunk number and byte offset of unfinished uploads, by user and path, oldest first */
  readonly #open = new Map<string, { next: number; offset: number }>();

  constructor(max: number) {
    this.#max = max;
  }

  /**
   * Calls `write` if the chunk is the next one expected.
   * @throws HttpError 400 otherwise
   */
  async take<T>(
    user: string,
    path: string,
    { number, bytes }: { number: number; bytes: number },
    write: (chunk: UploadChunkPosition) => Promise<T>,
  ): Promise<T> {
    const key = `${user}\0${path}`;
    const isAlone = number === LAST && !this.#open.has(key);
    const known = number === 1 || isAlone ? { next: 1, offset: 0 } : this.#open.get(key);
    // Refuse further chunks while this one is being written, and after a failure.
    this.#open.delete(key);
    if (known === undefined || (number !== LAST && number !== known.next))
      throw brokenUploadError(path);
    const written = await write({ offset: known.offset, isLast: number === LAST, isAlone });
    if (number !== LAST) this.#open.set(key, { next: number + 1, offset: known.offset + bytes });
    if (this.#open.size > this.#max) this.#open.delete(this.#open.keys().next().value!);
    return written;
  }
}
