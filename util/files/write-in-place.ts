import { constants, type Stats } from 'node:fs';
import { type FileHandle, lstat, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { succeeds } from '../async/succeeds.ts';
import { randomTemporaryName, syncFolder } from './atomic-write.ts';
import { lockFile } from './file-lock.ts';
import {
  createFile,
  type DirectoryEntryRef,
  type FileContent,
  isWritable,
  KEEP_PRIVATE_PERMISSIONS,
  readChunks,
  replaceFile,
  samePermissionsAs,
  withFile,
} from './folder-relative-files.ts';
import { OpenFolder } from './open-folder.ts';

/**
 * How the gateway and `nbos exec` read and change users' files. A notebook is locked meanwhile, and
 * is recovered from its backup if its writer was killed.
 */

/**
 * A notebook's first byte while it is being written. Without this mark, half of the new content and
 * half of the old could pass for a valid notebook.
 */
const TORN = Uint8Array.of(0);

type Use<Result> = (file: FileHandle, stats: Stats) => Promise<Result>;

/** The file's backup during a save, under the name that Jupyter Server uses and looks for. */
export function backupFileOf({ folder, name }: DirectoryEntryRef): DirectoryEntryRef {
  return { folder, name: `.~${name}` };
}

function isNotebook({ name }: DirectoryEntryRef): boolean {
  return name.endsWith('.ipynb');
}

/** Opens a file for reading. Of a notebook whose writer was killed, `use` gets the backup. */
export function withFileOrItsBackup<Result>(
  place: DirectoryEntryRef,
  use: Use<Result>,
): Promise<Result> {
  return withLock(place, 'read', async (file, stats) =>
    (await isTorn(place, file)) ? withFile(backupFileOf(place), use) : use(file, stats),
  );
}

/**
 * Saves what `contentFor` returns into the existing file, so that its inode, owner, mode, ACL and
 * hard links stay. The old content is copied to a backup first, and put back if the save fails.
 * Without room for the backup, the file is not touched. Unless `keepsLinks`, a file with hard links
 * is replaced instead. Returns the file's new status, or undefined if it was not saved in place.
 */
export function changeInPlace(
  place: DirectoryEntryRef,
  { keepsLinks }: { keepsLinks: boolean },
  contentFor: Use<FileContent | undefined>,
): Promise<Stats | undefined> {
  return withLock(place, 'write', async (file, stats) => {
    if (stats.nlink > 1 && !keepsLinks) {
      const whole = (await isTorn(place, file))
        ? withFile(backupFileOf(place), contentFor)
        : undefined;
      const content = await (whole ?? contentFor(file, stats));
      return content && void (await replaceFile(place, content, samePermissionsAs(file, stats)));
    }
    if (await isTorn(place, file)) {
      const backup = backupFileOf(place);
      await withFile(backup, (old, { size }) => overwrite(place, file, readChunks(old, size)));
      await discard(backup);
    }
    const content = await contentFor(file, await file.stat());
    if (content === undefined) return undefined;
    await saveWithBackup(place, file, content);
    return file.stat();
  });
}

async function withLock<Result>(
  place: DirectoryEntryRef,
  kind: 'read' | 'write',
  use: Use<Result>,
): Promise<Result> {
  const flags = kind === 'read' ? constants.O_RDONLY : constants.O_RDWR;
  if (!isNotebook(place)) return withFile(place, use, flags);
  const lockAndUse = async (file: FileHandle): Promise<{ result: Result } | undefined> => {
    await lockFile(file, place.name, kind);
    const stats = await file.stat();
    // An editor or git may have replaced the file while this process waited for the lock.
    return stats.nlink > 0 || (await lstat(place.folder.rawAt(place.name))).ino === stats.ino
      ? { result: await use(file, stats) }
      : undefined;
  };
  const done = await withFile(place, lockAndUse, flags);
  return done === undefined ? withLock(place, kind, use) : done.result;
}

/** Whether a notebook's writer was killed, and has left a backup that this process can read. */
async function isTorn(place: DirectoryEntryRef, file: FileHandle): Promise<boolean> {
  if (!isNotebook(place)) return false;
  const { buffer, bytesRead } = await file.read(Buffer.alloc(1), 0, 1, 0);
  return (
    bytesRead === 1 &&
    buffer.equals(TORN) &&
    succeeds(withFile(backupFileOf(place), async () => {}))
  );
}

async function saveWithBackup(
  place: DirectoryEntryRef,
  file: FileHandle,
  content: FileContent,
): Promise<void> {
  const { size } = await file.stat();
  const isBeside = await isWritable({ ...place, name: '' });
  const folder = isBeside ? place.folder : await OpenFolder.open(tmpdir());
  const usualName = place.folder.rawAt(backupFileOf(place).name);
  // A backup left by a crash may be the only intact version, so keep it until the end.
  const earlier = { folder: place.folder, name: randomTemporaryName() };
  const hasEarlier = await succeeds(rename(usualName, place.folder.rawAt(earlier.name)));
  try {
    const usual = isBeside && (await tryBackup(backupFileOf(place), file, size));
    const backup = usual || (await makeBackup({ folder, name: randomTemporaryName() }, file, size));
    await overwriteOrRestore(place, file, content, backup);
    await discard(backup);
    if (hasEarlier) await discard(earlier);
  } catch (error) {
    if (hasEarlier) await succeeds(rename(place.folder.rawAt(earlier.name), usualName));
    throw error;
  } finally {
    if (!isBeside) await folder.close();
  }
}

/** Copies the file to `backup`. Resolves with false if that name is taken or too long. */
function tryBackup(
  backup: DirectoryEntryRef,
  file: FileHandle,
  size: number,
): Promise<DirectoryEntryRef | false> {
  return makeBackup(backup, file, size).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EEXIST' || error.code === 'ENAMETOOLONG') return false;
    throw error;
  });
}

