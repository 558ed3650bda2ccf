import type { Stats } from 'node:fs';
import { lstat, mkdir, opendir, readlink, rmdir, symlink, unlink } from 'node:fs/promises';
import {
  createFile,
  type DirectoryEntryRef,
  permissionsOfCopy,
  readChunks,
  withFile,
} from '../../../util/files/folder-relative-files.ts';
import { decodeFileName } from '../../../util/files/non-utf8-file-names.ts';
import type { OpenFolder } from '../../../util/files/open-folder.ts';
import { HttpError } from '../http/responses.ts';

/** Operations on directory trees, through open handles. A kernel may change them at any time. */

/** Greatest depth of a directory tree. Each level of recursion holds a directory open. */
export const MAX_FOLDER_DEPTH = 64;

export async function withOpenFolder<T>(
  { folder, name }: DirectoryEntryRef,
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
 * @throws HttpError 413
 */
export async function listFolderNames(
  folder: OpenFolder,
  path: string,
  max: number,
): Promise<string[]> {
  const names: string[] = [];
  for await (const name of iterateFolderNames(folder))
    if (names.push(name) > max) throw tooManyEntriesError(path, max);
  return names;
}

export async function* iterateFolderNames(folder: OpenFolder): AsyncGenerator<string> {
  // Node's types lack this encoding, with which names are buffers.
  const encoding = 'buffer' as BufferEncoding;
  for await (const { name } of await opendir(folder.here, { bufferSize: 1_000, encoding }))
    yield decodeFileName(Buffer.from(name));
}

export function tooManyEntriesError(path: string, max: number): HttpError {
  return new HttpError(
    413,
    `${path || '/'} has more than ${max} entries: work on it from a cell, or have an admin raise folderEntries`,
  );
}

/** A snapshot of a directory tree. A copy works from it, so that it always terminates. */
export interface FolderTree {
  name: string;
  stats: Stats;
  below: FolderTree[];
}

/** The most entries and bytes that a scan of a directory tree accepts. */
export interface FolderScanLimits {
  entries: number;
  bytes: number;
  /** throws for a folder that must not be touched */
  check(stats: Stats): Promise<void>;
}

/**
 * Scans a tree within `limits`. `path` is for error messages.
 * @throws HttpError 400, 413
 */
export function scanFolderTree(
  top: DirectoryEntryRef,
  path: string,
  limits: FolderScanLimits,
): Promise<FolderTree> {
  let [entries, bytes] = [-1, 0];
  const scan = async (place: DirectoryEntryRef, depth: number): Promise<FolderTree> => {
    const stats = await lstat(place.folder.rawAt(place.name));
    const tree: FolderTree = { name: place.name, stats, below: [] };
    if (++entries > limits.entries) throw tooManyEntriesError(path, limits.entries);
    if (stats.isFile()) bytes += stats.size;
    if (bytes > limits.bytes)
      throw new HttpError(
        400,
        `Can't copy folders larger than ${limits.bytes} bytes (copyBytes): copy ${path} in a cell`,
      );
    if (!stats.isDirectory()) return tree;
    if (depth > MAX_FOLDER_DEPTH)
      throw new HttpError(400, `${path} has more than ${MAX_FOLDER_DEPTH} levels`);
    await limits.check(stats);
    await withOpenFolder(place, async (folder) => {
      for (const name of await listFolderNames(folder, path, limits.entries))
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
export async function copyTree(
  from: OpenFolder,
  tree: FolderTree,
  to: DirectoryEntryRef,
): Promise<void> {
  const { name, stats, below } = tree;
  const source = { folder: from, name };
  if (stats.isSymbolicLink())
    await symlink(await readlink(from.rawAt(name), 'buffer'), to.folder.rawAt(to.name));
  else if (stats.isFile())
    await withFile(source, (file, now) =>
      createFile(to, readChunks(file, stats.size), permissionsOfCopy(now)),
    );
  else if (stats.isDirectory()) {
    await mkdir(to.folder.rawAt(to.name), (stats.mode & 0o777) | 0o700);
    await withOpenFolder(source, (inner) =>
      withOpenFolder(to, async (folder) => {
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
  place: DirectoryEntryRef,
  budget: Pick<FolderScanLimits, 'entries' | 'check'>,
  depth = 0,
): Promise<void> {
  if (budget.entries <= 0 || depth > MAX_FOLDER_DEPTH + 1)
    throw new HttpError(413, `${place.name} is in a tree that is too large to delete at once`);
  const path = place.folder.rawAt(place.name);
  const stats = await lstat(path);
  if (stats.isDirectory()) {
    await budget.check(stats);
    await withOpenFolder(place, async (folder) => {
      for await (const name of iterateFolderNames(folder))
        await deleteTree({ folder, name }, budget, depth + 1);
    });
    await rmdir(path);
  } else await unlink(path);
  budget.entries--;
}
