import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { isLockHeldError, lockFolder } from '../../util/files/folder-lock.ts';
import { makeFolder, unwritableError } from '../../util/files/output.ts';

/**
 * Locks a data directory for one gateway, and returns the unlock function.
 * @throws NbosError data-locked, file-unwritable
 */
export async function lockDataFolder(data: string): Promise<() => Promise<void>> {
  const folder = join(data, 'lock');
  const pidFile = join(data, 'gateway.pid');
  makeFolder(data, 0o700);
  const level = await lockFolder(folder).catch(async (error: unknown) => {
    if (!isLockHeldError(error)) throw unwritableError(folder, (error as Error).cause ?? error);
    const pid = (await readFile(pidFile, 'utf8').catch(() => '')).trim();
    throw new NbosError(
      'data-locked',
      `${data} is in use by another gateway${pid === '' ? '' : ` (pid ${pid})`}`,
      'Stop that one, or give this one a --data of its own.',
    );
  });
  await writeFile(pidFile, `${process.pid}\n`);
  return () => level.close();
}
