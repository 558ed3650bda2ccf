import { join } from 'node:path';
import type { Account } from '../../grants/grant.ts';
import type { KernelMeta } from '../../log/entries.ts';

/** Whose a kernel is, and what of the workspace that user may reach. */
export type KernelUser = Pick<KernelMeta, 'userId' | 'folders'>;

/** Whom a system belongs to that nobody else uses yet. */
export const OPERATOR: KernelUser = { userId: 'admin' };

export function userOf({ userId, folders }: KernelUser): KernelUser {
  return folders === undefined ? { userId } : { userId, folders };
}

/** What of the workspace is a user's; '' for all of it where there is no workspace. */
export interface UserPlace {
  /** folders that their kernels reach, their own first */
  readonly reached: readonly string[];
  /** what their kernels install: no other user's kernels load anything from here */
  readonly packages: string;
  /** where the first release kept the packages of all users; only for those who reach it */
  readonly earlierPackages?: string;
}

export function placeOf(
  workspace: string,
  { userId, folders }: KernelUser,
  account?: Account,
): UserPlace {
  if (workspace === '') return { reached: [''], packages: '' };
  // The top of the workspace may be closed to an account, or open to all the others.
  if (folders === undefined && account !== undefined)
    return {
      reached: [workspace],
      packages: account.folder && join(workspace, account.folder, '.nbos'),
    };
  if (folders === undefined) {
    const ours = join(workspace, '.nbos');
    return { reached: [workspace], packages: join(ours, userId), earlierPackages: ours };
  }
  const reached = folders.map((name) => join(workspace, name));
  return { reached, packages: join(reached[0] ?? workspace, '.nbos') };
}
