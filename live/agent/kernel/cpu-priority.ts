import { readdirSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setPriority } from 'node:os';

/**
 * Nice values of kernel processes: the one that runs the cells, the standby replica that is next in
 * line to take over, and all others.
 */
export const NICE_VALUES = { cells: 0, next: 3, later: 5 } as const;
/** Added to a session's nice value so that the agent comes first: a slow agent delays everyone. */
const BEHIND_AGENT = 5;
/** Retry delay. Linux rate-limits changes of an autogroup's nice value, except for root. */
const AGAIN_MS = 110;

/**
 * Sets a kernel's CPU priority. Linux first divides the CPU among sessions (autogroups), and each
 * kernel is its own session. A process's nice value counts only within its session, so the
 * session's nice value is set too.
 */
export class KernelCpuPriority {
  readonly #pid: number;
  readonly #isRunning: () => boolean;
  #nice: number = NICE_VALUES.cells;
  #again: NodeJS.Timeout | undefined;

  constructor(pid: number, isRunning: () => boolean) {
    this.#pid = pid;
    this.#isRunning = isRunning;
    this.#setSession();
  }

  set(nice: number): void {
    if (nice === this.#nice || !this.#isRunning()) return;
    this.#nice = nice;
    // Only root could raise the priority again, so other users must not lower it.
    if (nice === NICE_VALUES.cells || process.getuid?.() === 0) renice(threadsOf(this.#pid), nice);
    this.#setSession();
  }

  #setSession(): void {
    clearTimeout(this.#again);
    if (!this.#isRunning()) return;
    try {
      writeFileSync(`/proc/${this.#pid}/autogroup`, String(this.#nice + BEHIND_AGENT));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN')
        this.#again = setTimeout(() => this.#setSession(), AGAIN_MS).unref();
    }
  }
}

function threadsOf(pid: number): number[] {
  try {
    return readdirSync(`/proc/${pid}/task`).map(Number);
  } catch {
    return [pid];
  }
}

function renice(ids: readonly number[], nice: number): void {
  for (const id of ids) {
    try {
      setPriority(id, nice);
    } catch {
      // Raising the priority needs a privilege that most users lack.
    }
  }
}

/** Total time that a process has waited for a CPU, or 0 if unknown. */
export async function cpuWaitMs(pid: number): Promise<number> {
  const text = await readFile(`/proc/${pid}/schedstat`, 'utf8').catch(() => '');
  return Number(text.split(' ')[1] ?? 0) / 1e6;
}

/** Whether this user may give a process its normal priority back. */
export async function canRestoreCpuPriority(): Promise<boolean> {
  if (process.getuid?.() === 0) return true;
  const limits = await readFile('/proc/self/limits', 'utf8').catch(() => '');
  const soft = Number(/^Max nice priority\s+(\d+)/m.exec(limits)?.[1] ?? 0);
  return soft >= 20;
}
