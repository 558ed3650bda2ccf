import { createHash } from 'node:crypto';
import { constants, type Stats } from 'node:fs';
import { type FileHandle, lstat, mkdir, rename, rm, unlink } from 'node:fs/promises';
import type { OpenFolder } from '../../open-folder.ts';
import { succeeds } from '../../succeeds.ts';
import { Refusal } from '../http/responses.ts';
import { atCheckpoint, checkpointTime, makeCheckpointFolder } from './checkpoints.ts';
import {
  type Content,
  copyTree,
  create,
  deleteTree,
  fill,
  isWritable,
  mustStay,
  type Named,
  namesIn,
  overwrite,
  ownCopy,
  partName,
  piecesOf,
  replace,
  treeOf,
  withFile,
} from './held-files.ts';
import { denied, identityOf, missing, type Place, partsOf, type View, Walk } from './walk.ts';

const UPLOAD = '.nbos-upload-';
/** An upload that got no chunk for so long is removed when the next one begins in its folder. */
const ABANDONED_MS = 86_400_000;
const TRASH = '.nbos-deleted-';
/** A folder that was deleted so long ago is removed with the next deletion beside it. */
const TRASH_MS = 7 * 86_400_000;

export interface Entry {
  /** last part of the path, '' for the folder itself */
  name: string;
  /** from the workspace folder, parts joined by "/" */
  path: string;
  directory: boolean;
  size: number;
  writable: boolean;
  modifiedAt: Date;
  createdAt: Date;
}

/** A piece of an upload. */
export interface Chunk {
  /** bytes that the chunks before it have brought */
  offset: number;
  isLast: boolean;
  /** no chunk before this last one is known: it may be a whole small file, or a lost upload's end */
  isAlone: boolean;
}

/**
 * The files of the workspace folder, as far as one user may reach them: see Walk. Hidden files are
 * as if they were not there. Arguments and results are plain data, because for a user with an
 * account this runs in another process.
 */
export class Workspace {
  readonly #folders: readonly string[] | undefined;
  readonly #walk: Walk;

  constructor(root: string, view: View) {
    this.#folders = view.folders;
    this.#walk = new Walk(root, view);
  }

  /** @throws Refusal 403, 404 */
  async entry(path: string): Promise<Entry> {
    const parts = partsOf(path);
    return this.#walk.to(parts, true, (place) => entryOf(parts, place, place.found));
  }

