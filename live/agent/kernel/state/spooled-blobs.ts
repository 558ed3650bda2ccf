import { randomUUID } from 'node:crypto';
import { existsSync, linkSync, lstatSync, renameSync, unlinkSync } from 'node:fs';
import { constants, open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../../../core/errors.ts';
import type { Blob } from '../../../protocol/log/entries.ts';
import { cacheBlobHash } from '../../blobs/hash-cache.ts';

/** The directories through which a kernel's blobs pass. */
export interface BlobSpoolFolders {
  /** Where the process writes blobs. User code can write anything here. */
  spool: string;
  /** Where the process reads blobs. It does not write a blob again that exists here. */
  shown: string;
  /** The host's blob directory, to which only the agent writes. */
  blobs: string;
}

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
const BLOBS_PER_ITERATION = 32;

/**
 * Moves blob files from the directory where the kernel's process wrote them to the host's blob
 * directory. Throws `kernel-failed` if a blob is not a regular file.
 */
export async function moveSpooledBlobs(
  folders: BlobSpoolFolders,
  blobs: readonly Blob[],
): Promise<void> {
  let taken = 0;
  for (const hash of new Set(blobs.map((blob) => blob.hash))) {
    await takeBlob(folders, hash);
    // Yield to the event loop: known blobs are handled synchronously, and there may be thousands.
    if (++taken % BLOBS_PER_ITERATION === 0) await new Promise(setImmediate);
  }
}

async function takeBlob(folders: BlobSpoolFolders, hash: string): Promise<void> {
  const [from, target] = [join(folders.spool, hash), join(folders.blobs, hash)];
  const part = `${target}.${randomUUID().slice(0, 8)}.part`;
  try {
    // Use link() rather than rename(): link() refuses directories, and does not follow symlinks.
    linkSync(from, part);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return takeAgain(folders, hash);
    await copyFile(from, part);
  }
  // Check the file type only after linking, because the kernel cannot swap the file at this path.
  const found = lstatSync(part);
  const isFile = found.isFile();
  // Trust the file's hash, which the Python helper has just computed. User code that forges a blob
  // corrupts only its own kernel's state.
  if (isFile) cacheBlobHash(found, hash);
  if (isFile) renameSync(part, target);
  else unlinkSync(part);
  await unlink(from).catch(() => undefined);
  if (!isFile) throw noFile(from);
}

/**
 * Handles ENOENT when linking a blob from the spool. Either the blob was already moved with earlier
 * changes, or the host has since deleted it. A missing directory stays missing: its kernel is gone.
 */
async function takeAgain(folders: BlobSpoolFolders, hash: string): Promise<void> {
  const { shown, blobs } = folders;
  const target = join(blobs, hash);
  if (existsSync(target)) return;
  if (!existsSync(join(shown, hash)))
    throw new NbosError('blob-lost', `${target} was deleted just as a variable needed it again`);
  linkSync(join(shown, hash), target);
}

/** Fallback for when a hard link is impossible, as across file systems. */
async function copyFile(from: string, to: string): Promise<void> {
  const source = await open(from, O_RDONLY | O_NOFOLLOW | O_NONBLOCK).catch(() => {
    throw noFile(from);
  });
  try {
    const found = await source.stat();
    if (!found.isFile()) throw noFile(from);
    const target = await open(to, 'wx', 0o600);
    // The process may keep writing, so stop at the size seen above.
    const reading = source.createReadStream({ autoClose: false, start: 0, end: found.size });
    await pipeline(reading, target.createWriteStream());
  } catch (error) {
    await unlink(to).catch(() => undefined);
    throw error;
  } finally {
    await source.close();
  }
}

function noFile(path: string): NbosError {
  return new NbosError('kernel-failed', `${path}: a buffer of a record is no file`);
}
