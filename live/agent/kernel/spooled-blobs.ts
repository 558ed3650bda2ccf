import { randomUUID } from 'node:crypto';
import { existsSync, linkSync, lstatSync, mkdirSync, renameSync, unlinkSync } from 'node:fs';
import { constants, open, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../../core/errors.ts';
import type { Blob } from '../../log/entries.ts';
import { noteChecked } from '../blobs/checked.ts';

/** Ways of a kernel's blobs. */
export interface BlobFolders {
  /** where the process writes them, and user code whatever it likes */
  spool: string;
  /** where the process reads blobs; it writes no blob again that is there */
  shown: string;
  /** the host's: only its agent writes here */
  blobs: string;
}

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
const BLOBS_A_TURN = 32;

/**
 * Brings the blobs of a record from the spool to the host's folder. Throws `kernel-failed` when one
 * is no plain file.
 */
export async function takeBlobs(folders: BlobFolders, blobs: readonly Blob[]): Promise<void> {
  let taken = 0;
  for (const hash of new Set(blobs.map((blob) => blob.hash))) {
    await takeBlob(folders, hash);
    // A blob that the host has already is passed without a wait, and a record may name thousands.
    if (++taken % BLOBS_A_TURN === 0) await new Promise(setImmediate);
  }
}

async function takeBlob(folders: BlobFolders, hash: string): Promise<void> {
  const [from, target] = [join(folders.spool, hash), join(folders.blobs, hash)];
  const part = `${target}.${randomUUID().slice(0, 8)}.part`;
  try {
    // A second name, and not a move: a folder gets none, and what a link leads to is not touched.
    linkSync(from, part);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return takeAgain(folders, hash);
    await copyFile(from, part);
  }
  // Only now it has a name that the process cannot give to another thing.
  const found = lstatSync(part);
  const isFile = found.isFile();
  // The helper has just hashed it. Code that forges a blob spoils only its own kernel's state.
  if (isFile) noteChecked(found, hash);
  if (isFile) renameSync(part, target);
  else unlinkSync(part);
  await unlink(from).catch(() => undefined);
  if (!isFile) throw noFile(from);
}

/** What an earlier record has brought; or the host's folder has gone since, or the blob in it. */
async function takeAgain(folders: BlobFolders, hash: string): Promise<void> {
  const { spool, shown, blobs } = folders;
  const target = join(blobs, hash);
  if (existsSync(target)) return;
  const isNew = !existsSync(blobs);
  mkdirSync(blobs, { recursive: true, mode: 0o700 });
  if (isNew && existsSync(join(spool, hash))) return takeBlob(folders, hash);
  if (shown === blobs) throw noFile(join(spool, hash));
  linkSync(join(shown, hash), target);
}

/** Where files cannot have second names, or not on another disk. */
async function copyFile(from: string, to: string): Promise<void> {
  const source = await open(from, O_RDONLY | O_NOFOLLOW | O_NONBLOCK).catch(() => {
    throw noFile(from);
  });
  try {
    const found = await source.stat();
    if (!found.isFile()) throw noFile(from);
    const target = await open(to, 'wx', 0o600);
    // The process may write on: no more is read than was there.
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
