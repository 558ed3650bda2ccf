import { statSync } from 'node:fs';
import {
  type FileHandle,
  link,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  stat,
  unlink,
} from 'node:fs/promises';
import { join } from 'node:path';
import pMap from 'p-map';
import { NbosError } from '../../../core/errors.ts';
import { syncFolder } from '../../../util/files/atomic-write.ts';
import { retryWithDiskBallast } from '../../../util/files/disk-ballast.ts';
import {
  appenderWithPeriodicSync,
  largeFileSyncLimiter,
} from '../../../util/files/large-file-sync.ts';
import { cacheBlobHash } from './hash-cache.ts';

/** In-memory metadata of a blob file. */
interface Known {
  bytes: number;
  /** Whether the blob's file has been synced to disk. */
  durable: boolean;
  /** The blob was in use at the last garbage collection. */
  kept: boolean;
  /** Garbage collection spares the blob until this performance.now(), even if it is unused. */
  until: number;
  /** A file modified after this time, in epoch ms, is a new copy with a grace period of its own. */
  seenAt: number;
}

/** The temporary file of an incoming blob. */
export interface IncomingBlobFile {
  path: string;
  file: FileHandle;
  /** Appends bytes to the temporary file. */
  write(piece: Uint8Array): Promise<void>;
}

/**
 * How long garbage collection spares a blob that is offered again while in use. One log entry may
 * drop the blob just before the next entry refers to it again.
 */
const AGAIN_MS = 5_000;
/**
 * Blob files synced concurrently, so that some are opened and closed while others wait for disk.
 */
const SETTLED_AT_ONCE = 4;

export const BLOB_HASH_PATTERN = /^[0-9a-f]{64}$/;
const KERNEL = /^[A-Za-z0-9_-]{1,64}$/;

/**
 * A host's blob files, at ROOT/KERNEL/HASH. A received file is complete and synced before it gets
 * that name.
 */
export class BlobFiles {
  readonly #root: string;
  readonly #freshMs: number;
  readonly #kernels = new Map<string, Map<string, Known>>();
  readonly #removing = new Map<string, Promise<void>>();
  #parts = 0;
  #full = false;

  /**
   * `freshMs`: how long garbage collection spares a new blob that no log entry refers to yet, in
   * addition to the running time of the current cell.
   */
  constructor(root: string, freshMs: number) {
    this.#freshMs = freshMs;
    this.#root = root;
  }

