import pLimit, { type LimitFunction } from 'p-limit';
import type { Logger } from 'pino';
import { sha256Hex, ThreadedFileHasher } from '../../../util/files/hash-threads.ts';
import { BlobFiles, type IncomingBlobFile } from './files.ts';
import { BLOB_CHUNK_BYTES, type SendToPeer } from './sender.ts';

const MAX_BLOB_BYTES = 2 ** 38;
/** Most chunks queued for writing per blob. The sender's window is well below this. */
const MAX_WAITING = 32;
/** A partial blob is discarded after this long without a chunk. */
const IDLE_MS = 30_000;

interface Arrival {
  from: string;
  kernel: string;
  hash: string;
  total: number;
  /** Byte offset within the blob at which the next chunk must start. */
  next: number;
  waiting: number;
  failed: boolean;
  lastAt: number;
  part: IncomingBlobFile | undefined;
  hashing: ThreadedFileHasher | undefined;
  /** chunks are written one after the other */
  readonly queue: LimitFunction;
}

/** A chunk has been written, the whole blob is stored, or the disk had no room for the blob. */
type Progress = 'written' | 'stored' | 'no-room';

/** Takes blobs that other hosts send, verifies them and makes them durable. */
export class BlobReceiver {
  readonly #files: BlobFiles;
  readonly #carry: SendToPeer;
  readonly #log: Logger;
  readonly #arrivals = new Map<string, Arrival>();
  readonly #onProgress: (kernel: string, hash: string, progress: Progress) => void;
  /** Called with the size of a blob for which the disk had no room. */
  readonly #onFull: ((kernel: string, bytes: number) => void) | undefined;

  constructor(
    files: BlobFiles,
    carry: SendToPeer,
    log: Logger,
    onProgress: (kernel: string, hash: string, progress: Progress) => void,
    onFull?: (kernel: string, bytes: number) => void,
  ) {
    this.#onFull = onFull;
    this.#files = files;
    this.#carry = carry;
    this.#log = log;
    this.#onProgress = onProgress;
  }

  /** Accepts one chunk. A chunk that is out of sequence fails its transfer with a refusal. */
  take(
    from: string,
    {
      kernel,
      hash,
      offset,
      total,
    }: { kernel: string; hash: string; offset: number; total: number },
    chunk: Uint8Array | undefined,
  ): void {
    const key = `${from} ${kernel}/${hash}`;
    const expected = Math.min(BLOB_CHUNK_BYTES, total - offset);
    if (!BlobFiles.fits(kernel, hash) || !(total >= 0 && total <= MAX_BLOB_BYTES)) return;
    let arrival = this.#arrivals.get(key);
    if (offset === 0) {
      if (arrival !== undefined) this.#abandon(key, arrival);
      arrival = begin(from, kernel, hash, total);
      this.#arrivals.set(key, arrival);
      this.#dropIdle();
    }
    if (arrival === undefined || arrival.failed) return;
    const fits = arrival.next === offset && arrival.total === total;
    if (!fits || chunk?.byteLength !== expected || arrival.waiting >= MAX_WAITING) {
      this.#refuse(key, arrival, 'chunks do not follow each other');
      return;
    }
    arrival.next += expected;
    arrival.waiting++;
    arrival.lastAt = performance.now();
    const current = arrival;
    void arrival.queue(() => this.#write(key, current, offset, chunk));
  }

  /** Discards the partial blobs of a kernel that leaves this host; their sender may have died. */
  forget(kernel: string): void {
    for (const [key, each] of this.#arrivals) if (each.kernel === kernel) this.#abandon(key, each);
  }

  close(): void {
    for (const [key, arrival] of this.#arrivals) this.#abandon(key, arrival);
  }

  async #write(key: string, arrival: Arrival, offset: number, chunk: Uint8Array): Promise<void> {
    if (arrival.failed) return;
    const { from, kernel, hash, total } = arrival;
    try {
      if (total <= BLOB_CHUNK_BYTES && (await this.#already(key, arrival))) return;
      arrival.part ??= await this.#files.createPart(kernel, hash);
      await arrival.part.write(chunk);
      arrival.waiting--;
      const end = offset + chunk.byteLength;
      if (total > BLOB_CHUNK_BYTES) {
        arrival.hashing ??= new ThreadedFileHasher(arrival.part.path);
        arrival.hashing.advance(end);
        this.#carry(from, { t: 'blob-ack', kernel, hash, offset });
      }
      this.#onProgress(kernel, hash, 'written');
      if (end < total) return;
      const found = arrival.hashing ? await arrival.hashing.finish(total) : sha256Hex(chunk);
      arrival.hashing = undefined;
      if (arrival.failed) return;
      if (found !== hash) {
        this.#log.error({ from, kernel, hash, found }, 'a blob is not what its name says');
        this.#refuse(key, arrival, 'its content does not match its name');
        return;
      }
      const { part } = arrival;
      arrival.part = undefined;
      await this.#files.keep(kernel, hash, part, total);
      this.#stored(key, arrival);
    } catch (error) {
      this.#log.error({ err: error, from, kernel, hash }, 'a blob could not be stored');
      const { code, message } = error as NodeJS.ErrnoException;
      const isFull = code === 'ENOSPC' || code === 'EDQUOT';
      this.#refuse(key, arrival, message, isFull || code === 'disk-full');
      // Queued, so that the partial file is gone when the free space is measured.
      if (isFull) void arrival.queue(() => this.#onFull?.(kernel, total));
    }
  }

  /**
   * Acknowledges an incoming blob and returns true if this host already has it. That can happen
   * because senders push small blobs without asking first.
   */
  async #already(key: string, arrival: Arrival): Promise<boolean> {
    if (!(await this.#files.has(arrival.kernel, arrival.hash))) return false;
    this.#stored(key, arrival);
    return true;
  }

  #stored(key: string, arrival: Arrival): void {
    const { from, kernel, hash } = arrival;
    if (this.#arrivals.get(key) === arrival) this.#arrivals.delete(key);
    this.#carry(from, { t: 'blob-stored', kernel, hash, ok: true, message: '' });
    this.#onProgress(kernel, hash, 'stored');
  }

  #refuse(key: string, arrival: Arrival, message: string, isFull = false): void {
    const { from, kernel, hash } = arrival;
    this.#abandon(key, arrival);
    this.#carry(from, { t: 'blob-stored', kernel, hash, ok: false, message, isFull });
    if (isFull) this.#onProgress(kernel, hash, 'no-room');
  }

  #abandon(key: string, arrival: Arrival): void {
    if (this.#arrivals.get(key) === arrival) this.#arrivals.delete(key);
    arrival.failed = true;
    void arrival.queue(async () => {
      arrival.hashing?.abandon();
      if (arrival.part !== undefined) await this.#files.discard(arrival.part);
    });
  }

  #dropIdle(): void {
    const before = performance.now() - IDLE_MS;
    for (const [key, arrival] of this.#arrivals)
      if (arrival.lastAt < before) this.#abandon(key, arrival);
  }
}

function begin(from: string, kernel: string, hash: string, total: number): Arrival {
  return {
    from,
    kernel,
    hash,
    total,
    next: 0,
    waiting: 0,
    failed: false,
    lastAt: performance.now(),
    part: undefined,
    hashing: undefined,
    queue: pLimit(1),
  };
}
