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
import type { OpenFolder } from '../../open-folder.ts';
import { succeeds } from '../../succeeds.ts';
import { syncFolder } from '../../write-whole.ts';
import { Refusal } from '../http/responses.ts';

/** Work on files in folders that are held open. A kernel may change them meanwhile. */

const { O_RDONLY, O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW, O_NONBLOCK, W_OK } = constants;
const READ_BYTES = 1024 * 1024;
/** Each level holds a folder open. */
const MOST_DEPTH = 64;

export interface Named {
  folder: OpenFolder;
  name: string;
}

export type Content = Uint8Array | AsyncIterable<Uint8Array>;

/** Has `use` done with a plain file. Rejects ENOENT for links and pipes too. */
export async function withFile<T>(
  { folder, name }: Named,
  use: (file: FileHandle, stats: Stats) => Promise<T>,
  flags = O_RDONLY,
): Promise<T> {
  const file = await open(folder.at(name), flags | O_NOFOLLOW | O_NONBLOCK);
  try {
    const stats = await file.stat();
    if (stats.isFile()) return await use(file, stats);
    throw Object.assign(new Error(`${name} is no file`), { code: 'ENOENT' });
  } finally {
    await file.close();
  }
}

/** Its first `bytes` bytes: a kernel may write on without end. */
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
  return succeeds(access(name === '' ? folder.here : folder.at(name), W_OK));
}

/** A hidden name that nobody can have made a link of. */
export function partName(): string {
  return `.nbos-${randomBytes(6).toString('hex')}.part`;
}

/** `like`: the file whose mode and group it gets; without one, the umask decides. */
export async function create(
  { folder, name }: Named,
  content: Content,
  like: Stats | undefined,
): Promise<void> {
  const flags = O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW;
  const file = await open(folder.at(name), flags, like === undefined ? 0o666 : 0o600);
  try {
    await fill(file, content);
    if (like !== undefined) await takeRights(file, like);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Another group must not get what was meant for the file's own. */
async function takeRights(file: FileHandle, { mode, gid }: Stats): Promise<void> {
  const hasGroup = (await file.stat()).gid === gid || (await succeeds(file.chown(-1, gid)));
  await file.chmod(hasGroup ? mode & 0o777 : (mode & 0o707) | ((mode & 0o007) << 3));
}

/** Puts a file in place whole or not at all. */
export async function replace(place: Named, content: Content, like?: Stats): Promise<void> {
  const { folder, name } = place;
  const part = partName();
  try {
    await create({ folder, name: part }, content, like);
    await rename(folder.at(part), folder.at(name));
  } catch (error) {
    await rm(folder.at(part), { force: true }).catch(() => undefined);
    throw error;
  }
  // A folder may be writable and not readable.
  await syncFolder(folder.here).catch(() => undefined);
}

/** Whether a new file in the place of `found` would change its owner, or cannot be made. */
export async function mustStay({ folder }: Named, found: Stats): Promise<boolean> {
  const uid = process.getuid?.() ?? 0;
  return uid !== 0 && (found.uid !== uid || !(await isWritable({ folder, name: '' })));
}

export function overwrite(place: Named, content: Content): Promise<void> {
  const write = async (file: FileHandle): Promise<void> => {
    await file.truncate(0);
    await fill(file, content);
    await file.sync();
  };
  return withFile(place, write, O_WRONLY);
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

/** A kernel can make more of them than the gateway has memory for. @throws Refusal 413 */
export async function namesIn(folder: OpenFolder, path: string, most: number): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of await opendir(folder.here, { bufferSize: 1_000 }))
    if (names.push(name) > most) throw tooMany(path, most);
  return names;
}

function tooMany(path: string, most: number): Refusal {
  return new Refusal(
    413,
    `${path || '/'} has more than ${most} entries: move some into other folders, or raise folderEntries`,
  );
}

/** What a folder held when it was looked at. Copying and deleting keep to it, so both end. */
export interface Tree {
  name: string;
  stats: Stats;
  below: Tree[];
}

export interface TreeLimits {
  entries: number;
  bytes: number;
  /** throws for a folder that must not be touched */
  check(stats: Stats): Promise<void>;
}

/** `path` names it in refusals. @throws Refusal 400, 413 */
export function treeOf(top: Named, path: string, limits: TreeLimits): Promise<Tree> {
  let [entries, bytes] = [-1, 0];
  const look = async (place: Named, depth: number): Promise<Tree> => {
    const stats = await lstat(place.folder.at(place.name));
    const tree: Tree = { name: place.name, stats, below: [] };
    if (++entries > limits.entries) throw tooMany(path, limits.entries);
    if (stats.isFile()) bytes += stats.size;
    if (bytes > limits.bytes)
      throw new Refusal(
        400,
        `Can't copy folders larger than ${limits.bytes} bytes (copyBytes): copy ${path} in a cell`,
      );
    if (!stats.isDirectory()) return tree;
    if (depth > MOST_DEPTH) throw new Refusal(400, `${path} has more than ${MOST_DEPTH} levels`);
    await limits.check(stats);
    await inFolder(place, async (folder) => {
      for (const name of await namesIn(folder, path, limits.entries))
        tree.below.push(await look({ folder, name }, depth + 1));
    });
    return tree;
  };
  return look(top, 0);
}

/** Links are copied as links. Sockets and pipes hold no data, and are left out. */
export async function copyTree(from: OpenFolder, tree: Tree, to: Named): Promise<void> {
  const { name, stats, below } = tree;
  const source = { folder: from, name };
  if (stats.isSymbolicLink()) await symlink(await readlink(from.at(name)), to.folder.at(to.name));
  else if (stats.isFile())
    await withFile(source, (file, now) => create(to, piecesOf(file, stats.size), ownCopy(now)));
  else if (stats.isDirectory()) {
    await mkdir(to.folder.at(to.name), (stats.mode & 0o777) | 0o700);
    await inFolder(source, (inner) =>
      inFolder(to, async (folder) => {
        for (const each of below) await copyTree(inner, each, { folder, name: each.name });
      }),
    );
  }
}

/** People copy a file that is read-only in order to change it. */
export function ownCopy(stats: Stats): Stats {
  return Object.assign(stats, { mode: stats.mode | 0o200 });
}

export async function deleteTree(folder: OpenFolder, { name, stats, below }: Tree): Promise<void> {
  if (!stats.isDirectory()) return unlink(folder.at(name));
  await inFolder({ folder, name }, async (inner) => {
    for (const each of below) await deleteTree(inner, each);
  });
  await rmdir(folder.at(name));
}
