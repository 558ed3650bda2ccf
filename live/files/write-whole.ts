import { randomBytes } from 'node:crypto';
import { link, open, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { withReserve } from './disk-reserve.ts';

export interface WriteOptions {
  /** the exact file mode, regardless of the umask; 0o600 by default */
  mode?: number;
  /** false skips fsync, for files that need not survive a machine crash */
  durable?: boolean;
}

/** Replaces a file atomically: after a crash or on a full disk, the old one is intact. */
export async function writeWhole(
  path: string,
  content: string | Uint8Array,
  options: WriteOptions = {},
): Promise<void> {
  await withReserve(path, () => written(path, content, options, (part) => rename(part, path)));
}

/** Creates a file atomically. Returns false, and changes nothing, if it already exists. */
export async function writeFirst(
  path: string,
  content: string | Uint8Array,
  options: WriteOptions = {},
): Promise<boolean> {
  let isNew = true;
  await written(path, content, options, (part) =>
    link(part, path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EEXIST') throw error;
      isNew = false;
    }),
  );
  return isNew;
}

/** Writes a temporary file with an unguessable name, and calls `name` to move it into place. */
async function written(
  path: string,
  content: string | Uint8Array,
  { mode = 0o600, durable = true }: WriteOptions,
  name: (part: string) => Promise<void>,
): Promise<void> {
  const part = join(dirname(path), `.nbos-${randomBytes(6).toString('hex')}.part`);
  try {
    const file = await open(part, 'wx', mode);
    try {
      await file.chmod(mode);
      await file.writeFile(content);
      if (durable) await file.sync();
    } finally {
      await file.close();
    }
    await name(part);
  } finally {
    await rm(part, { force: true });
  }
  if (durable) await syncFolder(dirname(path));
}

/** Syncs a directory, so that its entries survive a machine crash. */
export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  await folder.sync().finally(() => folder.close());
}
