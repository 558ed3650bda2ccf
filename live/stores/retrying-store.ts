import { backoffMs } from '../../core/backoff.ts';
import { NbosError } from '../../core/errors.ts';
import { ThreadedStreamHasher } from '../../util/files/hash-threads.ts';
import { checkHash, RunningChecksum, withChecksumGuard } from './checksummed-content.ts';
import {
  isValidObjectKey,
  type ObjectContent,
  type ObjectInfo,
  type ObjectStore,
  type PutMode,
} from './store.ts';
import { rootCauseMessage, storeCorruptError, storeUnreachableError } from './store-errors.ts';

/** Retry and timeout settings for operations on an object store. */
export interface StoreLimits {
  /** Attempts per operation, including the first. A download that advances starts a new count. */
  tries: number;
  /** Backoff before the second attempt; doubles each time. */
  retryMs: number;
  /** An attempt fails after this long without progress. */
  stallMs: number;
}

export const STORE_LIMITS: StoreLimits = { tries: 3, retryMs: 200, stallMs: 30_000 };

/** From this size on, hashing in another thread saves more time than starting the thread takes. */
export const THREADED_HASH_MIN_BYTES = 128 * 2 ** 20;

/** One try of an operation. It calls `moved` whenever data has moved. */
type Attempt<T> = (signal: AbortSignal, moved: () => void) => Promise<T>;

/** Error codes that are worth a retry. */
const PASSING: ReadonlySet<string> = new Set(['store-unreachable', 'store-corrupt']);

/**
 * Wraps an ObjectStore with retries, stall timeouts and checksum verification. An interrupted read
 * resumes where it stopped.
 * @throws NbosError as described at ObjectStore
 */
export class RetryingStore {
  readonly #store: ObjectStore;
  readonly #limits: StoreLimits;
  /** Callbacks that abort the operations in progress. */
  readonly #ends = new Set<(reason: string) => void>();
  #closed = false;

  constructor(store: ObjectStore, limits: Partial<StoreLimits> = {}) {
    this.#store = store;
    this.#limits = { ...STORE_LIMITS, ...limits };
  }

  get name(): string {
    return this.#store.name;
  }

