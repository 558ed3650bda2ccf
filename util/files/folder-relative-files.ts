import { type StdioOptions, spawn } from 'node:child_process';
import { constants, type Stats } from 'node:fs';
import { access, type FileHandle, open, rename, rm } from 'node:fs/promises';
import { succeeds } from '../async/succeeds.ts';
import { randomTemporaryName, syncFolder } from './atomic-write.ts';
import type { OpenFolder } from './open-folder.ts';

/** File operations relative to open folder handles. A kernel may change the files at any time. */

const { O_RDONLY, O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW, O_NONBLOCK, W_OK } = constants;
const READ_BYTES = 1024 * 1024;
const COPY_MODE_MS = 30_000;

/** A file or directory, identified by its open parent directory and its name there. */
export interface DirectoryEntryRef {
  folder: OpenFolder;
  name: string;
}

/** The bytes to write to a file, whole or in chunks. */
export type FileContent = Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/**
 * Opens a regular file for `use`. Rejects with ELOOP for a symbolic link, and with ENOENT for any
 * other kind of file, such as a pipe.
 */
export async function withFile<T>(
  { folder, name }: DirectoryEntryRef,
  use: (file: FileHandle, stats: Stats) => Promise<T>,
  flags = O_RDONLY,
): Promise<T> {
  const file = await open(folder.rawAt(name), flags | O_NOFOLLOW | O_NONBLOCK);
  try {
    const stats = await file.stat();
    if (stats.isFile()) return await use(file, stats);
    throw Object.assign(new Error(`${name} is no file`), { code: 'ENOENT' });
  } finally {
    await file.close();
  }
}

/** Yields at most `bytes` bytes, because a kernel may keep appending to the file. */
export async function* readChunks(file: FileHandle, bytes: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes;) {
    const piece = Buffer.allocUnsafe(Math.min(READ_BYTES, bytes - at));
    const { bytesRead } = await file.read(piece, 0, piece.length, at);
    if (bytesRead === 0) return;
    at += bytesRead;
    yield piece.subarray(0, bytesRead);
  }
}

export async function writeToFileHandle(file: FileHandle, content: FileContent): Promise<void> {
  for await (const piece of content instanceof Uint8Array ? [content] : content)
    await file.writeFile(piece);
}

export function isWritable({ folder, name }: DirectoryEntryRef): Promise<boolean> {
  return succeeds(access(name === '' ? folder.here : folder.rawAt(name), W_OK));
}

/** Sets the permissions of a new file, which has mode 600 until then. */
export type PermissionSetter = (file: FileHandle) => Promise<void>;

export const KEEP_PRIVATE_PERMISSIONS: PermissionSetter = async () => {};

/** Creates a new file. Without `giveRights`, the umask and the folder's default ACL apply. */
export async function createFile(
  { folder, name }: DirectoryEntryRef,
  content: FileContent,
  giveRights?: PermissionSetter,
): Promise<void> {
  const flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW;
  const file = await open(folder.rawAt(name), flags, giveRights === undefined ? 0o666 : 0o600);
  try {
    await writeToFileHandle(file, content);
    await giveRights?.(file);
    await file.sync();
  } catch (error) {
    // Truncate the partial file to free its space, in case the write has filled the disk.
    await succeeds(file.truncate());
    throw error;
  } finally {
    await file.close();
  }
}

async function takeGroup(file: FileHandle, gid: number): Promise<boolean> {
  return (await file.stat()).gid === gid || succeeds(file.chown(-1, gid));
}

/** Replaces the group's permission bits in a file mode with the bits for other users. */
function withoutGroup(mode: number): number {
  return (mode & 0o707) | ((mode & 0o007) << 3);
}

/** Gives a copy the original's mode and group, plus owner write: people copy a file to edit it. */
export function permissionsOfCopy({ mode, gid }: Stats): PermissionSetter {
  const writable = (mode & 0o777) | 0o200;
  return async (file) =>
    file.chmod((await takeGroup(file, gid)) ? writable : withoutGroup(writable));
}

/**
 * The mode, group and ACL of an open file. With an ACL, the mode's group bits are its mask, and
 * copying them alone would let the whole group in. Node cannot read ACLs, so GNU cp copies them.
 * Where that fails, the group gets no rights of its own.
 */
export function samePermissionsAs(original: FileHandle, { mode, gid }: Stats): PermissionSetter {
  return async (file) => {
    const hasGroup = await takeGroup(file, gid);
    const isCopied = hasGroup && (await copyMode(original, file));
    if (!isCopied) await file.chmod(withoutGroup(mode));
  };
}

function copyMode(from: FileHandle, to: FileHandle): Promise<boolean> {
  const words = ['--attributes-only', '--preserve=mode', '/proc/self/fd/3', '/proc/self/fd/4'];
  const stdio = ['ignore', 'ignore', 'ignore', from.fd, to.fd] satisfies StdioOptions;
  return new Promise((resolve) => {
    spawn('/bin/cp', words, { stdio, env: {}, timeout: COPY_MODE_MS })
      .on('error', () => resolve(false))
      .on('exit', (code) => resolve(code === 0));
  });
}

/** Replaces a file atomically. */
export async function replaceFile(
  place: DirectoryEntryRef,
  content: FileContent,
  rights?: PermissionSetter,
): Promise<void> {
  const { folder, name } = place;
  const part = randomTemporaryName();
  try {
    await createFile({ folder, name: part }, content, rights);
    await rename(folder.rawAt(part), folder.rawAt(name));
  } catch (error) {
    await rm(folder.rawAt(part), { force: true }).catch(() => undefined);
    throw error;
  }
  // Ignore a failed sync: syncing needs read permission, which a writable directory may lack.
  await syncFolder(folder.here).catch(() => undefined);
}

/** Reads at most `size` bytes into one buffer. */
export async function readFileUpTo(file: FileHandle, size: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(size);
  let at = 0;
  while (at < size) {
    const { bytesRead } = await file.read(bytes, at, Math.min(READ_BYTES, size - at), at);
    if (bytesRead === 0) break;
    at += bytesRead;
  }
  return bytes.subarray(0, at);
}
