import type { Stats } from 'node:fs';
import { lstat, readlink, stat } from 'node:fs/promises';
import { relative, resolve, sep } from 'node:path';
import { OpenFolder } from '../../open-folder.ts';
import { Refusal } from '../http/responses.ts';

const PATH_CHARS = 4096;
/** Links on the way to one file; as many as Linux follows. */
const MOST_LINKS = 40;

/** What one user sees of the workspace. */
export interface View {
  /** folders at the top that the user may reach, their own first; undefined for all */
  folders?: readonly string[] | undefined;
  /** folders that nobody sees, by whatever path they are reached */
  hidden: readonly string[];
  /** others write in this folder at the top: links there lead to nothing outside of it */
  isOfOthers: (top: string) => boolean;
}

/** Something in an open folder. The name is '' for the workspace itself. */
export interface Place {
  folder: OpenFolder;
  name: string;
  /** it lies at the top of the workspace, or is the workspace */
  isTop: boolean;
  /** undefined when there is nothing of that name */
  found: Stats | undefined;
}

/**
 * The way to a file of the workspace. Nothing outside is reached: a path is walked folder by
 * folder, each held open until the next one is, and never through a link. A link that leads to a
 * place inside is replaced by the path of that place.
 */
export class Walk {
  readonly #root: string;
  readonly #folders: readonly string[] | undefined;
  readonly #hidden: Promise<ReadonlySet<string>>;
  readonly #isOfOthers: (top: string) => boolean;

  constructor(root: string, { folders, hidden, isOfOthers }: View) {
    this.#root = root;
    this.#folders = folders;
    this.#hidden = identitiesOf(hidden);
    this.#isOfOthers = isOfOthers;
  }

  #mayReach([top]: readonly string[]): boolean {
    return top === undefined || this.#folders === undefined || this.#folders.includes(top);
  }

  async hides(found: Stats): Promise<boolean> {
    return (await this.#hidden).has(identityOf(found));
  }

  /**
   * Walks to the folder that holds the last part and has `use` done there. Links on the way are
   * replaced by what they lead to, the last part only where `follow` says so.
   */
  async to<T>(
    wanted: readonly string[],
    follow: boolean,
    use: (place: Place) => Promise<T>,
  ): Promise<T> {
    let parts = wanted;
    for (let links = 0; links <= MOST_LINKS; links++) {
      if (!this.#mayReach(parts)) throw missing(wanted);
      const root = await OpenFolder.open(this.#root).catch(() => {
        throw missing(wanted);
      });
      let folder = root;
      try {
        const realRoot = await root.realPath();
        let at = 0;
        let found: Stats | undefined = await root.stat();
        for (; at < parts.length; at++) {
          if (at > 0) {
            const next = await this.enter(folder, parts[at - 1]!, wanted);
            await folder.close();
            folder = next;
          }
          found = await this.look(folder, parts[at]!, wanted);
          if (found?.isSymbolicLink() && (follow || at < parts.length - 1)) break;
        }
        if (at === parts.length)
          return await use({ folder, name: parts.at(-1) ?? '', isTop: parts.length < 2, found });
        const target = await readlink(folder.at(parts[at]!)).catch(() => '');
        const led = inside(realRoot, parts.slice(0, at), target, wanted);
        // Else others could have this user write in files that only this user may change.
        if (at > 0 && led[0] !== parts[0] && this.#isOfOthers(parts[0]!)) throw missing(wanted);
        parts = [...led, ...parts.slice(at + 1)];
      } finally {
        await folder.close();
      }
    }
    throw missing(wanted);
  }

  /** @throws Refusal 404 for what is hidden, and for pipes, sockets and devices */
  async look(
    folder: OpenFolder,
    name: string,
    wanted: readonly string[],
  ): Promise<Stats | undefined> {
    const found = await lstat(folder.at(name)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error.code === 'EACCES' ? denied(wanted.join('/')) : missing(wanted);
    });
    if (found === undefined || found.isSymbolicLink()) return found;
    const isShown = found.isFile() || found.isDirectory();
    if (isShown && !(await this.hides(found))) return found;
    throw missing(wanted);
  }

  /** @throws Refusal 404 for what is no folder, was exchanged for a link, or is hidden */
  async enter(folder: OpenFolder, name: string, wanted: readonly string[]): Promise<OpenFolder> {
    const next = await folder.enter(name).catch(() => {
      throw missing(wanted);
    });
    if (!(await this.hides(await next.stat()))) return next;
    await next.close();
    throw missing(wanted);
  }
}

/** By which a folder is known again, whatever path leads to it. */
export function identityOf({ dev, ino }: Stats): string {
  return `${dev}:${ino}`;
}

async function identitiesOf(paths: readonly string[]): Promise<ReadonlySet<string>> {
  const found = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  return new Set(found.flatMap((each) => (each === undefined ? [] : [identityOf(each)])));
}

/**
 * The path in the workspace that a link in the folder `before` leads to.
 * @throws Refusal 404 when that lies outside
 */
function inside(
  realRoot: string,
  before: readonly string[],
  target: string,
  wanted: readonly string[],
): string[] {
  const parts = relative(realRoot, resolve(realRoot, ...before, target)).split(sep);
  if (target === '' || parts[0] === '..') throw missing(wanted);
  return parts.filter((part) => part !== '');
}

/** Whether a path names a hidden file or leads through a hidden folder. */
export function isHidden(path: string): boolean {
  return !/[\0\\]/.test(path) && path.split('/').some((part) => /^\.(?!\.?$)/.test(part));
}

/** @throws Refusal 404 for a path that leaves the folder, is hidden, or is no path */
export function partsOf(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  const wrong = (part: string): boolean => part.startsWith('.') || /[\0\\]/.test(part);
  if (path.length > PATH_CHARS || parts.some(wrong)) throw missing(parts);
  return parts;
}

export function missing(parts: readonly string[]): Refusal {
  return new Refusal(404, `No such file or directory: ${parts.join('/').slice(0, 200)}`);
}

export function denied(path: string, hint = ''): Refusal {
  return new Refusal(403, `Permission denied: ${path.slice(0, 200) || '/'}${hint}`);
}
