import type { Stats } from 'node:fs';
import { lstat, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import pMap from 'p-map';
import { sha256Hex, ThreadedFileHasher } from '../../../util/files/hash-threads.ts';

/** Files up to this size are hashed on the main thread, larger files in a worker thread. */
const AT_ONCE_BYTES = 2 ** 20;
const AT_ONCE = 4;
const MAX_CHECKED = 10_000;
/** How long a computed hash is trusted. After that the disk may have corrupted the file. */
const FRESH_MS = 60_000;

/** Cache of file hashes, keyed by device, inode, size and modification time. */
const checked = new Map<string, { readonly hash: Promise<string>; readonly at: number }>();

/** The file's size, or undefined if it is unreadable or does not have this hash. */
export async function verifiedBlobSize(path: string, hash: string): Promise<number | undefined> {
  try {
    const file = await lstat(path);
    if (!file.isFile()) return undefined;
    const found = await (freshHash(file) ?? remember(file, contentHash(path, file.size)));
    return found === hash ? file.size : undefined;
  } catch {
    return undefined;
  }
}

/** Caches a hash that was computed while the file was written. */
export function cacheBlobHash(file: Stats, hash: string): void {
  void remember(file, Promise.resolve(hash));
}

/**
 * Whether the cache has this hash for the unmodified file. Does not read the file. `folder` is the
 * blob directory of the calling kernel; see `shareHashCacheWithFork`.
 */
export async function isBlobHashCached(
  path: string,
  hash: string,
  folder: string,
): Promise<boolean> {
  try {
    const file = await lstat(path);
    return (await (freshHash(file) ?? freshHash(file, folder))) === hash;
  } catch {
    return false;
  }
}

/**
 * Lets the fork whose blobs are in `folder` reuse the cached hashes of unmodified files, however
 * old the hashes are. Hashing again would only detect disk corruption, so call this only while the
 * original variables still exist.
 */
export async function shareHashCacheWithFork(
  folder: string,
  blobs: readonly { hash: string }[],
): Promise<void> {
  for (const { hash } of blobs) {
    const file = await lstat(join(folder, hash)).catch(() => undefined);
    const known = file && checked.get(keyOf(file));
    if (known) void remember(file, known.hash, folder);
  }
}

/** Hashes the blobs in `folder` on several threads, except blobs that were hashed recently. */
export async function verifyBlobHashes(
  folder: string,
  blobs: readonly { hash: string }[],
): Promise<void> {
  await pMap(blobs, ({ hash }) => verifiedBlobSize(join(folder, hash), hash), {
    concurrency: AT_ONCE,
  });
}

function freshHash(file: Stats, onlyFor = ''): Promise<string> | undefined {
  const known = checked.get(keyOf(file) + onlyFor);
  return known !== undefined && performance.now() - known.at < FRESH_MS ? known.hash : undefined;
}

function remember(file: Stats, hash: Promise<string>, onlyFor = ''): Promise<string> {
  checked.delete(keyOf(file) + onlyFor);
  checked.set(keyOf(file) + onlyFor, { hash, at: performance.now() });
  if (checked.size > MAX_CHECKED) checked.delete(checked.keys().next().value!);
  return hash;
}

function keyOf({ dev, ino, size, mtimeMs }: Stats): string {
  return `${dev} ${ino} ${size} ${mtimeMs}`;
}

async function contentHash(path: string, size: number): Promise<string> {
  if (size > AT_ONCE_BYTES) return new ThreadedFileHasher(path).finish(size);
  return sha256Hex(await readFile(path));
}
