import { join } from 'node:path';
import type { UnixAccount } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';

/** A kernel's user, and the workspace folders that the user may access. */
export type KernelUser = Pick<KernelMeta, 'userId' | 'folders'>;

/** The user for whom processes and packages are prepared until another user starts a kernel. */
export const DEFAULT_KERNEL_USER: KernelUser = { userId: 'admin' };

export function kernelUserOf({ userId, folders }: KernelUser): KernelUser {
  return folders === undefined ? { userId } : { userId, folders };
}

/** A user's directories in the workspace. The paths are '' if there is no workspace. */
export interface UserDirectories {
  /** The directories that the user's kernels can access, the user's own first. */
  readonly reached: readonly string[];
  /** Where the user's kernels install packages. No other user's kernels load from here. */
  readonly packages: string;
  /**
   * The package directory that all users shared in the first release of NotebookOS. Set only if
   * this user can access it.
   */
  readonly earlierPackages?: string;
}

/** Works out which workspace directories a user's kernels can access, and where packages go. */
export function userDirectoriesOf(
  workspace: string,
  { userId, folders }: KernelUser,
  account?: UnixAccount,
): UserDirectories {
  if (workspace === '') return { reached: [''], packages: '' };
  // Put a Unix account's packages in its own folder: the workspace root may be unwritable for this
  // account, or writable for all others.
  if (folders === undefined && account !== undefined)
    return {
      reached: [workspace],
      packages: account.folder && join(workspace, account.folder, '.nbos'),
    };
  if (folders === undefined) {
    const ours = join(workspace, '.nbos');
    return { reached: [workspace], packages: join(ours, userId), earlierPackages: ours };
  }
  // The account's directory may have changed since the kernel was created.
  const names = account?.folder ? [account.folder, ...folders.slice(1)] : folders;
  const reached = names.map((name) => join(workspace, name));
  return { reached, packages: join(reached[0] ?? workspace, '.nbos') };
}
