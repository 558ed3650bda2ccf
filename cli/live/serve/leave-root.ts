import { constants, openSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { DockerSettings } from '../../../live/agent/container/docker-settings.ts';
import { ownerOf } from '../../../live/agent/container/workspace-mount.ts';
import type { GrantSettings } from '../../../live/grants/settings.ts';
import { holdsFolders } from '../../../live/open-folder.ts';
import type { ClusterFile } from './cluster-file.ts';

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK } = constants;
/** What the gateway has in a data directory; the rest is its hosts'. */
const OWN_FOLDERS = ['keys', 'gateway'];
/** Others may pass through the data directory, and see no name in it. */
const PASSABLE = 0o711;

interface Described {
  docker?: DockerSettings | undefined;
  joins?: unknown;
  grants?: GrantSettings | undefined;
}

/**
 * Whether the gateway of a system may not stay root. Where kernels are processes of root, whoever
 * has a token is root already.
 */
export function leavesRoot({ docker, joins, grants }: Described): boolean {
  return process.getuid?.() === 0 && holdsFolders && Boolean(docker ?? joins ?? grants?.accounts);
}

/** By which paths a gateway reaches its folders. */
export interface Reached {
  data: string;
  workspace: string;
}

/**
 * Becomes `own`, else the user that kernels run as, for good, and gives that user what is the gateway's in the
 * data directory. Folders above it and above the workspace may be closed to that user: both are
 * held open, and the answer says how they are reached.
 */
export async function leaveRoot(
  data: string,
  cluster: ClusterFile,
  own?: { uid: number; gid: number },
): Promise<Reached> {
  const { uid, gid } = own ?? ownerOf(cluster.docker?.user ?? '');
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

/** A workspace may be on other machines only. */
function heldOpen(path: string): string {
  try {
    return `/proc/self/fd/${openSync(path, O_RDONLY | O_DIRECTORY)}`;
  } catch {
    return path;
  }
}

/** That user may have put links there, to files and folders of others: those are left alone. */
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
