import { readdirSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setPriority } from 'node:os';

/** Nice values: of who runs cells, of the standby that is next in line, of all that can wait. */
export const SHARES = { cells: 0, next: 3, later: 5 } as const;
/** How much later sessions come than their agent's: one that answers late delays all notebooks. */
const BEHIND_AGENT = 5;
/** Linux takes a new value for a session only so often, but for root. */
const AGAIN_MS = 110;

/**
 * How much of a busy CPU a kernel gets. Linux divides it among sessions first (autogroups), and
 * each kernel is one of its own: there the nice value of a process counts only beside what it
 * started itself, and the session has another.
 */
export class CpuShare {
  readonly #pid: number;
  readonly #isRunning: () => boolean;
  #nice: number = SHARES.cells;
  #again: NodeJS.Timeout | undefined;
  /** ends the head start of a cell */
  #headStart: NodeJS.Timeout | undefined;

  constructor(pid: number, isRunning: () => boolean) {
    this.#pid = pid;
    this.#isRunning = isRunning;
    this.#setSession();
  }

  set(nice: number): void {
    if (nice === this.#nice || !this.#isRunning()) return;
    this.#nice = nice;
    // Who may not raise a process again must not lower it.
    if (nice === SHARES.cells || process.getuid?.() === 0) renice(threadsOf(this.#pid), nice);
    this.#setSession();
  }

  /** A cell has begun, and somebody waits for it: for `ms` it comes before cells that run long. */
  headStart(ms: number): void {
    // Linux lets only root change sessions often enough to end every head start in time.
    if (ms === 0 || process.getuid?.() !== 0 || this.#headStart?.refresh()) return;
    this.#headStart = setTimeout(() => {
      this.#headStart = undefined;
      this.#setSession();
    }, ms).unref();
    this.#setSession();
  }

  #setSession(): void {
    clearTimeout(this.#again);
    if (!this.#isRunning()) return;
    const nice = this.#nice + (this.#headStart === undefined ? BEHIND_AGENT : 0);
    try {
      writeFileSync(`/proc/${this.#pid}/autogroup`, String(nice));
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
      // Raising a priority takes a right that most users do not have.
    }
  }
}

/** For how long a process has been waiting for a core in all, ms; 0 where that is not known. */
export async function waitedForCoreMs(pid: number): Promise<number> {
  const text = await readFile(`/proc/${pid}/schedstat`, 'utf8').catch(() => '');
  return Number(text.split(' ')[1] ?? 0) / 1e6;
}

/** Whether this user may give a process its normal priority back. */
export async function canPrioritize(): Promise<boolean> {
  if (process.getuid?.() === 0) return true;
  const limits = await readFile('/proc/self/limits', 'utf8').catch(() => '');
  const soft = Number(/^Max nice priority\s+(\d+)/m.exec(limits)?.[1] ?? 0);
  return soft >= 20;
}