  /**
   * Entries by name; what is neither file nor folder, or lies outside, is left out.
   * @throws Refusal 403, 404, and 413 for more than `most` entries
   */
  async list(path: string, most: number): Promise<Entry[]> {
    const parts = partsOf(path);
    return this.#inFolder(path, async (folder, isTop) => {
      const names = (isTop && this.#folders) || (await namesIn(folder, path, most));
      const entries: Entry[] = [];
      for (const name of names.filter((each) => !each.startsWith('.')).sort()) {
        const entry = await this.#entryIn(folder, [...parts, name]).catch(() => undefined);
        if (entry !== undefined) entries.push(entry);
      }
      return entries;
    });
  }

  /** Whether a folder has anything in it, hidden or not. */
  async isFilled(path: string): Promise<boolean> {
    return this.#inFolder(path, async (folder) => !(await succeeds(namesIn(folder, path, 0))));
  }

  async #entryIn(folder: OpenFolder, parts: readonly string[]): Promise<Entry> {
    const name = parts.at(-1)!;
    const found = await this.#walk.look(folder, name, parts);
    if (found?.isSymbolicLink()) return this.entry(parts.join('/'));
    return entryOf(parts, { folder, name }, found);
  }

  /** @throws Refusal 403, 404, 413 */
  async read(path: string, limit: number): Promise<Buffer> {
    return this.#withFile(path, async (file, { size }) => {
      if (size > limit) throw new Refusal(413, `${path} has ${size} bytes, ${limit} are the limit`);
      const pieces: Buffer[] = [];
      for await (const piece of piecesOf(file, size)) pieces.push(piece);
      return Buffer.concat(pieces);
    });
  }

  /** SHA-256 of a file of any size, hex. */
  async hash(path: string): Promise<string> {
    return this.#withFile(path, async (file, { size }) => {
      const hash = createHash('sha256');
      for await (const piece of piecesOf(file, size)) hash.update(piece);
      return hash.digest('hex');
    });
  }

  /** True when the file is new. */
  async write(path: string, bytes: Uint8Array): Promise<boolean> {
    return this.#changed(path, true, async (place) => {
      await refuseUnwritable(path, place);
      await save(place, bytes);
      return place.found === undefined;
    });
  }

  /**
   * Chunks gather in a hidden file, and the file itself changes with the last one.
   * @throws Refusal 400 when the hidden file does not have `offset` bytes
   */
  async upload(
    path: string,
    bytes: Uint8Array,
    { offset, isLast, isAlone }: Chunk,
    most: number,
  ): Promise<{ entry: Entry; isNew: boolean }> {
    return this.#changed(path, true, async (place) => {
      const { folder, name, found } = place;
      await refuseUnwritable(path, place);
      const digest = createHash('sha256').update(name).digest('hex').slice(0, 16);
      const part = { folder, name: `${UPLOAD}${digest}` };
      const append = async (file: FileHandle, { size }: Stats): Promise<void> => {
        if (size !== offset) throw brokenUpload(path);
        await fill(file, bytes);
        if (isLast) await file.sync();
      };
      if (isAlone && (found || (await succeeds(lstat(folder.at(part.name))))))
        throw brokenUpload(path);
      if (offset === 0) {
        await removeAbandoned(part, most);
        await create(part, bytes, found);
      } else
        await withFile(part, append, constants.O_WRONLY | constants.O_APPEND).catch((error) => {
          throw error.code === 'ENOENT' ? brokenUpload(path) : error;
        });
      if (isLast) await putInPlace(part, place);
      const now = isLast ? place : part;
      const entry = await entryOf(partsOf(path), now, await lstat(folder.at(now.name)));
      return { entry, isNew: found === undefined && offset === 0 };
    });
  }

  /** True when the folder is new. */
  async makeFolder(path: string): Promise<boolean> {
    return this.#changed(path, true, async ({ folder, name, found }) => {
      if (found !== undefined && !found.isDirectory())
        throw new Refusal(400, `${path} is not a directory`);
      if (found === undefined) await mkdir(folder.at(name));
      return found === undefined;
    });
  }

  /** A link is renamed itself. @throws Refusal 409 when the new path exists */
  async move(from: string, to: string): Promise<void> {
    await this.entry(from);
    await this.#changed(from, false, async (source) => {
      const old = source.found;
      await this.#changed(to, false, async (target) => {
        const { folder, name, found } = target;
        // On some systems a name in other letters is the same file.
        if (found !== undefined && (old === undefined || !isSame(old, found)))
          throw new Refusal(409, `File already exists: ${to}`);
        await rename(source.folder.at(source.name), folder.at(name));
        // The file has moved, whatever becomes of its checkpoint.
        await succeeds(moveCheckpoint(source, target));
      });
    });
  }

  /** A file, or a folder within `limits`: whole or not at all. @throws Refusal 400, 409, 413 */
  async copy(from: string, to: string, limits: { entries: number; bytes: number }): Promise<void> {
    const { directory } = await this.entry(from);
    const toNew = (put: (target: Place) => Promise<void>): Promise<void> =>
      this.#changed(to, false, (target) => {
        if (target.found !== undefined) throw new Refusal(409, `File already exists: ${to}`);
        return put(target);
      });
    if (!directory)
      return this.#withFile(from, (file, stats) =>
        toNew((target) => replace(target, piecesOf(file, stats.size), ownCopy(stats))),
      );
    await this.#at(from, true, async (source) => {
      if (source.name === '') throw new Refusal(400, 'The workspace itself cannot be copied');
      const tree = await this.#treeOf(source, from, limits);
      await toNew(async ({ folder, name }) => {
        const part = { folder, name: partName() };
        try {
          await copyTree(source.folder, tree, part);
          await rename(folder.at(part.name), folder.at(name));
        } catch (error) {
          await succeeds(this.#treeOf(part, to, limits).then((made) => deleteTree(folder, made)));
          throw error;
        }
      });
    });
  }

  /**
   * A link goes, and not what it leads to. A folder with up to `most` entries in it gets a hidden
   * name beside its old one, as Jupyter Server moves it to the trash.
   */
  async remove(path: string, most: number): Promise<void> {
    if (partsOf(path).length === 0)
      throw new Refusal(400, 'The workspace itself cannot be deleted');
    // What is not shown is not there: hidden things, and links that lead outside.
    await this.entry(path);
    await this.#changed(path, false, async (place) => {
      // Else a folder would be emptied and then stay.
      if (!(await isWritable({ ...place, name: '' }))) throw denied(path);
      const limits = { entries: most, bytes: Number.POSITIVE_INFINITY };
      const { folder, name } = place;
      const tree = await this.#treeOf(place, path, limits);
      if (tree.below.length === 0) await deleteTree(folder, tree);
      else await rename(folder.at(name), folder.at(`${TRASH}${Date.now()}-${name.slice(0, 50)}`));
      for (const old of await namesIn(folder, path, most).catch(() => [])) {
        const deletedAt = old.startsWith(TRASH)
          ? Number.parseInt(old.slice(TRASH.length), 10)
          : NaN;
        if (!(deletedAt < Date.now() - TRASH_MS)) continue;
        const expired = this.#treeOf({ folder, name: old }, path, limits);
        await succeeds(expired.then((each) => deleteTree(folder, each)));
      }
      await succeeds(atCheckpoint(place, ({ folder, name }) => unlink(folder.at(name))));
    });
  }

  #treeOf(place: Named, path: string, limits: { entries: number; bytes: number }) {
    const check = async (stats: Stats): Promise<void> => {
      if (await this.#walk.hides(stats)) throw denied(path);
    };
    return treeOf(place, path, { ...limits, check });
  }

  /** When the file's checkpoint was made; undefined when it has none. */
  async checkpoint(path: string): Promise<Date | undefined> {
    return this.#at(path, true, checkpointTime);
  }

  async makeCheckpoint(path: string): Promise<Date | undefined> {
    return this.#changed(path, true, async (place) => {
      await makeCheckpointFolder(place);
      await withFile(place, (file, stats) =>
        atCheckpoint(place, (kept) => replace(kept, piecesOf(file, stats.size), stats)),
      );
      return checkpointTime(place);
    });
  }

  async restoreCheckpoint(path: string): Promise<void> {
    await this.#changed(path, true, async (place) => {
      await refuseUnwritable(path, place);
      await atCheckpoint(place, (kept) =>
        withFile(kept, (file, { size }) => save(place, piecesOf(file, size))),
      );
    });
  }

  async removeCheckpoint(path: string): Promise<void> {
    await this.#changed(path, true, (place) =>
      atCheckpoint(place, ({ folder, name }) => unlink(folder.at(name))),
    );
  }

  /** A path in `folder` that does not exist: a.txt, then a, `insert`, a number and .txt. */
  async unusedName(folder: string, name: string, insert: string, most: number): Promise<string> {
    const taken = new Set(await this.#inFolder(folder, (held) => namesIn(held, folder, most)));
    const [, stem, extension] = /^(.*)(\.ipynb)$/s.exec(name) ?? /^([^.]*)(.*)$/s.exec(name)!;
    for (let number = 0; ; number++) {
      const next = number === 0 ? name : `${stem}${insert}${number}${extension}`;
      if (!taken.has(next)) return [...partsOf(folder), next].join('/');
    }
  }

  /** Has `use` done in the folder of a path. What the system refuses is said in HTTP's words. */
  async #at<T>(path: string, follow: boolean, use: (place: Place) => Promise<T>): Promise<T> {
    try {
      return await this.#walk.to(partsOf(path), follow, use);
    } catch (error) {
      throw error instanceof Refusal ? error : refusalFor(path, error);
    }
  }

  #changed<T>(path: string, follow: boolean, change: (place: Place) => Promise<T>): Promise<T> {
    return this.#at(path, follow, (place) => {
      const home = this.#folders?.[0];
      if (place.name !== '' && !(place.isTop && home !== undefined)) return change(place);
      throw denied(path, home === undefined ? '' : `: choose a path below ${home}/`);
    });
  }

  #withFile<T>(path: string, use: (file: FileHandle, stats: Stats) => Promise<T>): Promise<T> {
    return this.#at(path, true, (place) => {
      if (!place.found?.isFile()) throw missing(partsOf(path));
      return withFile(place, use);
    });
  }

  #inFolder<T>(path: string, use: (folder: OpenFolder, isTop: boolean) => Promise<T>): Promise<T> {
    return this.#at(path, true, async ({ folder, name, found }) => {
      if (name === '') return use(folder, true);
      if (!found?.isDirectory()) throw missing(partsOf(path));
      const inner = await this.#walk.enter(folder, name, partsOf(path));
      try {
        return await use(inner, false);
      } finally {
        await inner.close();
      }
    });
  }
}

