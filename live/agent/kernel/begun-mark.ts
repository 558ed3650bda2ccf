import { closeSync, existsSync, linkSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 5;
const EMPTY_FILE = '.mark';

/**
 * A file that is there until a cell's code begins: the helper takes it away right before. While it
 * is there, nothing of the cell has run. Without it, for whatever reason, the cell counts as begun.
 */
export class BegunMark {
  #file = '';

  /** For a cell that is about to be sent. */
  set(spool: string, record: string): void {
    this.#file = '';
    const file = join(spool, `${record}.waiting`);
    try {
      create(file, join(spool, EMPTY_FILE));
      this.#file = file;
    } catch {
      // No room for it.
    }
  }

  /** For a cell of which it cannot be told. */
  clear(): void {
    this.#file = '';
  }

  get isThere(): boolean {
    return this.#file !== '' && existsSync(this.#file);
  }

  /** Resolves when the cell has begun, or after the limit. */
  async gone(limitMs: number): Promise<void> {
    const until = performance.now() + limitMs;
    while (this.isThere && performance.now() < until) await sleep(POLL_MS);
  }
}

/** A second name for an empty file costs far less than a new file. */
function create(file: string, empty: string): void {
  if (isLinked(empty, file)) return;
  closeSync(openSync(file, 'wx', 0o600));
  isLinked(file, empty);
}

function isLinked(existing: string, name: string): boolean {
  // Other systems follow a symlink that the kernel has put there.
  if (process.platform !== 'linux') return false;
  try {
    linkSync(existing, name);
    return true;
  } catch {
    return false;
  }
}
