import { chmod, lstat, mkdir } from 'node:fs/promises';
import { extname } from 'node:path';
import { succeeds } from '../../../util/async/succeeds.ts';
import type { DirectoryEntryRef } from '../../../util/files/folder-relative-files.ts';
import { withOpenFolder } from './folder-trees.ts';

/** Each file has one checkpoint, stored where Jupyter Server stores it. */

export const CHECKPOINT_ID = 'checkpoint';
const FOLDER = '.ipynb_checkpoints';

/** Calls `use` with the checkpoint's location. Rejects with ENOENT if its folder is missing. */
export function withCheckpointLocation<T>(
  file: DirectoryEntryRef,
  use: (place: DirectoryEntryRef) => Promise<T>,
): Promise<T> {
  const extension = extname(file.name);
  const stem = file.name.slice(0, file.name.length - extension.length);
  const name = `${stem}-${CHECKPOINT_ID}${extension}`;
  return withOpenFolder({ folder: file.folder, name: FOLDER }, (folder) => use({ folder, name }));
}

/** When the checkpoint was made; undefined when there is none. */
export async function checkpointTime(file: DirectoryEntryRef): Promise<Date | undefined> {
  const found = await withCheckpointLocation(file, ({ folder, name }) =>
    lstat(folder.at(name)),
  ).catch(() => undefined);
  return found?.isFile() ? found.mtime : undefined;
}

/**
 * Creates the checkpoint directory with its parent's mode, so that everyone who can save a file
 * there can also make checkpoints.
 */
export async function makeCheckpointFolder({ folder }: DirectoryEntryRef): Promise<void> {
  if (!(await succeeds(mkdir(folder.at(FOLDER), 0o700)))) return;
  const { mode } = await folder.stat();
  await withOpenFolder({ folder, name: FOLDER }, (made) => chmod(made.here, mode & 0o7777));
}