/** Whole or not at all, unless the file must stay the one that it is. */
async function save(place: Place, content: Content): Promise<void> {
  if (place.found !== undefined && (await mustStay(place, place.found)))
    await overwrite(place, content);
  else await replace(place, content, place.found);
}

async function putInPlace(part: Named, place: Place): Promise<void> {
  const { folder, name, found } = place;
  if (found === undefined || !(await mustStay(place, found)))
    return rename(folder.at(part.name), folder.at(name));
  await withFile(part, (file, { size }) => overwrite(place, piecesOf(file, size)));
  await unlink(folder.at(part.name));
}

/** Renaming a new file over it would get past the mode of a file. */
async function refuseUnwritable(path: string, place: Place): Promise<void> {
  if (place.found?.isDirectory()) throw new Refusal(400, `${path} is a directory`);
  if (place.found !== undefined && !(await isWritable(place))) throw denied(path);
}

async function moveCheckpoint(source: Named, target: Named): Promise<void> {
  if ((await checkpointTime(source)) === undefined) return;
  await makeCheckpointFolder(target);
  await atCheckpoint(source, (from) =>
    atCheckpoint(target, (to) => rename(from.folder.at(from.name), to.folder.at(to.name))),
  );
}

async function removeAbandoned({ folder, name: own }: Named, most: number): Promise<void> {
  await rm(folder.at(own), { force: true });
  const names = await namesIn(folder, '', most).catch(() => []);
  for (const name of names.filter((each) => each.startsWith(UPLOAD))) {
    const found = await lstat(folder.at(name)).catch(() => undefined);
    if (found && found.mtimeMs < Date.now() - ABANDONED_MS) await succeeds(unlink(folder.at(name)));
  }
}

