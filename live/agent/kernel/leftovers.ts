import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { startTime } from './os-process.ts';
import { removeTree } from './remove-tree.ts';

/**
 * Kills the kernel processes that a killed agent left behind, removes their directories under
 * `root`, and returns their pids. Their state is in the log, and a cell that was running has been
 * decided by other members or will be aborted.
 */
export async function endLeftovers(root: string): Promise<number[]> {
  const names = await readdir(root).catch(() => []);
  const ended: number[] = [];
  // Names that begin with a dot are not kernel directories.
  for (const name of names.filter((each) => !each.startsWith('.'))) {
    const directory = join(root, name);
    const pid = await livingPid(directory);
    if (pid !== undefined && kill(pid)) ended.push(pid);
    await removeTree(directory);
  }
  return ended;
}

async function livingPid(directory: string): Promise<number | undefined> {
  const text = await readFile(join(directory, 'pid'), 'utf8').catch(() => '');
  if (text === '') return undefined;
  try {
    const { pid, startedAt } = JSON.parse(text) as { pid: number; startedAt: string };
    // Compare start times, because the pid may have been reused.
    return startedAt !== '' && (await startTime(pid)) === startedAt ? pid : undefined;
  } catch {
    return undefined;
  }
}

function kill(pid: number): boolean {
  if (!Number.isSafeInteger(pid) || pid < 2) return false;
  try {
    process.kill(-pid, 'SIGKILL');
    return true;
  } catch {
    return false;
  }
}
