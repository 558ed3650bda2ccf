import { closeSync, existsSync, linkSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 5;
const EMPTY_FILE = '.mark';

/**
 * A marker file that the helper deletes just before it runs a cell's code. While the file exists,
 * none of the cell has run. If it is missing, for any reason, the cell counts as begun.
 */
export class CellStartMarker {
  #file = '';

  /** Creates the file that the Python helper deletes when it begins the cell about to be sent. */
  set(spool: string, record: string): void {
    this.#file = '';
    const file = join(spool, `${record}.waiting`);
    try {
      create(file, join(spool, EMPTY_FILE));
      this.#file = file;
    } catch {
      // The disk is probably full. Without the file, the agent assumes that the cell has begun.
    }
  }

  /** Stops tracking the file that shows a cell has not begun, so the next cell counts as begun. */
  clear(): void {
    this.#file = '';
  }

  get isThere(): boolean {
    return this.#file !== '' && existsSync(this.#file);
  }

  /** Resolves once the kernel has begun to run the cell's code, or after `limitMs`. */
  async gone(limitMs: number): Promise<void> {
    const until = performance.now() + limitMs;
    while (this.isThere && performance.now() < until) await sleep(POLL_MS);
  }
}

/** Creates the empty `file`, if possible as a hard link to `empty`, which is far cheaper. */
function create(file: string, empty: string): void {
  if (isLinked(empty, file)) return;
  closeSync(openSync(file, 'wx', 0o600));
  isLinked(file, empty);
}

function isLinked(existing: string, name: string): boolean {
  // On other systems link() would follow a symlink that the kernel has planted.
  if (process.platform !== 'linux') return false;
  try {
    linkSync(existing, name);
    return true;
  } catch {
    return false;
  }
}