  /** Writes an object. Returns false if `mode` is 'create' and the object already exists. */
  put(key: string, content: ObjectContent, mode: PutMode = 'replace'): Promise<boolean> {
    return this.#tried(key, (signal, moved) =>
      this.#store.put(key, withChecksumGuard(this.name, key, content, moved), mode, signal, moved),
    );
  }

  /**
   * Streams an object to `take`, one piece at a time and in order. False if the object does not
   * exist. Rejects `store-corrupt` on a wrong length or checksum; the caller must then discard the
   * pieces.
   */
  async read(
    key: string,
    expected: { bytes?: number; sha256: string },
    take: (piece: Uint8Array) => Promise<void> | void,
  ): Promise<boolean> {
    const isLarge = (expected.bytes ?? 0) >= THREADED_HASH_MIN_BYTES;
    const hash = isLarge ? new ThreadedStreamHasher() : new RunningChecksum();
    try {
      const found = await this.#stream(key, expected.bytes, async (piece) => {
        hash.add(piece);
        await take(piece);
        if (hash instanceof ThreadedStreamHasher) await hash.room();
      });
      if (found) checkHash(this.name, key, await hash.digest(), expected.sha256);
      return found;
    } finally {
      if (hash instanceof ThreadedStreamHasher) hash.abandon();
    }
  }

  /** A retry resumes after the bytes received or, if `onRestart` is given, starts again. */
  async #stream(
    key: string,
    bytes: number | undefined,
    take: (piece: Uint8Array) => Promise<void>,
    onRestart?: () => void,
  ): Promise<boolean> {
    let received = 0;
    let whole = bytes;
    const attempt: Attempt<boolean> = async (signal, moved) => {
      if (onRestart !== undefined) {
        [received, whole] = [0, bytes];
        onRestart();
      }
      const reading = await this.#store.get(key, received, signal);
      if (reading === undefined) return false;
      whole ??= reading.bytes;
      if (reading.bytes !== whole) throw wrongLength(this.name, key, reading.bytes, whole);
      for await (const piece of reading.stream) {
        // An attempt that was given up must not add to the next one.
        signal.throwIfAborted();
        moved();
        if (received + piece.byteLength > whole)
          throw wrongLength(this.name, key, received + piece.byteLength, whole);
        received += piece.byteLength;
        await taken(take, piece);
        moved();
      }
      if (received < whole)
        throw storeUnreachableError(
          this.name,
          `${key} broke off after ${received} of ${whole} bytes`,
        );
      return true;
    };
    const found = await this.#tried(key, attempt, () => (onRestart === undefined ? received : 0));
    if (!found && received > 0)
      throw storeCorruptError(this.name, key, 'it was deleted while it was read');
    return found;
  }

  /** Reads a small object into memory. Undefined if it does not exist. */
  async readWhole(key: string, sha256: string): Promise<Buffer | undefined> {
    const pieces: Uint8Array[] = [];
    const take = async (piece: Uint8Array): Promise<void> => void pieces.push(piece);
    // Without a checksum, a resumed read could join two versions of the object unnoticed.
    const found = await (sha256 === ''
      ? this.#stream(key, undefined, take, () => pieces.splice(0))
      : this.read(key, { sha256 }, take));
    return found ? Buffer.concat(pieces) : undefined;
  }

  head(key: string): Promise<ObjectInfo | undefined> {
    return this.#tried(key, (signal) => this.#store.head(key, signal));
  }

  /** Lists the objects under `prefix`, sorted by key. */
  async list(prefix: string): Promise<ObjectInfo[]> {
    if (prefix !== '' && !(prefix.endsWith('/') && isValidObjectKey(prefix.slice(0, -1))))
      throw badKey(prefix);
    const found = await this.#retried((signal, moved) => this.#listed(prefix, signal, moved));
    return found.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  async remove(keys: readonly string[]): Promise<void> {
    const wrong = keys.find((key) => !isValidObjectKey(key));
    if (wrong !== undefined) throw badKey(wrong);
    if (keys.length > 0) await this.#retried((signal) => this.#store.remove(keys, signal));
  }

  /** Closes the store, and makes all operations in progress reject. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const end of this.#ends) end('it was closed');
    await this.#store.close();
  }

  async #listed(prefix: string, signal: AbortSignal, moved: () => void): Promise<ObjectInfo[]> {
    const found: ObjectInfo[] = [];
    for await (const each of this.#store.list(prefix, signal)) {
      moved();
      if (isValidObjectKey(each.key)) found.push(each);
    }
    return found;
  }

  #tried<T>(key: string, work: Attempt<T>, keptBytes?: () => number): Promise<T> {
    if (!isValidObjectKey(key)) return Promise.reject(badKey(key));
    return this.#retried(work, keptBytes);
  }

  /** `keptBytes` is the progress that the next attempt builds on. */
  async #retried<T>(work: Attempt<T>, keptBytes = (): number => 0): Promise<T> {
    const { tries, retryMs } = this.#limits;
    for (let tried = 1; ; tried++) {
      const before = keptBytes();
      try {
        return await this.#watched(work);
      } catch (error) {
        if (keptBytes() > before) tried = 1;
        const passing = error instanceof NbosError && PASSING.has(error.code);
        if (!passing || tried >= tries || this.#closed) throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, backoffMs(retryMs, tried - 1)));
    }
  }

  /** Runs one attempt, and aborts it after `stallMs` without progress. */
  async #watched<T>(work: Attempt<T>): Promise<T> {
    const { stallMs } = this.#limits;
    if (this.#closed) throw storeUnreachableError(this.name, 'it was closed');
    const giveUp = new AbortController();
    let movedAt = performance.now();
    let watch: NodeJS.Timeout | undefined;
    let end: (reason: string) => void = () => undefined;
    const stalled = new Promise<never>((_, reject) => {
      end = (reason) => {
        const error = storeUnreachableError(this.name, reason);
        giveUp.abort(error);
        reject(error);
      };
      watch = setInterval(() => {
        if (performance.now() - movedAt > stallMs) end(`no data arrived for ${stallMs} ms`);
      }, stallMs / 4);
      this.#ends.add(end);
    });
    const done = work(giveUp.signal, () => {
      movedAt = performance.now();
    });
    try {
      return await Promise.race([done, stalled]);
    } catch (error) {
      if (error instanceof NbosError) throw error;
      throw storeUnreachableError(this.name, rootCauseMessage(error));
    } finally {
      clearInterval(watch);
      this.#ends.delete(end);
      // The loser of the race may still reject, which must not be an unhandled rejection.
      done.catch(() => undefined);
      stalled.catch(() => undefined);
      giveUp.abort();
    }
  }
}

/**
 * Passes a downloaded chunk to the consumer `take`. Reports the consumer's failure as
 * `file-unwritable`, which is not retried, because downloading again would not help.
 */
async function taken(
  take: (piece: Uint8Array) => Promise<void> | void,
  piece: Uint8Array,
): Promise<void> {
  try {
    await take(piece);
  } catch (error) {
    throw new NbosError(
      'file-unwritable',
      `the download cannot be written: ${rootCauseMessage(error)}`,
      'Free space on this host, or repair its disk.',
    );
  }
}

function wrongLength(store: string, key: string, has: number, wanted: number): NbosError {
  return storeCorruptError(store, key, `it has ${has} bytes instead of ${wanted}`);
}

function badKey(key: string): NbosError {
  return new NbosError(
    'request-invalid',
    `"${key.slice(0, 100)}" is not a valid object key`,
    'Keys are words of letters, digits, "_", "-" and ".", joined by "/".',
  );
}
