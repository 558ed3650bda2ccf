import { constants, type Stats } from 'node:fs';
import { type FileHandle, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { succeeds } from '../../async/succeeds.ts';
import { OpenFolder } from '../../files/open-folder.ts';
import { syncFolder } from '../../files/write-whole.ts';
import {
  type Content,
  create,
  isWritable,
  KEEP_PRIVATE,
  type Named,
  partName,
  piecesOf,
  replace,
  sameRightsAs,
  withFile,
} from './held-files.ts';

/** The file's backup during a save, under the name that Jupyter Server uses and looks for. */
export function backupOf({ folder, name }: Named): Named {
  return { folder, name: `.~${name}` };
}

/**
 * Saves into the existing file, so that its owner, mode, ACL and hard links stay. The old content
 * is copied to a backup first, and put back if the save fails. Without room for the backup, the
 * file is not touched. Unless `keepsLinks`, a file with hard links is replaced instead.
 */
export function saveInPlace(place: Named, content: Content, keepsLinks: boolean): Promise<void> {
  const save = async (file: FileHandle, stats: Stats): Promise<void> => {
    const { size, nlink } = stats;
    if (nlink > 1 && !keepsLinks) return replace(place, content, sameRightsAs(file, stats));
    const isBeside = await isWritable({ ...place, name: '' });
    const folder = isBeside ? place.folder : await OpenFolder.open(tmpdir());
    try {
      // A backup left by a crash may be the only intact version, so keep it until the end.
      const usual = isBeside && (await tryBackup(backupOf(place), file, size));
      const backup = usual || (await makeBackup({ folder, name: partName() }, file, size));
      await overwriteOrRestore(file, content, backup);
      await discard(backup);
      if (!usual && isBeside) await discard(backupOf(place));
    } finally {
      if (!isBeside) await folder.close();
    }
  };
  return withFile(place, save, constants.O_RDWR);
}

/** Copies the file to `backup`. Resolves with false if that name is taken or too long. */
function tryBackup(backup: Named, file: FileHandle, size: number): Promise<Named | false> {
  return makeBackup(backup, file, size).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EEXIST' || error.code === 'ENAMETOOLONG') return false;
    throw error;
  });
}

async function makeBackup(backup: Named, file: FileHandle, size: number): Promise<Named> {
  try {
    await create(backup, piecesOf(file, size), KEEP_PRIVATE);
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
function overwriteOrRestore(file: FileHandle, content: Content, backup: Named): Promise<void> {
  // Open the backup first: others who can write in the folder could swap it.
  return withFile(backup, async (old, { size }) => {
    try {
      await overwrite(file, content);
    } catch (error) {
      await file.truncate(size);
      await overwrite(file, piecesOf(old, size));
      await discard(backup);
      throw error;
    }
  });
}

/**
 * Overwrites the file's content, and truncates it only afterwards. If the write fails, the file
 * thus still has the disk blocks needed to put its old content back.
 */
async function overwrite(file: FileHandle, content: Content): Promise<void> {
  let size = 0;
  for await (const piece of content instanceof Uint8Array ? [content] : content) {
    for (let at = 0; at < piece.length; )
      at += (await file.write(piece, at, piece.length - at, size + at)).bytesWritten;
    size += piece.length;
  }
  await file.truncate(size);
  await file.sync();
}

async function discard({ folder, name }: Named): Promise<void> {
  await succeeds(rm(folder.at(name), { force: true }));
}
