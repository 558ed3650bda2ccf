import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { killOrphanedCgroup } from '../process-tree/cgroup.ts';
import { signalProcess, tryOrDefault } from '../process-tree/process-tree.ts';
import { removeTree } from '../remove-folder-tree.ts';
import { readProcessStartTime } from './os-process.ts';

/**
 * Kills the kernel processes that a killed agent left behind, removes their directories under
 * `root`, and returns their pids. Their variables are in the Raft log, and a cell that was running
 * has been ended in the log by other replicas, or will be aborted.
 */
export async function killOrphanedKernels(root: string): Promise<number[]> {
  const names = await readdir(root).catch(() => []);
  const ended: number[] = [];
  // Names that begin with a dot are not kernel directories.
  for (const name of names.filter((each) => !each.startsWith('.'))) {
    const directory = join(root, name);
    const { pid = 0, startedAt, cgroup } = await readPidFile(directory);
    // Compare start times, because the pid may have been reused.
    const lives = pid > 1 && startedAt !== '' && (await readProcessStartTime(pid)) === startedAt;
    if (lives && signalProcess(-pid, 'SIGKILL')) ended.push(pid);
    if (cgroup !== undefined) await killOrphanedCgroup(cgroup);
    await removeTree(directory);
  }
  return ended;
}

async function readPidFile(
  directory: string,
): Promise<{ pid?: number; startedAt?: string; cgroup?: string }> {
  const text = await readFile(join(directory, 'pid'), 'utf8').catch(() => '');
  return tryOrDefault(() => JSON.parse(text) ?? {}, {});
}
