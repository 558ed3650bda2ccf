import { mkdir, rename } from 'node:fs/promises';
import { succeeds } from '../../async/succeeds.ts';
import type { OpenFolder } from '../../files/open-folder.ts';
import { Refusal } from '../http/responses.ts';
import { inFolder, type Named, namesIn } from './held-files.ts';

/** How long a deleted directory is kept. */
const KEPT_MS = 7 * 86_400_000;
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

/** Calls `remove` for each expired directory in `folder` and in its trash. Never rejects. */
export async function forExpired(
  folder: OpenFolder,
  most: number,
  remove: (expired: Named) => Promise<void>,
): Promise<void> {
  const scan = async (holder: OpenFolder, prefix: string): Promise<void> => {
    for (const name of await namesIn(holder, '', most)) {
      const time = name.startsWith(prefix) ? /^(\d+)-/.exec(name.slice(prefix.length)) : null;
      if (time !== null && Number(time[1]) < Date.now() - KEPT_MS)
        await succeeds(remove({ folder: holder, name }));
    }
  };
  await succeeds(scan(folder, HIDDEN));
  await succeeds(inFolder(trashIn(folder), (trash) => scan(trash, '')));
}
