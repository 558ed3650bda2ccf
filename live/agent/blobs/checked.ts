import type { Stats } from 'node:fs';
import { lstat, readFile } from 'node:fs/promises';
import { FileHash, hashOf } from '../../files/hash-threads.ts';

/** Files up to this size are hashed on the main thread, larger files in a worker thread. */
const AT_ONCE_BYTES = 2 ** 20;
const MAX_CHECKED = 10_000;
/** How long a computed hash is trusted. After that the disk may have corrupted the file. */
const FRESH_MS = 60_000;

/** Cache of file hashes, keyed by device, inode, size and modification time. */
const checked = new Map<string, { readonly hash: Promise<string>; readonly at: number }>();

/** The file's size, or undefined if it is unreadable or does not have this hash. */
export async function checkedSize(path: string, hash: string): Promise<number | undefined> {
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
export function noteChecked(file: Stats, hash: string): void {
  void remember(file, Promise.resolve(hash));
}

/** Whether the cache has this hash for the unmodified file. Does not read the file. */
export async function wasChecked(path: string, hash: string): Promise<boolean> {
  try {
    return (await freshHash(await lstat(path))) === hash;
  } catch {
    return false;
  }
}

function freshHash(file: Stats): Promise<string> | undefined {
  const known = checked.get(keyOf(file));
  return known !== undefined && performance.now() - known.at < FRESH_MS ? known.hash : undefined;
}

function remember(file: Stats, hash: Promise<string>): Promise<string> {
  checked.delete(keyOf(file));
  checked.set(keyOf(file), { hash, at: performance.now() });
  if (checked.size > MAX_CHECKED) checked.delete(checked.keys().next().value!);
  return hash;
}

function keyOf({ dev, ino, size, mtimeMs }: Stats): string {
  return `${dev} ${ino} ${size} ${mtimeMs}`;
}

async function contentHash(path: string, size: number): Promise<string> {
  if (size > AT_ONCE_BYTES) return new FileHash(path).finish(size);
  return hashOf(await readFile(path));
}
