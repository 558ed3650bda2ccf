import { rename, rmdir, unlink } from 'node:fs/promises';
import { z } from 'zod';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  createFile,
  type DirectoryEntryRef,
  withFile,
} from '../../../util/files/folder-relative-files.ts';
import type { OpenFolder } from '../../../util/files/open-folder.ts';
import type { TrashEntry } from '../../protocol/api/trash.ts';
import { HttpError } from '../http/responses.ts';
import { iterateFolderNames, listFolderNames, withOpenFolder } from './folder-trees.ts';
import { withOwnedFolder } from './trash-folders.ts';

/** How long a deleted file or directory is kept. */
export const TRASH_RETENTION_MS = 7 * 86_400_000;
/** Name prefix of a deleted entry that could not be moved to a trash. */
const HIDDEN = '.nbos-deleted-';
/** Name prefix of the record of a deletion, in its user's own trash. The time follows. */
const RECORD = '.from-';
const GITIGNORE = '.gitignore';
const MAX_SCANNED = 200_000;
const MAX_RECORD_BYTES = 8_192;
/** Leaves room for the prefixes within Linux's 255 bytes. */
const MAX_NAME_BYTES = 220;

/** A deleted entry's former path, and the directory or TrashFolder in which `forEachDeletedEntry` finds it. */
const DELETION = z.object({ from: z.string(), holder: z.string() });
export type DeletionRecord = z.infer<typeof DELETION>;

let lastTime = 0;

/** Each Unix user has a trash, because several may write in one folder. */
function trashIn(folder: OpenFolder): DirectoryEntryRef {
  return { folder, name: `.nbos-trash-${process.getuid?.() ?? 0}` };
}

/** Returns a unique timestamp, so that two deleted files never get the same name in the trash. */
export function uniqueDeletionTimestamp(): number {
  lastTime = Math.max(Date.now(), lastTime + 1);
  return lastTime;
}

function deletedName(name: string, time: number): string {
  return `${time}-${Buffer.from(name).toString('utf8', 0, MAX_NAME_BYTES)}`;
}

function inTrash(top: OpenFolder, use: (trash: OpenFolder) => Promise<void>): Promise<void> {
  return withOwnedFolder(top, [trashIn(top).name], true, async (trash) => {
    await hideFromGit(trash);
    await use(trash);
  });
}

async function hideFromGit(folder: OpenFolder): Promise<void> {
  await succeeds(createFile({ folder, name: GITIGNORE }, Buffer.from('*\n')));
}

/** Removes the trash of `top` if it is empty, and otherwise sees that git ignores it. */
export async function tidyTrash(top: OpenFolder): Promise<void> {
  const { name } = trashIn(top);
  const tidy = async (trash: OpenFolder): Promise<void> => {
    const names = await listFolderNames(trash, name, 1).catch(() => undefined);
    if (names?.every((each) => each === GITIGNORE) !== true) return hideFromGit(trash);
    await succeeds(unlink(trash.at(GITIGNORE)));
    await rmdir(top.at(name));
  };
  await succeeds(withOwnedFolder(top, [name], false, tidy));
}

/**
 * Moves an entry into the trash of the directory `top`. Rejects if that trash cannot be used, for
 * example because it is on another file system.
 */
export async function moveToTrash(
  place: DirectoryEntryRef,
  time: number,
  top: OpenFolder,
  former = place.name,
): Promise<void> {
  const { folder, name } = place;
  // Check first, so that no empty trash is left behind.
  if ((await top.stat()).dev !== (await folder.stat()).dev)
    throw new HttpError(400, `${name} is on another file system than this trash`);
  const move = (trash: OpenFolder) =>
    rename(folder.rawAt(name), trash.rawAt(deletedName(former, time)));
  return inTrash(top, move).catch((error) => {
    // A full disk has no room for a new trash, and emptying the trash must still find the entry.
    if (error.code === 'ENOSPC' || error.code === 'EDQUOT')
      return renameToHidden(top, place, time, former);
    throw error;
  });
}

/** Gives an entry a hidden name in `holder`. The fallback if no trash can be used. */
export function renameToHidden(
  holder: OpenFolder,
  { folder, name }: DirectoryEntryRef,
  time: number,
  former = name,
): Promise<void> {
  return rename(folder.at(name), holder.at(HIDDEN + deletedName(former, time)));
}

export function recordDeletion(
  top: OpenFolder,
  time: number,
  deletion: DeletionRecord,
): Promise<void> {
  const content = Buffer.from(JSON.stringify(deletion));
  return inTrash(top, (folder) => createFile({ folder, name: RECORD + time }, content));
}

/** The readable records in the trash of `top`, by time. */
export async function readDeletionRecords(
  top: OpenFolder,
  max: number,
): Promise<Map<number, DeletionRecord>> {
  const all = new Map<number, DeletionRecord>();
  const read = (place: DirectoryEntryRef) =>
    withFile(place, async (file) => {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(MAX_RECORD_BYTES));
      const deletion = DELETION.parse(JSON.parse(buffer.toString('utf8', 0, bytesRead)));
      all.set(Number(place.name.slice(RECORD.length)), deletion);
    });
  await succeeds(
    withOpenFolder(trashIn(top), async (folder) => {
      for (const name of await oldestNames(folder, RECORD, max))
        await succeeds(read({ folder, name }));
    }),
  );
  return all;
}

export async function forgetDeletion(top: OpenFolder, time: number): Promise<void> {
  await succeeds(withOpenFolder(trashIn(top), (folder) => unlink(folder.at(RECORD + time))));
}

/**
 * The first `most` names that consist of `prefix`, a time and any rest. A larger trash is handled
 * in parts, so that it can still be emptied.
 */
async function oldestNames(folder: OpenFolder, prefix: string, max: number): Promise<string[]> {
  const names: string[] = [];
  let seen = 0;
  for await (const name of iterateFolderNames(folder)) {
    if (name.startsWith(prefix) && /\d/.test(name.charAt(prefix.length))) names.push(name);
    if (++seen >= MAX_SCANNED) break;
  }
  return names.sort().slice(0, max);
}

/**
 * Calls `visit` for each deleted entry in `folder` and in its trash, with its path relative to
 * `folder`. Never rejects.
 */
export async function forEachDeletedEntry(
  folder: OpenFolder,
  max: number,
  visit: (deleted: DirectoryEntryRef, entry: TrashEntry) => Promise<unknown>,
): Promise<void> {
  const scan = async (holder: OpenFolder, prefix: string, below: string): Promise<void> => {
    for (const name of await oldestNames(holder, prefix, max)) {
      const [, time, former] = /^(\d{1,15})-(.*)/s.exec(name.slice(prefix.length)) ?? [];
      if (former === undefined) continue;
      const entry = {
        name: former,
        path: below + name,
        deletedAt: new Date(Number(time)).toJSON(),
      };
      await succeeds(visit({ folder: holder, name }, entry));
    }
  };
  const trash = trashIn(folder);
  await succeeds(scan(folder, HIDDEN, ''));
  await succeeds(withOpenFolder(trash, (inner) => scan(inner, '', `${trash.name}/`)));
}
