import { readdir, rename, rmdir, unlink } from 'node:fs/promises';
import { NbosError } from '../../../core/errors.ts';
import { OpenFolder } from '../../../util/files/open-folder.ts';

/** How long to keep trying while another process writes to the directory. */
const TIMEOUT_MS = 60_000;

/**
 * Removes a directory recursively, if it exists. Safe while other processes write to it: links that
 * they plant are never followed, at any depth. No other user may be able to modify the parent
 * directories. Rejects `file-unwritable` if it does not become empty.
 */
export async function removeTree(path: string): Promise<void> {
  const top = await OpenFolder.open(path).catch(unlessAbsent);
  if (top === undefined) return;
  const until = performance.now() + TIMEOUT_MS;
  let moved = 0;
  try {
    for (;;) {
      const names = await readdir(top.here);
      if (names.length === 0 && (await isRemoved(path))) break;
      if (performance.now() > until)
        throw new NbosError(
          'file-unwritable',
          `${path} cannot be removed: a process is writing to it`,
        );
      for (const name of names) moved = await removeOne(top, name, moved);
    }
  } finally {
    await top.close();
  }
}

/** Removes an empty directory. Returns false if an entry was created in it meanwhile. */
async function isRemoved(path: string): Promise<boolean> {
  try {
    await rmdir(path);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOTEMPTY') return false;
    return unlessAbsent(error as NodeJS.ErrnoException) === undefined;
  }
}

/** Moves subdirectories up to `top` instead of recursing, so only two directories are open. */
async function removeOne(top: OpenFolder, name: string, moved: number): Promise<number> {
  if (await isUnlinked(top, name)) return moved;
  const inner = await top.enter(name).catch(() => undefined);
  if (inner === undefined) return moved;
  let next = moved;
  try {
    for (const each of await readdir(inner.here))
      if (!(await isUnlinked(inner, each)))
        await rename(inner.at(each), top.at(`nbos-${++next}`)).catch(() => undefined);
  } finally {
    await inner.close();
  }
  await rmdir(top.at(name)).catch(() => undefined);
  return next;
}

/** Deletes a file or link. Returns false if the entry is a directory. */
async function isUnlinked(folder: OpenFolder, name: string): Promise<boolean> {
  try {
    await unlink(folder.at(name));
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return true;
    if (code === 'EISDIR' || code === 'EPERM') return false;
    throw error;
  }
}

function unlessAbsent(error: NodeJS.ErrnoException): undefined {
  if (error.code === 'ENOENT') return undefined;
  throw error;
}
