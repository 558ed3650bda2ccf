import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * Marks hibernated kernels with one file each, so that a restarted host does not start the
 * processes of all idle kernels at once.
 */
export class HibernationMarkers {
  readonly #folder: string;

  constructor(folder: string) {
    this.#folder = join(folder, 'resting');
  }

  has(kernel: string): boolean {
    return existsSync(join(this.#folder, kernel));
  }

  /**
   * Creates the file that marks a kernel as hibernated. Errors are ignored: without the file, the
   * agent merely starts a needless process after its next restart.
   */
  async add(kernel: string): Promise<void> {
    await writeFile(join(this.#folder, kernel), '', { mode: 0o600 }).catch(() => undefined);
  }

  async remove(kernel: string): Promise<void> {
    await rm(join(this.#folder, kernel), { force: true });
  }
}
