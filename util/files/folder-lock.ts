import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';

/** The file that LevelDB locks. Deleting it would let a second process take the lock. */
const LOCK_FILE = 'LOCK';

/**
 * Takes an OS-level lock, which is released by `close` or however the process ends. An empty
 * LevelDB in `folder` provides it. That database has no data, so damaged files are made anew.
 */
export async function lockFolder(folder: string): Promise<{ close(): Promise<void> }> {
  const level = new ClassicLevel(folder);
  await level.open().catch(async (error: unknown) => {
    if (isLockHeldError(error)) throw error;
    for (const name of await readdir(folder).catch(() => []))
      if (name !== LOCK_FILE) await rm(join(folder, name), { force: true });
    await level.open();
  });
  return level;
}

/** Whether `lockFolder` has failed because another process has the lock. */
export function isLockHeldError(error: unknown): boolean {
  return (error as { cause?: NodeJS.ErrnoException }).cause?.code === 'LEVEL_LOCKED';
}