  directory(kernel: string): string {
    return join(this.#root, kernel);
  }

  path(kernel: string, hash: string): string {
    return join(this.#root, kernel, hash);
  }

  /** Whether the kernel id and the blob hash are safe to use in a file path. */
  static fits(kernel: string, hash: string): boolean {
    return KERNEL.test(kernel) && BLOB_HASH_PATTERN.test(hash);
  }

  /** Ids of the kernels that have a blob directory on this host. */
  async kernels(): Promise<string[]> {
    const names = await readdir(this.#root).catch(() => []);
    return names.filter((name) => KERNEL.test(name));
  }

  /** Creates the kernel's directory. Incoming blobs are accepted from now until `remove`. */
  async prepare(kernel: string): Promise<void> {
    const folder = this.directory(kernel);
    await retryWithDiskBallast(folder, () => mkdir(folder, { recursive: true, mode: 0o700 }));
  }

  /** Whether the blob exists. If so, also protects it from garbage collection for a while. */
  async has(kernel: string, hash: string): Promise<boolean> {
    const known = await this.#find(kernel, hash);
    if (known === undefined) return false;
    this.#touch(known);
    return true;
  }

  /** The blob's size, or undefined if it is missing. Does not delay garbage collection. */
  async size(kernel: string, hash: string): Promise<number | undefined> {
    return (await this.#find(kernel, hash))?.bytes;
  }

  /** Like `size`, but bypasses the cache and so notices files deleted by other programs. */
  async sizeOnDisk(kernel: string, hash: string): Promise<number | undefined> {
    const found = await stat(this.path(kernel, hash)).catch(() => undefined);
    if (found === undefined) this.#forKernel(kernel).delete(hash);
    return found?.size;
  }

  /**
   * Syncs blobs that a local kernel process has written. Rejects `blob-lost` if one is missing or
   * has the wrong size, and `disk-full` or `file-unwritable` if the disk fails.
   */
  async settle(kernel: string, blobs: readonly { hash: string; bytes: number }[]): Promise<void> {
    if (this.#full) throw toDiskWriteError('no space left (injected)', this.directory(kernel));
    let synced = false;
    const settleOne = async ({ hash, bytes }: (typeof blobs)[number]): Promise<void> => {
      const known = await this.#find(kernel, hash);
      if (known?.bytes !== bytes)
        throw new NbosError(
          'blob-lost',
          `${this.path(kernel, hash)} has ${known?.bytes ?? 0} bytes instead of ${bytes}`,
          'The variables of this cell cannot be saved; run it again.',
        );
      this.#touch(known);
      if (known.durable) return;
      const file = await open(this.path(kernel, hash), 'r+');
      try {
        await largeFileSyncLimiter(() => file.datasync());
      } catch (error) {
        throw toDiskWriteError((error as Error).message, this.path(kernel, hash));
      } finally {
        await file.close();
      }
      known.durable = true;
      synced = true;
    };
    await pMap(blobs, settleOne, { concurrency: SETTLED_AT_ONCE });
    if (synced) await syncFolder(this.directory(kernel));
  }

  /** Creates the temporary file for an incoming blob. `keep` renames it. */
  async createPart(kernel: string, hash: string): Promise<IncomingBlobFile> {
    if (this.#full) throw toDiskWriteError('no space left (injected)', this.directory(kernel));
    const path = `${this.path(kernel, hash)}.${process.pid}-${++this.#parts}.part`;
    // Fails if the directory is missing, which means that the kernel is not on this host.
    const file = await open(path, 'wx', 0o600);
    return { path, file, write: appenderWithPeriodicSync(file) };
  }

  /** Syncs, closes and renames a complete temporary file. The caller must have checked its hash. */
  async keep(kernel: string, hash: string, part: IncomingBlobFile, bytes: number): Promise<void> {
    try {
      if (this.#full) throw toDiskWriteError('no space left (injected)', part.path);
      await largeFileSyncLimiter(() => part.file.datasync());
      cacheBlobHash(await part.file.stat(), hash);
      await part.file.close();
      await this.#removing.get(`${kernel}/${hash}`);
      await rename(part.path, this.path(kernel, hash));
      await syncFolder(this.directory(kernel));
    } catch (error) {
      await this.discard(part);
      throw error instanceof NbosError
        ? error
        : toDiskWriteError((error as Error).message, part.path);
    }
    this.#received(kernel, hash, bytes);
  }

  /** Hard-links `source` as a temporary file and returns the path, or undefined on failure. */
  async linkPart(kernel: string, hash: string, source: string): Promise<string | undefined> {
    if (this.#full) return undefined;
    const path = `${this.path(kernel, hash)}.${process.pid}-${++this.#parts}.part`;
    try {
      await link(source, path);
      return path;
    } catch {
      return undefined;
    }
  }

  /** Gives files from `linkPart` their final names. Their content must be checked and durable. */
  async keepLinked(
    kernel: string,
    parts: readonly { hash: string; path: string; bytes: number }[],
  ): Promise<void> {
    const name = async ({ hash, path }: (typeof parts)[number]): Promise<void> => {
      await this.#removing.get(`${kernel}/${hash}`);
      await rename(path, this.path(kernel, hash));
      // rename() leaves both names in place if they are hard links to the same file.
      await unlink(path).catch(() => undefined);
    };
    await pMap(parts, name, { concurrency: SETTLED_AT_ONCE });
    await syncFolder(this.directory(kernel));
    for (const { hash, bytes } of parts) this.#received(kernel, hash, bytes);
  }

  #received(kernel: string, hash: string, bytes: number): void {
    const until = performance.now() + this.#freshMs;
    this.#forKernel(kernel).set(hash, {
      bytes,
      durable: true,
      kept: false,
      until,
      seenAt: Date.now() + 1,
    });
  }

  /**
   * Hard-links blobs from the directory of the kernel `origin` to `kernel`'s. Skips missing blobs.
   */
  async linkFrom(origin: string, kernel: string, hashes: readonly string[]): Promise<void> {
    const parts: { hash: string; path: string; bytes: number }[] = [];
    for (const hash of hashes) {
      if (!BlobFiles.fits(origin, hash) || !KERNEL.test(kernel)) continue;
      const path = await this.linkPart(kernel, hash, this.path(origin, hash));
      if (path !== undefined) parts.push({ hash, path, bytes: (await stat(path)).size });
    }
    if (parts.length > 0) await this.keepLinked(kernel, parts);
  }

  async discard(part: IncomingBlobFile): Promise<void> {
    await part.file.close().catch(() => undefined);
    await rm(part.path, { force: true });
  }

  /**
   * Garbage collection: deletes blobs that are not in `keep` and whose grace period is over.
   * Resolves true if others are still in their grace period.
   */
  async collect(kernel: string, keep: ReadonlySet<string>, cellMs: number): Promise<boolean> {
    const asOf = performance.now() - cellMs;
    const names = await readdir(this.directory(kernel)).catch(() => []);
    for (const name of names) {
      if (name.endsWith('.part')) await this.#removeOld(join(this.directory(kernel), name));
      else if (BLOB_HASH_PATTERN.test(name))
        await this.#consider(kernel, name, keep.has(name), asOf);
    }
    return names.some((name) => !keep.has(name) && this.#kernels.get(kernel)?.has(name));
  }

  async remove(kernel: string): Promise<void> {
    if (!KERNEL.test(kernel)) return;
    this.#kernels.delete(kernel);
    await rm(this.directory(kernel), { recursive: true, force: true });
  }

  /** Turns the simulation of a full disk on or off. */
  setFull(full: boolean): void {
    this.#full = full;
  }

  async #consider(kernel: string, hash: string, used: boolean, asOf: number): Promise<void> {
    const known = await this.#find(kernel, hash);
    if (known === undefined) return;
    if (used) {
      if (!known.kept) known.until = Number.NEGATIVE_INFINITY;
      known.kept = true;
      return;
    }
    known.kept = false;
    if (asOf < known.until) return;
    // A kernel's process may have written the blob again, for a log entry that is still to come.
    const found = statSync(this.path(kernel, hash), { throwIfNoEntry: false });
    if (found !== undefined && found.mtimeMs > known.seenAt) {
      known.seenAt = found.mtimeMs;
      return this.#touch(known);
    }
    this.#forKernel(kernel).delete(hash);
    const key = `${kernel}/${hash}`;
    const removal = unlink(this.path(kernel, hash)).catch(() => undefined);
    this.#removing.set(key, removal);
    await removal;
    this.#removing.delete(key);
  }

  async #removeOld(path: string): Promise<void> {
    const found = await stat(path).catch(() => undefined);
    // Use ctime, because a new hard link to an old file has the old mtime.
    if (found !== undefined && Date.now() - found.ctimeMs > this.#freshMs)
      await rm(path, { force: true });
  }

  async #find(kernel: string, hash: string): Promise<Known | undefined> {
    await this.#removing.get(`${kernel}/${hash}`);
    const known = this.#forKernel(kernel).get(hash);
    if (known !== undefined) return known;
    const found = await stat(this.path(kernel, hash)).catch(() => undefined);
    if (found === undefined) return undefined;
    const age = Date.now() - found.mtimeMs;
    const until = performance.now() + this.#freshMs - age;
    const seen = { bytes: found.size, durable: false, kept: false, until, seenAt: found.mtimeMs };
    // A concurrent call may have found the blob first, and extended its grace period.
    const all = this.#forKernel(kernel);
    if (!all.has(hash)) all.set(hash, seen);
    return all.get(hash);
  }

  #touch(known: Known): void {
    const until = performance.now() + (known.kept ? AGAIN_MS : this.#freshMs);
    known.until = Math.max(known.until, until);
  }

  #forKernel(kernel: string): Map<string, Known> {
    return this.#kernels.getOrInsert(kernel, new Map());
  }
}

/** Converts a file system error to `disk-full` or `file-unwritable`. */
export function toDiskWriteError(reason: string, path: string): NbosError {
  const full = /no space|ENOSPC|EDQUOT/i.test(reason);
  return new NbosError(
    full ? 'disk-full' : 'file-unwritable',
    `${path}: ${reason}`,
    'Free space on this host, or repair its disk. Its replicas then resume automatically.',
  );
}
