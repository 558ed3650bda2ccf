import { type StdioOptions, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { constants, type Stats } from 'node:fs';
import {
  access,
  type FileHandle,
  lstat,
  mkdir,
  open,
  opendir,
  readlink,
  rename,
  rm,
  rmdir,
  symlink,
  unlink,
} from 'node:fs/promises';
import { succeeds } from '../../async/succeeds.ts';
import type { OpenFolder } from '../../files/open-folder.ts';
import { nameOfBytes } from '../../files/raw-names.ts';
import { syncFolder } from '../../files/write-whole.ts';
import { Refusal } from '../http/responses.ts';

/** File operations relative to open folder handles. A kernel may change the files at any time. */

const { O_RDONLY, O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW, O_NONBLOCK, W_OK } = constants;
const READ_BYTES = 1024 * 1024;
/** Greatest depth of a directory tree. Each level of recursion holds a directory open. */
export const MAX_DEPTH = 64;
const COPY_MODE_MS = 30_000;

/** A file or directory, identified by its open parent directory and its name there. */
export interface Named {
  folder: OpenFolder;
  name: string;
}

/** The bytes to write to a file, whole or in chunks. */
export type Content = Uint8Array | AsyncIterable<Uint8Array>;

/**
 * Opens a regular file for `use`. Rejects with ELOOP for a symbolic link, and with ENOENT for any
 * other kind of file, such as a pipe.
 */
export async function withFile<T>(
  { folder, name }: Named,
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
export async function* piecesOf(file: FileHandle, bytes: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes; ) {
    const piece = Buffer.allocUnsafe(Math.min(READ_BYTES, bytes - at));
    const { bytesRead } = await file.read(piece, 0, piece.length, at);
    if (bytesRead === 0) return;
    at += bytesRead;
    yield piece.subarray(0, bytesRead);
  }
}

export async function fill(file: FileHandle, content: Content): Promise<void> {
  for await (const piece of content instanceof Uint8Array ? [content] : content)
    await file.writeFile(piece);
}

export function isWritable({ folder, name }: Named): Promise<boolean> {
  return succeeds(access(name === '' ? folder.here : folder.rawAt(name), W_OK));
}

/** A random hidden name, so that nobody can plant a symbolic link there in advance. */
export function partName(): string {
  return `.nbos-${randomBytes(6).toString('hex')}.part`;
}

/** Sets the permissions of a new file, which has mode 600 until then. */
export type GiveRights = (file: FileHandle) => Promise<void>;

export const KEEP_PRIVATE: GiveRights = async () => {};

/** Creates a new file. Without `giveRights`, the umask and the folder's default ACL apply. */
export async function create(
  { folder, name }: Named,
  content: Content,
  giveRights?: GiveRights,
): Promise<void> {
  const flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW;
  const file = await open(folder.rawAt(name), flags, giveRights === undefined ? 0o666 : 0o600);
  try {
    await fill(file, content);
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
export function rightsOfCopy({ mode, gid }: Stats): GiveRights {
  const writable = (mode & 0o777) | 0o200;
  return async (file) =>
    file.chmod((await takeGroup(file, gid)) ? writable : withoutGroup(writable));
}

/**
 * The mode, group and ACL of an open file. With an ACL, the mode's group bits are its mask, and
 * copying them alone would let the whole group in. Node cannot read ACLs, so GNU cp copies them.
 * Where that fails, the group gets no rights of its own.
 */
export function sameRightsAs(original: FileHandle, { mode, gid }: Stats): GiveRights {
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
export async function replace(place: Named, content: Content, rights?: GiveRights): Promise<void> {
  const { folder, name } = place;
  const part = partName();
  try {
    await create({ folder, name: part }, content, rights);
    await rename(folder.rawAt(part), folder.rawAt(name));
  } catch (error) {
    await rm(folder.rawAt(part), { force: true }).catch(() => undefined);
    throw error;
  }
  // Ignore a failed sync: syncing needs read permission, which a writable directory may lack.
  await syncFolder(folder.here).catch(() => undefined);
}

export async function inFolder<T>(
  { folder, name }: Named,
  use: (inner: OpenFolder) => Promise<T>,
): Promise<T> {
  const inner = await folder.enter(name);
  try {
    return await use(inner);
  } finally {
    await inner.close();
  }
}

/**
 * Lists up to `most` names: a kernel can create more than fit in memory.
 * @throws Refusal 413
 */
export async function namesIn(folder: OpenFolder, path: string, max: number): Promise<string[]> {
  const names: string[] = [];
  for await (const name of eachName(folder)) if (names.push(name) > max) throw tooMany(path, max);
  return names;
}

export async function* eachName(folder: OpenFolder): AsyncGenerator<string> {
  // Node's types lack this encoding, with which names are buffers.
  const encoding = 'buffer' as BufferEncoding;
  for await (const { name } of await opendir(folder.here, { bufferSize: 1_000, encoding }))
    yield nameOfBytes(Buffer.from(name));
}

export function tooMany(path: string, max: number): Refusal {
  return new Refusal(
    413,
    `${path || '/'} has more than ${max} entries: work on it from a cell, or have an admin raise folderEntries`,
  );
}

/** A snapshot of a directory tree. A copy works from it, so that it always terminates. */
export interface Tree {
  name: string;
  stats: Stats;
  below: Tree[];
}

/** The most entries and bytes that a scan of a directory tree accepts. */
export interface TreeLimits {
  entries: number;
  bytes: number;
  /** throws for a folder that must not be touched */
  check(stats: Stats): Promise<void>;
}

/**
 * Scans a tree within `limits`. `path` is for error messages.
 * @throws Refusal 400, 413
 */
export function treeOf(top: Named, path: string, limits: TreeLimits): Promise<Tree> {
  let [entries, bytes] = [-1, 0];
  const scan = async (place: Named, depth: number): Promise<Tree> => {
    const stats = await lstat(place.folder.rawAt(place.name));
    const tree: Tree = { name: place.name, stats, below: [] };
    if (++entries > limits.entries) throw tooMany(path, limits.entries);
    if (stats.isFile()) bytes += stats.size;
    if (bytes > limits.bytes)
      throw new Refusal(
        400,
        `Can't copy folders larger than ${limits.bytes} bytes (copyBytes): copy ${path} in a cell`,
      );
    if (!stats.isDirectory()) return tree;
    if (depth > MAX_DEPTH) throw new Refusal(400, `${path} has more than ${MAX_DEPTH} levels`);
    await limits.check(stats);
    await inFolder(place, async (folder) => {
      for (const name of await namesIn(folder, path, limits.entries))
        tree.below.push(await scan({ folder, name }, depth + 1));
    });
    return tree;
  };
  return scan(top, 0);
}

/**
 * Copies a scanned directory tree. Symbolic links are copied as links. Sockets and pipes hold no
 * data, and are left out.
 */
export async function copyTree(from: OpenFolder, tree: Tree, to: Named): Promise<void> {
  const { name, stats, below } = tree;
  const source = { folder: from, name };
  if (stats.isSymbolicLink())
    await symlink(await readlink(from.rawAt(name), 'buffer'), to.folder.rawAt(to.name));
  else if (stats.isFile())
    await withFile(source, (file, now) =>
      create(to, piecesOf(file, stats.size), rightsOfCopy(now)),
    );
  else if (stats.isDirectory()) {
    await mkdir(to.folder.rawAt(to.name), (stats.mode & 0o777) | 0o700);
    await inFolder(source, (inner) =>
      inFolder(to, async (folder) => {
        for (const each of below) await copyTree(inner, each, { folder, name: each.name });
      }),
    );
  }
}

/**
 * Deletes a directory tree, and decrements `budget.entries` for each deleted entry. Rejects when
 * the budget reaches 0. A later call deletes the rest.
 */
export async function deleteTree(
  place: Named,
  budget: Pick<TreeLimits, 'entries' | 'check'>,
  depth = 0,
): Promise<void> {
  if (budget.entries <= 0 || depth > MAX_DEPTH + 1)
    throw new Refusal(413, `${place.name} is in a tree that is too large to delete at once`);
  const path = place.folder.rawAt(place.name);
  const stats = await lstat(path);
  if (stats.isDirectory()) {
    await budget.check(stats);
    await inFolder(place, async (folder) => {
      for await (const name of eachName(folder))
        await deleteTree({ folder, name }, budget, depth + 1);
    });
    await rmdir(path);
  } else await unlink(path);
  budget.entries--;
}
