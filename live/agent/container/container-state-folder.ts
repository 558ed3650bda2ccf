import { constants } from 'node:fs';
import { chmod, copyFile, lchown, link, lstat, mkdir, open, readdir, rm } from 'node:fs/promises';
import { join, relative } from 'node:path';
import type { StartedProcess, StateExchangeFolders } from '../kernel/launcher.ts';
import { removeTree } from '../kernel/remove-folder-tree.ts';
import { fileBlobHashes } from '../kernel/state/state-exchange.ts';
import type { ContainerSpec } from './container-create-options.ts';

const HASH = /^[0-9a-f]{64}$/;
/**
 * Path of the state exchange directory inside a container. The host's path cannot be reused: in the
 * image it may pass through a folder that the kernel's user cannot enter, such as /root.
 */
const CONTAINER_HOME = '/.nbos-state';

/**
 * The directory through which a container and its agent exchange state. It is created before the
 * container is assigned to a kernel. The container writes to `spool` and reads `blobs`, into which
 * the agent links only that kernel's blobs.
 */
export class ContainerStateFolder {
  readonly home: string;
  readonly spool: string;
  readonly shown: string;
  readonly #user: ContainerUserIds;
  /** Path of the state exchange directory (`home`) as the kernel's process sees it. */
  readonly #inside: string;

  private constructor(home: string, user: ContainerUserIds, inside: string) {
    this.home = home;
    this.spool = join(home, 'spool');
    this.shown = join(home, 'blobs');
    this.#user = user;
    this.#inside = inside;
  }

  static async make(
    home: string,
    user: ContainerUserIds,
    inside = CONTAINER_HOME,
  ): Promise<ContainerStateFolder> {
    const share = new ContainerStateFolder(home, user, inside);
    await mkdir(share.spool, { recursive: true, mode: 0o700 });
    await chmod(home, 0o700);
    await chownToContainerUser(share.spool, user);
    // The blob directory is world-readable so that the kernel's user can read it. The mode of its
    // parent keeps the host's other users out.
    await mkdir(share.shown, { recursive: true });
    await chmod(share.shown, 0o755);
    return share;
  }

  /** Writes a file for the container to read. */
  async give(name: string, text: string): ReturnType<StartedProcess['give']> {
    const path = join(this.shown, name);
    const file = await open(path, 'wx', 0o644);
    try {
      await file.writeFile(text);
      await file.chmod(0o644);
    } finally {
      await file.close();
    }
    return { path, inside: this.#pathInside(path) };
  }

  /**
   * Returns the directories through which the kernel's process and the agent exchange saved
   * variables. `blobs` is the kernel's blob directory on the host.
   */
  folders(blobs: string): StateExchangeFolders {
    const { home, spool, shown } = this;
    return {
      home,
      spool,
      shown,
      inside: { home: this.#inside, shown: this.#pathInside(shown) },
      show: async ({ units }) => {
        const all = units.flatMap(({ skeleton, buffers }) => [skeleton, ...buffers]);
        await this.#show(blobs, fileBlobHashes(all));
      },
      refresh: (hashes) => this.#show(blobs, hashes),
      tidy: () => this.#tidy(blobs),
      remove: () => this.remove(),
    };
  }

  /**
   * Bind mounts for the spool and blob directories. Each is mounted separately, so that the
   * container cannot replace either directory with a symlink.
   */
  mounts(): ContainerSpec['mounts'] {
    return [this.spool, this.shown].map((path) => ({
      Type: 'bind',
      Source: path,
      Target: this.#pathInside(path),
      ReadOnly: path === this.shown,
    }));
  }

  #pathInside(path: string): string {
    return join(this.#inside, relative(this.home, path));
  }

  async remove(): Promise<void> {
    await removeTree(this.home);
  }

  async #show(blobs: string, hashes: readonly string[]): Promise<void> {
    for (const hash of hashes) {
      if (!HASH.test(hash)) continue;
      const [from, to] = [join(blobs, hash), join(this.shown, hash)];
      if (await exists(to)) continue;
      try {
        await readable(from, this.#user);
        await link(from, to);
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        // Skip a missing blob: the Python helper will report it, with the variables that it
        // affects.
        if (code === 'EEXIST' || code === 'ENOENT') continue;
        if (code !== 'EXDEV' && code !== 'EPERM' && code !== 'EMLINK') throw error;
        await copyFile(from, to);
        await chmod(to, 0o444);
      }
    }
  }

  /** Removes the links to blobs that the host has deleted. */
  async #tidy(blobs: string): Promise<void> {
    const shown = await readdir(this.shown).catch(() => []);
    const kept = new Set(await readdir(blobs).catch(() => []));
    for (const name of shown)
      if (HASH.test(name) && !kept.has(name)) await rm(join(this.shown, name), { force: true });
  }
}

/** The user and group of a container's processes. */
export interface ContainerUserIds {
  uid: number;
  gid: number;
}

/**
 * Makes the container's user the owner of a path, unless that is the agent's user. No other user
 * may be able to modify the parent directories.
 */
export async function chownToContainerUser(
  path: string,
  { uid, gid }: ContainerUserIds,
): Promise<void> {
  if (uid !== process.getuid?.()) await lchown(path, uid, gid);
}

/**
 * Makes the agent the owner of a directory and its files, leaving them readable. The directory may
 * be a tmpfs, which the container could otherwise fill. Does nothing if the container runs as the
 * agent's user.
 */
export async function chownToAgent(folder: string): Promise<void> {
  const [uid, gid] = [process.getuid?.() ?? 0, process.getgid?.() ?? 0];
  if ((await lstat(folder)).uid === uid) return;
  await lchown(folder, uid, gid);
  await chmod(folder, 0o755);
  for (const each of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, each.name);
    if (!each.isFile()) continue;
    await lchown(path, uid, gid);
    await chmod(path, 0o644);
  }
}

/** Makes a blob readable, but not writable, for the container's user. */
async function readable(path: string, { uid }: ContainerUserIds): Promise<void> {
  if (uid === process.getuid?.()) return;
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  try {
    const { mode, uid: owner } = await file.stat();
    if (owner !== process.getuid?.()) await file.chown(process.getuid!(), process.getgid!());
    if ((mode & 0o444) !== 0o444) await file.chmod(0o444);
  } finally {
    await file.close();
  }
}

async function exists(path: string): Promise<boolean> {
  return (await lstat(path).catch(() => undefined)) !== undefined;
}
