import { statfsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import pLimit from 'p-limit';
import { planHistoryTrims, unnamedStatesBudget } from '../../protocol/log/undo-history.ts';
import { MIN_FREE_BYTES_FOR_LOGS } from '../blobs/spare-disk.ts';
import type { ReplicaHandle } from '../interfaces.ts';
import type { ProcessLogger } from '../kernel/launcher.ts';
import { tryOrDefault } from '../kernel/process-tree/process-tree.ts';

type Kernel = Pick<ReplicaHandle, 'kernel' | 'unnamedBytes' | 'propose'>;

const MB = 2 ** 20;
/** Freed in addition, so that the next file fits too. Grows fourfold after each failure. */
const SPARE_BYTES = 16 * MB;
const POLL_MS = 5_000;
/** Longest wait until hosts and store have deleted the files of dropped states. */
const FREED_MS = 5_000;
const FREED_POLL_MS = 50;

/** Drops unnamed undo states as this host's disk fills, or the store is full. No method rejects. */
export class UndoStatePruner {
  readonly #folder: string;
  readonly #each: (work: (kernel: Kernel) => void) => void;
  readonly #log: ProcessLogger;
  readonly #queue = pLimit(1);
  #pollAt = 0;

  constructor(folder: string, each: (work: (kernel: Kernel) => void) => void, log: ProcessLogger) {
    this.#folder = folder;
    this.#each = each;
    this.#log = log;
  }

  /** Call often. Keeps the states within their share of the disk, which other programs fill too. */
  poll(): void {
    if (performance.now() < this.#pollAt || this.#queue.activeCount > 0) return;
    this.#pollAt = performance.now() + POLL_MS;
    const holders = this.#holders('');
    const held = holders.reduce((sum, [, bytes]) => sum + bytes, 0);
    const excess = held - unnamedStatesBudget(held, this.#free());
    if (holders.length === 0) return;
    if (this.#free() < MIN_FREE_BYTES_FOR_LOGS) void this.onDisk('', 0);
    else if (excess > SPARE_BYTES) void this.#queue(() => this.#drop(holders, 1, excess));
  }

  /**
   * Makes room for a file of `bytes` that `kernel` could not write; with 0, only for logs. Drops
   * nothing if the file would still not fit. Resolves true if writing is worth another try.
   */
  async onDisk(kernel: string, bytes: number, failures = 0): Promise<boolean> {
    const lacking = (): number => bytes + MIN_FREE_BYTES_FOR_LOGS - this.#free();
    // A write that failed in spite of free space has hit a quota of the file system.
    const looksFree = lacking() <= 0;
    if (looksFree && (bytes === 0 || this.#queue.activeCount > 0))
      return bytes > 0 && this.#queue(() => true);
    return this.#queue(async () => {
      const min = looksFree ? bytes : lacking();
      if (min <= 0) return true;
      // Only the kernel's own word shows a quota, so it costs other kernels nothing.
      const holders = this.#holders(kernel).filter(
        ([each]) => !looksFree || each.kernel === kernel,
      );
      if (!(await this.#drop(holders, min, min + SPARE_BYTES * 4 ** failures))) return false;
      const until = performance.now() + FREED_MS;
      while ((looksFree || lacking() > 0) && performance.now() < until) await sleep(FREED_POLL_MS);
      return true;
    });
  }

  /** Frees up to `bytes` in the store, which does not tell how much it lacks. */
  inStore(kernel: string, bytes: number): void {
    if (this.#queue.activeCount === 0)
      void this.#queue(() => this.#drop(this.#holders(kernel), 1, bytes + MB));
  }

  async #drop(holders: [Kernel, number][], min: number, bytes: number): Promise<boolean> {
    if (holders.reduce((sum, [, has]) => sum + has, 0) < min) return false;
    const trims = planHistoryTrims(holders, bytes);
    const kernels = trims.map(([each]) => each.kernel);
    this.#log.warn(
      { kernels, bytes },
      'unnamed undo states are dropped, because the disk or the store is short of space',
    );
    const results = await Promise.allSettled(
      trims.map(async ([each, entry]) => each.propose([entry])),
    );
    return results.some(({ status }) => status === 'fulfilled');
  }

  /** The kernels that have unnamed states, with their bytes: `first`, then the largest. */
  #holders(first: string): [Kernel, number][] {
    const all: [Kernel, number][] = [];
    this.#each((kernel) => all.push([kernel, kernel.unnamedBytes()]));
    const rank = ([{ kernel }, bytes]: [Kernel, number]): number =>
      kernel === first ? Number.MAX_VALUE : bytes;
    return all.filter(([, bytes]) => bytes > 0).sort((a, b) => rank(b) - rank(a));
  }

  #free(): number {
    const disk = tryOrDefault(() => statfsSync(this.#folder), undefined);
    return disk?.blocks ? disk.bavail * disk.bsize : Number.POSITIVE_INFINITY;
  }
}