async function makeBackup(
  backup: DirectoryEntryRef,
  file: FileHandle,
  size: number,
): Promise<DirectoryEntryRef> {
  try {
    await createFile(backup, readChunks(file, size), KEEP_PRIVATE_PERMISSIONS);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') await discard(backup);
    throw error;
  }
  // Ignore a failed sync: syncing needs read permission, which a writable directory may lack.
  await succeeds(syncFolder(backup.folder.here));
  return backup;
}

/**
 * Overwrites the file, and restores its old content from `backup` if that fails. If the restore
 * fails too, the backup file is kept.
 */
function overwriteOrRestore(
  place: DirectoryEntryRef,
  file: FileHandle,
  content: FileContent,
  backup: DirectoryEntryRef,
) {
  // Open the backup first: others who can write in the folder could swap it.
  return withFile(backup, async (old, { size }) => {
    try {
      await overwrite(place, file, content);
    } catch (error) {
      await file.truncate(size);
      await overwrite(place, file, readChunks(old, size));
      await discard(backup);
      throw error;
    }
  });
}

/**
 * Overwrites the file's content, and truncates it only afterwards. If the write fails, the file
 * thus still has the disk blocks needed to put its old content back.
 */
async function overwrite(
  place: DirectoryEntryRef,
  file: FileHandle,
  content: FileContent,
): Promise<void> {
  let size = 0;
  let first: Uint8Array | undefined;
  for await (const piece of content instanceof Uint8Array ? [content] : content) {
    let at = 0;
    if (size === 0 && piece.length > 0 && isNotebook(place)) {
      first = piece.subarray(0, ++at);
      await file.write(TORN, 0, 1, 0);
    }
    while (at < piece.length)
      at += (await file.write(piece, at, piece.length - at, size + at)).bytesWritten;
    size += piece.length;
  }
  await file.truncate(size);
  if (first !== undefined) await file.write(first, 0, 1, 0);
  await file.sync();
}

async function discard({ folder, name }: DirectoryEntryRef): Promise<void> {
  await succeeds(rm(folder.at(name), { force: true }));
}
