import { chmod, chown, cp, lstat, mkdir, readdir, realpath, stat, symlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { succeeds } from '../../../../util/async/succeeds.ts';
import { OpenFolder } from '../../../../util/files/open-folder.ts';
import type { UnixAccount } from '../../../protocol/grants/kernel-rights-and-secrets.ts';
import { isInsideFolder } from '../../users/folders.ts';
import { withOpenFolder } from '../folder-trees.ts';

const SKELETON = '/etc/skel';

/**
 * Whether the workspace should have a link to this home. A workspace other than /home is meant to
 * be apart from the homes. A path such as /nonexistent stands for no home at all.
 */
export function needsLinkToHome(workspace: string, home: string): boolean {
  return workspace === '/home' && /^\/.+\/./.test(home) && !isInsideFolder(home, workspace);
}

/**
 * As root, gives an account its directory in the workspace `top`, if it has none. For a home on
 * another disk, that is a link. Returns whether a directory was created.
 */
export async function ensureHomeFolder(
  top: OpenFolder,
  workspace: string,
  account: UnixAccount,
): Promise<boolean> {
  const { home, folder } = account;
  if (!needsLinkToHome(workspace, home)) return makeOwned(top, folder, account);
  if (await succeeds(lstat(top.at(folder)))) return false;
  const isNew = await makeElsewhere(account).catch(() => false);
  const found = await stat(home).catch(() => undefined);
  // Without its home, the account gets a link that `checkHome` refuses until the disk is mounted.
  if (found !== undefined && found.uid !== account.uid) return makeOwned(top, folder, account);
  await symlink(home, top.at(folder));
  return isNew;
}

async function makeElsewhere(account: UnixAccount): Promise<boolean> {
  const parent = await OpenFolder.open(dirname(account.home));
  return makeOwned(parent, basename(account.home), account).finally(() => parent.close());
}

async function makeOwned(folder: OpenFolder, path: string, account: UnixAccount): Promise<boolean> {
  const [name = '', ...rest] = path.split('/');
  if (rest.length > 0)
    return withOpenFolder({ folder, name }, (next) => makeOwned(next, rest.join('/'), account));
  await mkdir(folder.at(name), 0o700);
  return withOpenFolder({ folder, name }, async (made) => {
    // Anyone who can write in the workspace could have swapped in another folder.
    if ((await made.stat()).uid !== 0 || (await readdir(made.here)).length > 0) return false;
    await chmod(made.here, 0o700);
    await chown(made.here, account.uid, account.gid);
    return true;
  });
}

/**
 * As the account, copies /etc/skel into its new directory, if that is its home. An entry that the
 * account may not read is left out.
 */
export async function copyEtcSkelToHome(
  workspace: string,
  { folder, home }: UnixAccount,
): Promise<void> {
  const real = (path: string): Promise<string> => realpath(path).catch(() => path);
  if (home === '' || (await real(home)) !== (await real(join(workspace, folder)))) return;
  const options = { recursive: true, force: false, verbatimSymlinks: true };
  for (const name of await readdir(SKELETON).catch(() => []))
    await succeeds(cp(join(SKELETON, name), join(home, name), options));
}
