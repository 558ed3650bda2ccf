import { constants, type Stats } from 'node:fs';
import { type FileHandle, mkdir, open, opendir, rename, rm, rmdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { OpenFolder } from '../../open-folder.ts';
import { writeWhole } from '../../write-whole.ts';
import { Refusal } from '../http/responses.ts';
import { identityOf, missing, type Place, partsOf, type View, Walk } from './walk.ts';

const { O_RDONLY, O_WRONLY, O_CREAT, O_EXCL, O_NOFOLLOW, O_NONBLOCK } = constants;
const READ_BYTES = 1024 * 1024;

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

/**
 * The files of the workspace folder, as far as one user may reach them: see Walk. Hidden files are
 * as if they were not there.
 */
export class Workspace {
  readonly #folders: readonly string[] | undefined;
  readonly #walk: Walk;

  constructor(root: string, view: View) {
    this.#folders = view.folders;
    this.#walk = new Walk(root, view);
  }

  /** Where new files go for which no folder is named. */
  get home(): string {
    return this.#folders?.[0] ?? '';
  }

  /** @throws Refusal 404 */
  async entry(path: string): Promise<Entry> {
    const parts = partsOf(path);
    return this.#walk.to(parts, true, async ({ found }) => entryOf(parts, found));
  }

  /**
   * Entries by name; what is neither file nor folder, or lies outside, is left out.
   * @throws Refusal 404, and 413 for more than `most` entries
   */
  async list(path: string, most: number): Promise<Entry[]> {
    const parts = partsOf(path);
    return this.#inFolder(parts, async (folder, isTop) => {
      const names = await namesIn(folder, path, most);
      const isShown = (name: string): boolean =>
        !name.startsWith('.') && (!isTop || this.#walk.mayReach([name]));
      const entries: Entry[] = [];
      for (const name of names.filter(isShown).sort()) {
        const entry = await this.#entryIn(folder, [...parts, name]).catch(() => undefined);
        if (entry !== undefined) entries.push(entry);
      }
      return entries;
    });
  }

  async #entryIn(folder: OpenFolder, parts: readonly string[]): Promise<Entry> {
    const found = await this.#walk.look(folder, parts.at(-1)!, parts);
    return found?.isSymbolicLink() ? this.entry(parts.join('/')) : entryOf(parts, found);
  }

  /** @throws Refusal 404, 413 */
  async read(path: string, limit: number): Promise<Buffer> {
    return this.#withFile(partsOf(path), async (file, { size }) => {
      const chunks: Buffer[] = [];
      // A kernel may write on while we read: one byte more than allowed tells as much.
      const all = { autoClose: false, start: 0, end: limit, highWaterMark: READ_BYTES };
      if (size <= limit)
        for await (const chunk of file.createReadStream(all)) chunks.push(chunk as Buffer);
      const bytes = Buffer.concat(chunks);
      if (size <= limit && bytes.length <= limit) return bytes;
      throw new Refusal(413, `${path} has ${size} bytes, ${limit} are the limit`);
    });
  }

  /** Whole or not at all. True when the file is new. */
  async write(path: string, bytes: Buffer): Promise<boolean> {
    return this.#changed(path, true, async ({ folder, name, found }) => {
      if (found?.isDirectory()) throw new Refusal(400, `${path} is a directory`);
      const mode = found === undefined ? 0o666 & ~process.umask() : found.mode & 0o777;
      await writeWhole(folder.at(name), bytes, { mode });
      return found === undefined;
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
      await this.#changed(to, false, async ({ folder, name, found }) => {
        // On some systems a name in other letters is the same file.
        if (found !== undefined && (old === undefined || !isSame(old, found)))
          throw new Refusal(409, `File already exists: ${to}`);
        await rename(source.folder.at(source.name), folder.at(name));
      });
    });
  }

  async copy(from: string, to: string): Promise<void> {
    await this.#withFile(partsOf(from), (source) =>
      this.#changed(to, false, async ({ folder, name }) => {
        const target = await newFile(folder.at(name), 0o666);
        const all = source.createReadStream({ autoClose: false });
        await pipeline(all, target.createWriteStream()).catch(async (error) => {
          await rm(folder.at(name), { force: true });
          throw error;
        });
      }),
    );
  }

  /** A link goes, and not what it leads to. A folder must be empty. */
  async remove(path: string): Promise<void> {
    if (partsOf(path).length === 0)
      throw new Refusal(400, 'The workspace itself cannot be deleted');
    // What is not shown is not there: hidden things, and links that lead outside.
    await this.entry(path);
    await this.#changed(path, false, ({ folder, name, found }) =>
      found?.isDirectory() ? rmdir(folder.at(name)) : rm(folder.at(name)),
    );
  }

  /** A path in `folder` that does not exist: stem, stem1, stem2… with the extension. */
  async unusedName(folder: string, stem: string, extension: string, most: number): Promise<string> {
    const parts = partsOf(folder);
    const taken = new Set(await this.#inFolder(parts, (held) => namesIn(held, folder, most)));
    for (let number = 0; ; number++) {
      const name = `${stem}${number === 0 ? '' : number}${extension}`;
      if (!taken.has(name)) return [...parts, name].join('/');
    }
  }

  /** Has `change` done in the folder of a path. What the system refuses is said in HTTP's words. */
  async #changed<T>(
    path: string,
    follow: boolean,
    change: (place: Place) => Promise<T>,
  ): Promise<T> {
    try {
      return await this.#walk.to(partsOf(path), follow, (place) => {
        if (place.name !== '' && !(place.isTop && this.#folders !== undefined))
          return change(place);
        const hint = this.home === '' ? '' : `: choose a path below ${this.home}/`;
        throw new Refusal(403, `Permission denied: ${path || '/'}${hint}`);
      });
    } catch (error) {
      throw error instanceof Refusal ? error : unwritable(path, error);
    }
  }

  async #withFile<T>(
    parts: readonly string[],
    use: (file: FileHandle, stats: Stats) => Promise<T>,
  ): Promise<T> {
    return this.#walk.to(parts, true, async ({ folder, name, found }) => {
      if (!found?.isFile()) throw missing(parts);
      // It may be a pipe by now, which would be waited for.
      const file = await open(folder.at(name), O_RDONLY | O_NOFOLLOW | O_NONBLOCK).catch(() => {
        throw missing(parts);
      });
      try {
        const stats = await file.stat();
        if (!stats.isFile()) throw missing(parts);
        return await use(file, stats);
      } finally {
        await file.close();
      }
    });
  }

  async #inFolder<T>(
    parts: readonly string[],
    use: (folder: OpenFolder, isTop: boolean) => Promise<T>,
  ): Promise<T> {
    return this.#walk.to(parts, true, async ({ folder, name, found }) => {
      if (name === '') return use(folder, true);
      if (!found?.isDirectory()) throw missing(parts);
      const inner = await this.#walk.enter(folder, name, parts);
      try {
        return await use(inner, false);
      } finally {
        await inner.close();
      }
    });
  }
}

