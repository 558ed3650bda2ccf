import { createHash, type Hash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import type { ObjectContent } from './store.ts';
import { rootCauseMessage, storeCorruptError } from './store-errors.ts';

/**
 * Chunk size for streaming objects: large enough to need few event loop iterations, and small
 * enough to hash a chunk without stalling the loop.
 */
export const STORE_CHUNK_BYTES = 256 * 1024;

/** Content backed by bytes in memory. */
export function contentOfBytes(bytes: Uint8Array): ObjectContent {
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  return {
    bytes: bytes.byteLength,
    sha256,
    async *open() {
      yield* splitIntoChunks(bytes);
    },
  };
}

export function* splitIntoChunks(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.byteLength; at += STORE_CHUNK_BYTES)
    yield bytes.subarray(at, at + STORE_CHUNK_BYTES);
}

/** Content backed by a file, which must not change any more. */
export function contentOfFile(path: string, bytes: number, sha256: string): ObjectContent {
  return {
    bytes,
    sha256,
    path,
    open: () => createReadStream(path, { highWaterMark: STORE_CHUNK_BYTES }),
  };
}

/**
 * Wraps content so that its last piece is withheld until length and checksum are verified. A store
 * therefore never receives a complete corrupt object.
 */
export function withChecksumGuard(
  store: string,
  key: string,
  content: ObjectContent,
  onPiece: () => void,
) {
  return {
    ...content,
    async *open(): AsyncGenerator<Uint8Array> {
      const sum = new RunningChecksum();
      let held: Uint8Array | undefined;
      for await (const piece of readable(key, content)) {
        onPiece();
        if (piece.byteLength === 0) continue;
        sum.add(piece);
        if (held !== undefined) yield held;
        held = piece;
      }
      sum.check(store, key, content.bytes, content.sha256);
      if (held !== undefined) yield held;
    },
  } satisfies ObjectContent;
}

/** Reports a local read error as `file-not-found`, so that the store is not blamed. */
async function* readable(key: string, content: ObjectContent): AsyncGenerator<Uint8Array> {
  try {
    yield* content.open();
  } catch (error) {
    throw new NbosError(
      'file-not-found',
      `what was to be stored as ${key} cannot be read: ${rootCauseMessage(error)}`,
      'A newer version is stored instead, as soon as there is one.',
    );
  }
}

/** Running length and SHA-256 of a stream. */
export class RunningChecksum {
  bytes = 0;
  readonly #hash: Hash = createHash('sha256');

  add(piece: Uint8Array): void {
    this.bytes += piece.byteLength;
    this.#hash.update(piece);
  }

  /** Returns the stream's SHA-256 in hex. No more data can be added after this call. */
  digest(): string {
    return this.#hash.digest('hex');
  }

  /**
   * Throws `store-corrupt` unless the stream had the expected length and SHA-256. An empty `sha256`
   * skips the hash comparison.
   */
  check(store: string, key: string, bytes: number, sha256: string): void {
    if (this.bytes !== bytes)
      throw storeCorruptError(store, key, `${this.bytes} bytes instead of ${bytes}`);
    checkHash(store, key, this.digest(), sha256);
  }
}

/** Throws `store-corrupt` if an object's hash differs from `expected`, unless `expected` is ''. */
export function checkHash(store: string, key: string, found: string, expected: string): void {
  if (expected !== '' && found !== expected)
    throw storeCorruptError(store, key, 'its SHA-256 is not the one it was stored under');
}
