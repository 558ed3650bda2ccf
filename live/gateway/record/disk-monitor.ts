import { statfs } from 'node:fs/promises';
import type { Registry } from 'prom-client';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { DiskBallast } from '../../../util/files/disk-ballast.ts';
import type { FullDisk } from '../../protocol/api/full-disks.ts';
import { registerLabelledMetric } from './scraped-metrics.ts';

const POLL_MS = 10_000;
const NEARLY_FULL_BYTES = 1e9;
const FULL_BYTES = 1e6;
/** Disk space held for the lists of users, tokens and jobs. */
const RESERVE_BYTES = 16 * 2 ** 20;

type Disk = FullDisk['disk'];

/** Watches the free space of the gateway's data directory and of the workspace. */
export class DiskSpaceMonitor {
  readonly #freeBytes = new Map<Disk, number>();
  /** A hung network file system must not occupy more than one thread. */
  readonly #polling = new Set<Disk>();
  readonly #timer: PeriodicTimer;
  readonly #reserve: DiskBallast;

  constructor(folders: Record<Disk, string>, registry: Registry, measure = freeBytesAt) {
    const help = 'Free space of the workspace and of the data directory of the gateway';
    registerLabelledMetric(registry, 'disk', ['nbos_disk_free_bytes', help], () => this.#freeBytes);
    this.#reserve = new DiskBallast(folders.gateway, RESERVE_BYTES);
    const poll = (): void => {
      void this.#reserve.refill();
      for (const disk of ['gateway', 'workspace'] as const) {
        if (this.#polling.has(disk)) continue;
        this.#polling.add(disk);
        void measure(folders[disk])
          .catch(() => undefined)
          .then((bytes) => {
            this.#polling.delete(disk);
            if (bytes === undefined) this.#freeBytes.delete(disk);
            else this.#freeBytes.set(disk, bytes);
          });
      }
    };
    this.#timer = new PeriodicTimer(POLL_MS, poll).unref();
    poll();
  }

  nearlyFull(): FullDisk[] {
    return Array.from(this.#freeBytes, ([disk, freeBytes]) => ({ disk, freeBytes })).filter(
      ({ freeBytes }) => freeBytes < NEARLY_FULL_BYTES,
    );
  }

  isFull(disk: Disk): boolean {
    return (this.#freeBytes.get(disk) ?? FULL_BYTES) < FULL_BYTES;
  }

  close(): void {
    this.#timer.stop();
    this.#reserve.close();
  }
}

/** A disk without a free inode is full too. Some network file systems report no size. */
async function freeBytesAt(folder: string): Promise<number | undefined> {
  const { blocks, bavail, bsize, files, ffree } = await statfs(folder);
  if (blocks === 0) return undefined;
  return files > 0 && ffree === 0 ? 0 : bavail * bsize;
}
