import { mkdir, stat } from 'node:fs/promises';
import { join, relative, sep } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { succeeds } from '../../../util/async/succeeds.ts';
import type { User } from './known-users.ts';

/** The folder that all replicas of all kernels share, and which parts of it users see. */
export interface WorkspaceSettings {
  folder: string;
  /**
   * The path by which this process reaches the workspace. It differs from `folder` if the process
   * may not traverse the workspace's parent directories.
   */
  reached: string;
  /** every user sees the whole workspace */
  isShared: boolean;
  /** kernels cannot see the rest of this machine: they run in containers or on other machines */
  isContained: boolean;
  /** folders that /api/contents never shows, wherever they lie */
  hidden: readonly string[];
  /** the gateway's data directory; it holds the trash for files on the same file system */
  data?: string;
}

/** Folder at the top of the workspace that all users have in common. */
export const SHARED_FOLDER = 'shared';

/**
 * The top-level workspace folders that a user may access: the user's own and the shared one.
 * Undefined means the whole workspace, for administrators or if `isShared`.
 */
export function accessibleFoldersOf(
  { id, admin }: User,
  isShared: boolean,
): readonly string[] | undefined {
  return admin || isShared ? undefined : [id, SHARED_FOLDER];
}

/**
 * Creates missing folders. Does nothing if the workspace is not on this machine.
 * @throws NbosError file-unwritable
 */
export async function makeFolders(
  { folder, reached }: Pick<WorkspaceSettings, 'folder' | 'reached'>,
  names: readonly string[],
): Promise<void> {
  for (const name of names) {
    await mkdir(join(reached, name)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'EEXIST' || error.code === 'ENOENT') return;
      throw new NbosError(
        'file-unwritable',
        `${join(folder, name)} cannot be made: ${error.code}`,
        'The operator must make it, or let the gateway write in the workspace.',
      );
    });
  }
}

/**
 * Creates folders for users who have none, as after an upgrade from a single shared folder. Returns
 * a message for the operator, or '' if none was created.
 */
export async function createInitialFolders(
  settings: WorkspaceSettings,
  users: readonly User[],
): Promise<string> {
  const { folder, reached, isShared } = settings;
  const made: string[] = [];
  for (const user of users) {
    const names = accessibleFoldersOf(user, isShared);
    if (names === undefined || (await succeeds(stat(join(reached, user.id))))) continue;
    if (!(await succeeds(stat(reached)))) break;
    await makeFolders(settings, names);
    made.push(user.id);
  }
  if (made.length === 0) return '';
  return (
    `users have folders of their own in ${folder} now: ${made.join(', ')}. What else lies there is ` +
    "the administrators': move notebooks into these folders, or start with --shared-workspace"
  );
}

/** Whether `path` is `folder` or lies inside it. Does not resolve symbolic links. */
export function isInsideFolder(path: string, folder: string): boolean {
  const way = relative(folder, path);
  return way !== '..' && !way.startsWith(`..${sep}`);
}