export function brokenUpload(path: string): Refusal {
  return new Refusal(400, `A chunk of ${path} is missing or came twice: upload the file again`);
}

/** Two names of one file, and not two links to it. */
function isSame(a: Stats, b: Stats): boolean {
  return identityOf(a) === identityOf(b) && (a.isDirectory() || a.nlink === 1);
}

function refusalFor(path: string, error: unknown): Refusal {
  const { code = '' } = error as NodeJS.ErrnoException;
  if (code === 'EEXIST') return new Refusal(409, `File already exists: ${path}`);
  if (['ENOENT', 'ENOTDIR', 'ELOOP', 'ENXIO'].includes(code)) return missing([path]);
  if (code === 'ENOTEMPTY') return new Refusal(400, `Directory ${path} not empty`);
  if (code === 'EINVAL') return new Refusal(400, `${path} cannot be moved into itself`);
  if (code === 'EXDEV') return new Refusal(400, `${path} is on another file system: copy instead`);
  if (code === 'ENOSPC' || code === 'EDQUOT')
    return new Refusal(507, `No space is left to save ${path}`);
  if (['EIO', 'ESTALE', 'EMFILE', 'ENFILE'].includes(code))
    return new Refusal(503, `The file system failed for ${path}: ${code}`);
  return denied(path);
}

async function entryOf(
  parts: readonly string[],
  place: Named,
  found: Stats | undefined,
): Promise<Entry> {
  if (!found?.isFile() && !found?.isDirectory()) throw missing(parts);
  return {
    name: parts.at(-1) ?? '',
    path: parts.join('/'),
    directory: found.isDirectory(),
    size: found.size,
    writable: (found.mode & 0o222) !== 0 && (await isWritable(place)),
    modifiedAt: found.mtime,
    createdAt: found.birthtime,
  };
}
