import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { NbosError } from '../../../../core/errors.ts';
import { helperFolder } from '../../../helper/helper-folder.ts';
import { MAX_PAGE_OUT_MS } from '../../../protocol/limit-definitions.ts';
import { residentMb } from './resident-memory.ts';
import { processTreePids, SYSTEM_PYTHON } from './start-tree.ts';

const POLL_MS = 50;

/**
 * Moves the memory of the kernel with this pid to swap, for as long as `isWanted`. Resolves with
 * the MB that have left RAM.
 * @throws NbosError change-refused
 */
export async function pageOutProcessTree(pid: number, isWanted: () => boolean): Promise<number> {
  const pids = processTreePids(pid) ?? [];
  const beforeMb = residentMb(pids) ?? 0;
  // The script runs with the agent's rights, so never in an interpreter that a user has chosen.
  const python = existsSync(SYSTEM_PYTHON) ? SYSTEM_PYTHON : 'python3';
  const words = ['-I', '-S', join(helperFolder(), 'page_out.py'), ...pids.map(String)];
  const running = promisify(execFile)(python, words, { cwd: '/', timeout: MAX_PAGE_OUT_MS });
  const watch = setInterval(() => isWanted() || running.child.kill(), POLL_MS);
  try {
    await running;
  } catch (error) {
    const { stderr, message } = error as Error & { stderr?: string };
    if (!running.child.killed)
      throw new NbosError(
        'change-refused',
        `the kernel stays in RAM: ${stderr?.trim() || message}`,
      );
  } finally {
    clearInterval(watch);
  }
  return Math.max(0, beforeMb - (residentMb(pids) ?? 0));
}
