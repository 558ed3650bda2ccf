import { randomBytes } from 'node:crypto';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { AtomicFile, runFileOperationsAsync } from './atomic-file.ts';
import { retryWithDiskBallast } from './disk-ballast.ts';

export interface AtomicWriteOptions {
  /** the exact file mode, regardless of the umask; 0o600 by default */
  mode?: number;
  /** false skips fsync, for files that need not survive a machine crash */
  durable?: boolean;
}

/** Replaces a file atomically: after a crash or on a full disk, the old one is intact. */
export async function writeFileAtomically(
  path: string,
  content: string | Uint8Array,
  options: AtomicWriteOptions = {},
): Promise<void> {
  await retryWithDiskBallast(path, () => written(path, content, options, 'rename'));
}

/** Creates a file atomically. Returns false, and changes nothing, if it already exists. */
export async function createFileIfAbsent(
  path: string,
  content: string | Uint8Array,
  options: AtomicWriteOptions = {},
): Promise<boolean> {
  try {
    await written(path, content, options, 'link');
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    // The caller will rely on the other writer's file, which that writer may not have synced yet.
    if (options.durable !== false) await syncFolder(dirname(path));
    return false;
  }
}

/** A random hidden name, so that nobody can plant a symbolic link there in advance. */
export function randomTemporaryName(): string {
  return `.nbos-${randomBytes(6).toString('hex')}.part`;
}

async function written(
  path: string,
  content: string | Uint8Array,
  { mode = 0o600, durable = true }: AtomicWriteOptions,
  by: 'rename' | 'link',
): Promise<void> {
  const file = new AtomicFile(join(dirname(path), randomTemporaryName()));
  await runFileOperationsAsync(file.open(mode));
  await runFileOperationsAsync(file.write(content));
  await runFileOperationsAsync(file.finish(path, { by, durable }));
  if (durable) await syncFolder(dirname(path));
}

/** Syncs a directory, so that its entries survive a machine crash. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  await folder.sync().finally(() => folder.close());
}
