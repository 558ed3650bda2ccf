import { createHash } from 'node:crypto';
import { dirname, sep } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { bindMountOf, type ContainerSpec } from './container-create-options.ts';
import type { ContainerUserIds } from './container-state-folder.ts';
import { CONTAINER_ENGINE_LIMITS } from './limits.ts';
import { statPaths } from './path-probe.ts';
import { folderContains, resolveSymlinks } from './resolved-path.ts';

type Mounts = ContainerSpec['mounts'];

/** How a host's containers get the workspace. */
export interface WorkspaceMountSettings {
  /** The directory that all replicas share, or ''. Has the same path in the container. */
  workspace: string;
  /** '' when `workspace` is a folder of this machine; else nfs:HOST:/PATH or volume:NAME */
  workspaceMount: string;
  /** Id of this NotebookOS installation. Its containers carry the id as a label. */
  system: string;
  /** Directories that kernels must not see, even inside the workspace. */
  hidden?: readonly string[];
}

/** Default container user when the agent is root: the first regular user of most systems. */
const FIRST_USER: ContainerUserIds = { uid: 1000, gid: 1000 };

/**
 * The mounts for the workspace directories that a kernel may access. Rejects `usage`, or
 * `kernel-failed` if the user's directories cannot be mounted separately or do not respond within
 * `ms`.
 */
export async function workspaceMountOf(
  host: WorkspaceMountSettings,
  reached: readonly string[] = [host.workspace],
  ms = CONTAINER_ENGINE_LIMITS.mountCheckMs,
  hasAccount = false,
): Promise<Mounts> {
  const { workspace, workspaceMount, system } = host;
  if (workspace === '') return [];
  if (workspaceMount === '')
    return Promise.all(
      reached.map((each, at) => bindIn(workspace, each, ms, hasAccount && at === 0)),
    );
  if (reached[0] !== workspace)
    throw new NbosError(
      'kernel-failed',
      `workspace ${workspaceMount}: a volume can only be mounted whole, but each user has a private folder`,
      'Mount it on each host and name that folder with --workspace; or give all users all of it: --shared-workspace.',
    );
  const volume = /^volume:([\w][\w.-]*)$/.exec(workspaceMount)?.[1];
  if (volume !== undefined) return [volumeOf(volume, workspace)];
  const nfs = /^nfs:([^:/\s,]+):(\/[^\s,]*)$/.exec(workspaceMount);
  if (nfs === null)
    throw new NbosError(
      'usage',
      `workspace ${workspaceMount}: expected a folder, nfs:HOST:/PATH or volume:NAME`,
      'Name one with --workspace; it must be the same on all hosts.',
    );
  const [, server, path] = nfs;
  const digest = createHash('sha256').update(workspaceMount).digest('hex').slice(0, 12);
  const options = { type: 'nfs', o: `addr=${server},rw`, device: `:${path}` };
  const name = `nbos-${system}-${digest}`;
  return [volumeOf(name, workspace, { Name: 'local', Options: options })];
}

/**
 * The engine follows symbolic links, so a link in place of a user's directory could redirect the
 * mount. A nested or linked home is therefore mounted only if no user can change the path to it.
 */
async function bindIn(
  workspace: string,
  folder: string,
  ms: number,
  isHome: boolean,
): Promise<Mounts[number]> {
  if (folder === workspace) return bindMountOf(folder);
  const [entry] = await statPaths([folder], ms);
  if (entry?.kind === 'directory' && (!isHome || dirname(folder) === workspace))
    return bindMountOf(folder);
  if (isHome && entry !== undefined) {
    const { path, replaceable } = await resolveSymlinks(folder, ms);
    const open = replaceable.find((each) => !folderContains(each.path, workspace));
    if (open !== undefined)
      throw new NbosError(
        'kernel-failed',
        `${folder} cannot be mounted: users could replace ${open.path} by a link`,
        `Let only root write in ${dirname(open.path)}.`,
      );
    const [target] = await statPaths([path], ms);
    if (target?.kind === 'directory') return { ...bindMountOf(folder), Source: path };
  }
  throw new NbosError(
    'kernel-failed',
    `${folder} is not a folder, but this kernel's user needs one there`,
    'Make it on this host, for the user that kernels run as.',
  );
}

/**
 * Mounts a Docker volume. Without NoCopy, Docker would give an empty volume the owner of the
 * image's directory, which is root.
 */
function volumeOf(name: string, target: string, driver?: object): Mounts[number] {
  const options = { NoCopy: true, Labels: {}, ...(driver && { DriverConfig: driver }) };
  return { Type: 'volume', Source: name, Target: target, VolumeOptions: options } as Mounts[number];
}

/** tmpfs mounts that mask the `hidden` directories in the workspace, such as the host's keys. */
export function maskingMountsOf(
  { workspace, workspaceMount, hidden = [] }: WorkspaceMountSettings,
  reached: readonly string[] = [workspace],
): Mounts {
  if (workspace === '' || workspaceMount !== '') return [];
  const inside = hidden.filter((folder) => reached.some((each) => folder.startsWith(each + sep)));
  return inside.map((Target) => ({
    Type: 'tmpfs',
    Source: '',
    Target,
    // The masking tmpfs must be traversable, because the kernel's socket directory may be below it.
    TmpfsOptions: { SizeBytes: 65_536, Mode: 0o711 },
  }));
}

/**
 * Chooses the uid and gid of a container whose user has no Unix account. Returns the gateway's user
 * (a dedicated one, as under systemd) if only that user can write in `folder`, so that the kernel
 * can write there too. Otherwise returns `usual`.
 */
export async function chooseContainerUser(
  folder: string,
  usual: ContainerUserIds,
  gateway: ContainerUserIds | undefined,
  ms: number,
): Promise<ContainerUserIds> {
  if (gateway === undefined || gateway.uid === usual.uid || gateway.uid === 0) return usual;
  const [entry] = await statPaths([`${folder}/.`], ms);
  return entry?.uid === gateway.uid && (entry.mode & 0o022) === 0 ? gateway : usual;
}

/** Parses the user that kernels run as. Throws `usage` if malformed, root or not permitted. */
export function parseContainerUser(user: string): ContainerUserIds {
  const own = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  if (user === '') return own.uid === 0 ? FIRST_USER : own;
  const parts = /^(\d{1,9}):(\d{1,9})$/.exec(user);
  const asked = { uid: Number(parts?.[1]), gid: Number(parts?.[2]) };
  if (parts === null || asked.uid === 0)
    throw new NbosError(
      'usage',
      `user of containers ${user}: expected UID:GID of a user that is not root`,
      'Leave --container-user out, or name one as in 1000:1000.',
    );
  if (own.uid !== 0 && asked.uid !== own.uid)
    throw new NbosError(
      'usage',
      `user of containers ${user}: only a root agent can give files to another user`,
      `Leave --container-user out: kernels run as ${own.uid}:${own.gid} then.`,
    );
  return asked;
}
