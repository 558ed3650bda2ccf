import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';

/**
 * Processes that a cell detaches (`setsid`, tmux) outlive the kernel, as in plain Jupyter. They
 * inherit this variable, by which the agent finds them when their user is removed.
 */
const MARK = 'NOTEBOOKOS_ORIGIN';
/** The search repeats, because a process may fork during it. */
const MOST_SEARCHES = 5;

/** The variable for a user's kernels. `root` holds the process directories of one host. */
export function markOf(root: string, user: string): Record<typeof MARK, string> {
  return { [MARK]: createHash('sha256').update(`${root}\0${user}`).digest('hex').slice(0, 32) };
}

/**
 * Kills what the user's kernels have started, but not the kernels: they save their variables and
 * then end. Does nothing on a system without /proc.
 */
export async function endProcessesOf(root: string, user: string): Promise<void> {
  const wanted = `${MARK}=${markOf(root, user)[MARK]}\0`;
  const killed = new Set<number>();
  for (let search = 0; search < MOST_SEARCHES; search++) {
    const before = killed.size;
    const pids = (await readdir('/proc').catch(() => [])).map(Number).filter((pid) => pid > 1);
    for (const pid of pids) {
      const variables = await readFile(`/proc/${pid}/environ`).catch(() => undefined);
      if (variables?.includes(wanted) && !(await isKernel(pid)) && kill(pid)) killed.add(pid);
    }
    if (killed.size === before) return;
  }
}

async function isKernel(pid: number): Promise<boolean> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '');
  return status.includes(`\nPPid:\t${process.pid}\n`);
}

function kill(pid: number): boolean {
  try {
    return process.kill(pid, 'SIGKILL');
  } catch {
    return false;
  }
}
