import { chmod, chown, mkdir } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { OpenFolder } from '../../../util/files/open-folder.ts';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import { HttpError } from '../http/responses.ts';
import type { WorkspaceSettings } from '../users/folders.ts';
import { withOpenFolder } from './folder-trees.ts';

/** Where a trash lies so that its user's code and git do not find the deleted files. */

/** At the top of the workspace, beside the directories of users. */
const BESIDE_HOMES = '.nbos-trash';

/** A directory outside a user's files that only that user's trash uses. */
export interface TrashFolder {
  /** names the place in records and in the paths of entries; no path in the workspace begins so */
  id: `/${string}`;
  /** a directory that exists, and whose path no other user can change */
  base: string;
  /** a directory of root's in `base`, which `names` are below */
  shared?: string;
  /** the directories below `base`, which are made when needed */
  names: readonly string[];
}

/** The places for a user without a Unix account, best first. `home` is '' for the whole workspace. */
export function trashFoldersOf(
  { folder, reached, data }: WorkspaceSettings,
  home: string,
): TrashFolder[] {
  const names = ['trash', home === '' ? 'workspace' : `user-${home}`];
  const inData: TrashFolder[] = data === undefined ? [] : [{ id: '/data', base: data, names }];
  if (home !== '')
    return [...inData, { id: '/beside', base: reached, names: [BESIDE_HOMES, home] }];
  if (dirname(folder) === folder) return inData;
  const beside = [`${BESIDE_HOMES}-${process.getuid?.() ?? 0}`, basename(folder)];
  return [...inData, { id: '/beside', base: dirname(folder), names: beside }];
}

/** The place that `ensureTrashFolder` makes. */
export function accountTrashFolder(reached: string, { uid }: UnixAccount): TrashFolder {
  return { id: '/beside', base: reached, shared: BESIDE_HOMES, names: [`${uid}`] };
}

/** As root, makes an account's place beside the homes in the workspace `top`. */
export async function ensureTrashFolder(top: OpenFolder, { uid, gid }: UnixAccount): Promise<void> {
  await withOwnedFolder(top, [BESIDE_HOMES], true, async (all) => {
    await chmod(all.here, 0o711);
    await mkdir(all.at(`${uid}`), 0o700);
    await chown(all.at(`${uid}`), uid, gid);
  });
}

/**
 * Opens a place for `use`. With `device`, makes the place, and rejects if it would not be on that
 * file system.
 */
export async function withTrashFolder<T>(
  { base, shared, names }: TrashFolder,
  use: (place: OpenFolder) => Promise<T>,
  device?: number,
): Promise<T> {
  const top = await OpenFolder.open(base);
  try {
    if (device !== undefined && (await top.stat()).dev !== device)
      throw new HttpError(400, `${base} is on another file system`);
    const enter = (folder: OpenFolder) => withOwnedFolder(folder, names, device !== undefined, use);
    if (shared === undefined) return await enter(top);
    return await withOpenFolder({ folder: top, name: shared }, async (all) => {
      if ((await all.stat()).uid !== 0)
        throw new HttpError(403, `${shared} does not belong to root`);
      return enter(all);
    });
  } finally {
    await top.close();
  }
}

/** Enters directories that must belong to this process's account, and follows no link. */
export async function withOwnedFolder<T>(
  folder: OpenFolder,
  [name, ...below]: readonly string[],
  makes: boolean,
  use: (inner: OpenFolder) => Promise<T>,
): Promise<T> {
  if (name === undefined) return use(folder);
  if (makes)
    await mkdir(folder.at(name), 0o700).catch((error) => {
      if (error.code !== 'EEXIST') throw error;
    });
  return withOpenFolder({ folder, name }, async (inner) => {
    if ((await inner.stat()).uid !== process.getuid?.())
      throw new HttpError(403, `${name} belongs to another user`);
    return withOwnedFolder(inner, below, makes, use);
  });
}
