import { constants, openSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { supportsFolderHandles } from '../../util/files/open-folder.ts';
import { type DockerSettings, parseContainerUser } from '../agent/index.ts';
import type { GrantSettings } from '../protocol/grants/account-and-dataset-settings.ts';
import type { StoredClusterSettings } from '../site/cluster-file.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK } = constants;
/** The gateway's folders in the data directory. The rest belongs to the hosts. */
const OWN_FOLDERS = ['keys', 'gateway'];
/** Other users may traverse the data directory, but not list it. */
const PASSABLE = 0o711;

interface Described {
  docker?: DockerSettings | undefined;
  joins?: unknown;
  invitePort?: number;
  grants?: GrantSettings | undefined;
}

/**
 * Whether the gateway must drop root. If kernels are plain root processes, dropping it gains
 * nothing: any token already grants root access.
 */
export function mustDropPrivileges({ docker, joins, invitePort, grants }: Described): boolean {
  const hasOnlyRemoteHosts = joins !== undefined && invitePort === undefined;
  return (
    process.getuid?.() === 0 &&
    supportsFolderHandles &&
    Boolean(docker || hasOnlyRemoteHosts || grants?.accounts)
  );
}

/** The paths through which the gateway accesses its folders. */
export interface GatewayFolderPaths {
  data: string;
  workspace: string;
}

/**
 * Permanently switches to the account `own`, or else to the kernels' user, and chowns the gateway's
 * folders to it. That user may lack access to the parents of the data directory and workspace, so
 * both are held open and their /proc/self/fd paths are returned.
 */
export async function dropPrivileges(
  data: string,
  cluster: StoredClusterSettings,
  own?: { uid: number; gid: number },
): Promise<GatewayFolderPaths> {
  const { uid, gid } = own ?? parseContainerUser(cluster.docker?.user ?? '');
  const reached = { data: heldOpen(data), workspace: heldOpen(cluster.workspace) };
  const folder = await open(data, O_RDONLY | O_DIRECTORY);
  await folder.chmod(PASSABLE);
  await folder.close();
  for (const name of OWN_FOLDERS) {
    await mkdir(join(data, name), { recursive: true, mode: 0o700 });
    await give(join(data, name), uid, gid);
  }
  process.setgroups!([]);
  process.setgid!(gid);
  process.setuid!(uid);
  return reached;
}

/**
 * Opens a directory for good and returns its /proc/self/fd path. If opening fails, returns `path`
 * unchanged, because the workspace may exist only on other machines.
 */
function heldOpen(path: string): string {
  try {
    return `/proc/self/fd/${openSync(path, O_RDONLY | O_DIRECTORY)}`;
  } catch {
    return path;
  }
}

/** Recursive chown. Skips symlinks and hard links, which could point to other users' files. */
async function give(path: string, uid: number, gid: number): Promise<void> {
  const file = await open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK).catch(() => undefined);
  if (file === undefined) return;
  try {
    const stats = await file.stat();
    if (stats.isDirectory() || (stats.isFile() && stats.nlink === 1)) await file.chown(uid, gid);
    if (stats.isDirectory()) await giveAll(file, uid, gid);
  } finally {
    await file.close();
  }
}

async function giveAll(folder: FileHandle, uid: number, gid: number): Promise<void> {
  const here = `/proc/self/fd/${folder.fd}`;
  for (const name of await readdir(here)) await give(join(here, name), uid, gid);
}
