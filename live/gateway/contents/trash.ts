import { mkdir, rename } from 'node:fs/promises';
import type { TrashEntry } from '../../api/trash.ts';
import { succeeds } from '../../async/succeeds.ts';
import type { OpenFolder } from '../../files/open-folder.ts';
import { Refusal } from '../http/responses.ts';
import { inFolder, type Named, namesIn } from './held-files.ts';

/** How long a deleted directory is kept. */
export const KEPT_MS = 7 * 86_400_000;
/** Name prefix of a deleted directory that could not be moved to a trash. */
const HIDDEN = '.nbos-deleted-';

/** Each Unix user has a trash, because several may write in one folder. */
function trashIn(folder: OpenFolder): Named {
  return { folder, name: `.nbos-trash-${process.getuid?.() ?? 0}` };
}

function deletedName(name: string): string {
  return `${Date.now()}-${name.slice(0, 50)}`;
}

/**
 * Moves a directory into the trash of the directory `top`. Rejects if that trash cannot be used,
 * for example because it is on another file system.
 */
export async function moveToTrash({ folder, name }: Named, top: OpenFolder): Promise<void> {
  const place = trashIn(top);
  await succeeds(mkdir(top.at(place.name), 0o700));
  await inFolder(place, async (trash) => {
    if ((await trash.stat()).uid !== process.getuid?.())
      throw new Refusal(403, `${place.name} belongs to another user`);
    await rename(folder.at(name), trash.at(deletedName(name)));
  });
}

/** Renames a directory to a hidden name. The fallback if no trash can be used. */
export function hideInPlace({ folder, name }: Named): Promise<void> {
  return rename(folder.at(name), folder.at(HIDDEN + deletedName(name)));
}

/**
 * Calls `visit` for each deleted directory in `folder` and in its trash, with its path relative to
 * `folder`. Never rejects.
 */
export async function forDeleted(
  folder: OpenFolder,
  most: number,
  visit: (deleted: Named, entry: TrashEntry) => Promise<unknown>,
): Promise<void> {
  const scan = async (holder: OpenFolder, prefix: string, below: string): Promise<void> => {
    for (const name of (await namesIn(holder, '', most)).filter((each) =>
      each.startsWith(prefix),
    )) {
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
  await succeeds(inFolder(trash, (inner) => scan(inner, '', `${trash.name}/`)));
}