/** A kernel can make more of them than the gateway has memory for. */
async function namesIn(folder: OpenFolder, path: string, most: number): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of await opendir(folder.here, { bufferSize: 1_000 }))
    if (names.push(name) > most)
      throw new Refusal(
        413,
        `${path || '/'} has more than ${most} entries: move some into other folders, or raise folderEntries`,
      );
  return names;
}

function newFile(path: string, mode: number): Promise<FileHandle> {
  return open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, mode);
}

/** Two names of one file, and not two links to it. */
function isSame(a: Stats, b: Stats): boolean {
  return identityOf(a) === identityOf(b) && (a.isDirectory() || a.nlink === 1);
}

function unwritable(path: string, error: unknown): Refusal {
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'EEXIST') return new Refusal(409, `File already exists: ${path}`);
  if (code === 'ENOENT') return new Refusal(404, `No such directory: ${dirname(path)}`);
  if (code === 'ENOTEMPTY') return new Refusal(400, `Directory ${path} not empty`);
  if (code === 'ENOSPC') return new Refusal(507, `No space is left to save ${path}`);
  return new Refusal(403, `Permission denied: ${path}`);
}

function entryOf(parts: readonly string[], found: Stats | undefined): Entry {
  if (!found?.isFile() && !found?.isDirectory()) throw missing(parts);
  return {
    name: parts.at(-1) ?? '',
    path: parts.join('/'),
    directory: found.isDirectory(),
    size: found.size,
    writable: (found.mode & 0o222) !== 0,
    modifiedAt: found.mtime,
    createdAt: found.birthtime,
  };
}
