import { randomBytes } from 'node:crypto';
import { statSync, truncateSync } from 'node:fs';
import { appendFile, statfs } from 'node:fs/promises';
import { dirname, join, resolve, sep } from 'node:path';

const MB = 2 ** 20;
/** The reserve has its full size only on a disk with less free space than this. */
const LOW_BYTES = 16 * 2 ** 30;
/** The fraction of its full size that the reserve always has, because statfs shows no quota. */
const STANDING_SHARE = 1 / 16;
/** On a disk below this size, the reserve is smaller in proportion. */
const SMALL_DISK_BYTES = 1_280 * MB;
/** The reserve grows only while it leaves this much free. */
const LEFT_BYTES = 8 * MB;
/** Space is released in small steps, because the program that filled the disk may take it. */
const STEP_BYTES = MB / 4;
const REFILL_MS = 5_000;
/** Under a quota, a refill would take back the space at once, so it waits this long. */
const RELEASED_MS = 60_000;

/** The open reserves of this process. */
const reserves = new Set<DiskBallast>();

/** A file of random bytes that holds disk space. */
export class BallastFile {
  readonly file: string;
  readonly #fullBytes: number;
  #refillAt = 0;
  #isClosed = false;

  constructor(file: string, fullBytes: number) {
    this.file = file;
    this.#fullBytes = fullBytes;
  }

  get bytes(): number {
    return statSync(this.file, { throwIfNoEntry: false })?.size ?? 0;
  }

  /** Call periodically. Grows the reserve as far as the disk allows. Never rejects. */
  async refill(): Promise<void> {
    if (performance.now() < this.#refillAt) return;
    this.#refillAt = Number.POSITIVE_INFINITY;
    // A failure needs no report: the disk is full, and the next call tries again.
    await this.#fill().catch(() => undefined);
    this.#refillAt = performance.now() + REFILL_MS;
  }

  async #fill(): Promise<void> {
    const { blocks, bavail, bsize } = await statfs(dirname(this.file));
    const freeBytes = bavail * bsize;
    const share = freeBytes < LOW_BYTES ? (blocks * bsize) / SMALL_DISK_BYTES : STANDING_SHARE;
    const wanted = Math.floor(this.#fullBytes * Math.min(1, share));
    let lacking = Math.min(wanted - this.bytes, freeBytes - LEFT_BYTES);
    // Random bytes take their space also on a file system that compresses.
    for (; lacking > 0 && !this.#isClosed; lacking -= MB)
      await appendFile(this.file, randomBytes(Math.min(lacking, MB)), { mode: 0o600 });
  }

  /** Frees up to `bytes`. Returns false if nothing is left. */
  release(bytes: number): boolean {
    try {
      const held = this.bytes;
      this.#refillAt = Math.max(this.#refillAt, performance.now() + RELEASED_MS);
      if (held > 0) truncateSync(this.file, Math.max(0, held - bytes));
      return held > 0;
    } catch {
      return false;
    }
  }

  close(): void {
    this.#isClosed = true;
  }
}

/** Holds disk space in the file `ballast`, and releases it to writes that find the disk full. */
export class DiskBallast extends BallastFile {
  readonly folder: string;

  /** Until `close`, `retryWithDiskBallast` draws on this reserve for all files below `folder`. */
  constructor(folder: string, fullBytes: number) {
    super(join(folder, 'ballast'), fullBytes);
    this.folder = resolve(folder);
    reserves.add(this);
  }

  override close(): void {
    super.close();
    reserves.delete(this);
  }
}

export function isDiskFull(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return code === 'ENOSPC' || code === 'EDQUOT' || code === 'disk-full';
}

/** Repeats `write` while the disk is full and the reserve nearest to `path` has space to give. */
export async function retryWithDiskBallast<T>(path: string, write: () => Promise<T>): Promise<T> {
  for (let bytes = STEP_BYTES; ; bytes *= 2)
    try {
      return await write();
    } catch (error) {
      if (!isDiskFull(error) || !reserveFor(resolve(path))?.release(bytes)) throw error;
    }
}

function reserveFor(path: string): DiskBallast | undefined {
  const above = [...reserves].filter(({ folder }) => path.startsWith(folder + sep));
  return above.sort((a, b) => b.folder.length - a.folder.length)[0];
}
