import type { Stats } from 'node:fs';
import { lstat, readlink, stat } from 'node:fs/promises';
import { basename, dirname, relative, resolve, sep } from 'node:path';
import { OpenFolder } from '../../../util/files/open-folder.ts';
import { HttpError } from '../http/responses.ts';
import { isInsideFolder } from '../users/folders.ts';
import type { TrashFolder } from './trash-folders.ts';

const PATH_CHARS = 4096;
/** Most symbolic links followed in one path, as in Linux. */
const MAX_LINKS = 40;

/** What one user sees of the workspace. */
export interface WorkspaceVisibility {
  /** the top-level folders that the user may access, their own first; undefined for all */
  folders?: readonly string[] | undefined;
  /**
   * Path, relative to the workspace, of a home directory that is nested or is a symbolic link. The
   * user sees the home at the top level, under its base name. Set this only in a process that runs
   * as the user's own account, because links on this path are followed.
   */
  home?: string | undefined;
  /** folders that nobody sees, by whatever path they are reached */
  hidden: readonly string[];
  /** whether others can write in this top-level folder; if so, its links may not lead out of it */
  isOfOthers: (top: string) => boolean;
  /** this process has the user's own Unix account, so file permissions protect other users */
  hasAccount?: boolean;
  /** where the user's trash may lie outside the user's files, best first */
  trashPlaces?: readonly TrashFolder[];
  /** whether files whose names begin with a dot are served */
  showsHidden?: boolean;
  /**
   * The user's kernels can do all that this process can, so links in the user's own directory may
   * lead anywhere.
   */
  isUnconfined?: boolean;
}

/** A name in an open folder. The name is '' for the workspace itself. */
export interface NameInFolder {
  folder: OpenFolder;
  name: string;
  /** true for the workspace itself and its direct entries */
  isTop: boolean;
  /** the entry's file status; undefined if no entry has that name */
  found: Stats | undefined;
}

/**
 * Resolves paths without ever leaving the workspace. A path is walked folder by folder, holding
 * each open until the next one is, and the OS never follows a link. A link to a place inside the
 * workspace is replaced by that place's path. Only an unconfined view follows other links, by
 * walking down from the root directory in the same way.
 */
export class ConfinedPathResolver {
  readonly #root: string;
  readonly #folders: readonly string[] | undefined;
  readonly #home: string | undefined;
  readonly #hidden: Promise<ReadonlySet<string>>;
  readonly #isOfOthers: (top: string) => boolean;
  readonly #isUnconfined: boolean;
  readonly #showsHidden: boolean;

  constructor(
    root: string,
    {
      folders,
      home,
      hidden,
      isOfOthers,
      isUnconfined = false,
      showsHidden = false,
    }: WorkspaceVisibility,
  ) {
    this.#showsHidden = showsHidden;
    this.#isUnconfined = isUnconfined;
    this.#home = home;
    this.#root = root;
    this.#folders = folders;
    this.#hidden = identitiesOf(hidden);
    this.#isOfOthers = isOfOthers;
  }

  #mayReach([top]: readonly string[]): boolean {
    return top === undefined || this.#folders === undefined || this.#folders.includes(top);
  }

  async hides(found: Stats): Promise<boolean> {
    return (await this.#hidden).has(fileIdentityOf(found));
  }

  /**
   * Walks to the parent folder of the last component, and calls `use` there. Resolves links on the
   * way, and a link in the last component only if `follow`.
   */
  async to<T>(
    wanted: readonly string[],
    follow: boolean,
    use: (place: NameInFolder) => Promise<T>,
  ): Promise<T> {
    if (!this.#showsHidden && isHiddenPath(wanted.join('/'))) throw pathNotFoundError(wanted);
    let parts = wanted;
    /** `parts` begin at the root directory, not at the workspace */
    let isOutside = false;
    for (let links = 0; links <= MAX_LINKS; links++) {
      if (!isOutside && !this.#mayReach(parts)) throw pathNotFoundError(wanted);
      const { root, names } = await this.#startOf(parts, isOutside).catch(() => {
        throw pathNotFoundError(wanted);
      });
      let folder = root;
      try {
        const realRoot = await root.realPath();
        let at = 0;
        let found: Stats | undefined = await root.stat();
        for (; at < parts.length; at++) {
          if (at > 0) {
            const next = await this.enter(folder, names[at - 1]!, wanted);
            await folder.close();
            folder = next;
          }
          found = await this.stat(folder, names[at]!, wanted);
          if (found?.isSymbolicLink() && (follow || at < parts.length - 1)) break;
        }
        const isTop = !isOutside && parts.length < 2;
        if (at === parts.length)
          return await use({ folder, name: names.at(-1) ?? '', isTop, found });
        const target = await readlink(folder.at(names[at]!)).catch(() => '');
        if (target === '') throw pathNotFoundError(wanted);
        const path = resolve(realRoot, ...names.slice(0, at), target);
        const led = await this.#partsAt(path);
        // A symbolic link must not lead out of a top-level directory that others can write in. A
        // planted link could otherwise trick this user into overwriting their own files.
        const isOfOthers: boolean = !isOutside && this.#isOfOthers(parts[0]!);
        if (at > 0 && led?.[0] !== parts[0] && isOfOthers) throw pathNotFoundError(wanted);
        isOutside = led === undefined || !this.#mayReach(led);
        if (isOutside && (!this.#isUnconfined || isOfOthers || path === sep))
          throw pathNotFoundError(wanted);
        parts = [...(isOutside ? path.split(sep).slice(1) : led!), ...parts.slice(at + 1)];
      } finally {
        await folder.close();
      }
    }
    throw pathNotFoundError(wanted);
  }

  /** The directory in which a walk begins, and the names that lead from there to `parts`. */
  async #startOf(
    parts: readonly string[],
    isOutside: boolean,
  ): Promise<{ root: OpenFolder; names: readonly string[] }> {
    if (isOutside) return { root: await OpenFolder.open(sep), names: parts };
    if (this.#home === undefined || parts[0] !== basename(this.#home))
      return { root: await OpenFolder.open(this.#root), names: parts };
    const home = `${this.#root}/${this.#home}`;
    const names = [basename(await realPathOf(home)), ...parts.slice(1)];
    return { root: await OpenFolder.open(`${home}/..`), names };
  }

  /** Converts an absolute path to the components that the user sees; undefined if it is outside. */
  async #partsAt(path: string): Promise<string[] | undefined> {
    const below = (top: string): string[] => relative(top, path).split(sep).filter(Boolean);
    if (this.#home !== undefined) {
      const home = await realPathOf(`${this.#root}/${this.#home}`);
      if (isInsideFolder(path, home)) return [basename(this.#home), ...below(home)];
    }
    const root = await realPathOf(this.#root);
    return isInsideFolder(path, root) ? below(root) : undefined;
  }

  /**
   * Stats a name.
   * @throws HttpError 404 for hidden folders, pipes, sockets and devices
   */
  async stat(
    folder: OpenFolder,
    name: string,
    wanted: readonly string[],
  ): Promise<Stats | undefined> {
    const found = await lstat(folder.at(name)).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error.code === 'EACCES'
        ? accessDeniedError(wanted.join('/'))
        : pathNotFoundError(wanted);
    });
    if (found === undefined || found.isSymbolicLink()) return found;
    const isShown = found.isFile() || found.isDirectory();
    if (isShown && !(await this.hides(found))) return found;
    throw pathNotFoundError(wanted);
  }

  /** @throws HttpError 404 if the name is not a folder, was swapped for a link, or is hidden */
  async enter(folder: OpenFolder, name: string, wanted: readonly string[]): Promise<OpenFolder> {
    const next = await folder.enter(name).catch(() => {
      throw pathNotFoundError(wanted);
    });
    if (!(await this.hides(await next.stat()))) return next;
    await next.close();
    throw pathNotFoundError(wanted);
  }
}

/** Identifies a file or folder regardless of the path to it. */
export function fileIdentityOf({ dev, ino }: Stats): string {
  return `${dev}:${ino}`;
}

async function identitiesOf(paths: readonly string[]): Promise<ReadonlySet<string>> {
  const found = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  return new Set(found.flatMap((each) => (each === undefined ? [] : [fileIdentityOf(each)])));
}

/** Whether one of the folders at `paths` lies below `folder`, found without searching `folder`. */
export async function containsAnyFolder(folder: Stats, paths: readonly string[]): Promise<boolean> {
  const above: string[] = [];
  for (const path of paths) {
    const real = await realPathOf(path).catch(() => path);
    for (let at = real; at !== dirname(at); at = dirname(at)) above.push(at);
    // Also list the ancestors as `path/..`, `path/../..` and so on: a gateway that has dropped root
    // may reach its directories only through open handles, not by their real paths.
    for (const level of real.split(sep).keys()) above.push(path + '/..'.repeat(level));
  }
  return (await identitiesOf(above)).has(fileIdentityOf(folder));
}

/**
 * Resolves a directory's real path by opening it. Unlike `realpath`, this needs no permissions on
 * the ancestors of a directory that is already held open.
 */
async function realPathOf(path: string): Promise<string> {
  const folder = await OpenFolder.open(path);
  return folder.realPath().finally(() => folder.close());
}

/** Whether a path names a hidden file or leads through a hidden folder. */
export function isHiddenPath(path: string): boolean {
  return !/[\0\\]/.test(path) && path.split('/').some((part) => /^\.(?!\.?$)/.test(part));
}

/**
 * Splits a path.
 * @throws HttpError 404 if it leaves the folder or is malformed
 */
export function checkedPathSegments(path: string): string[] {
  const parts = path.split('/').filter((part) => part !== '' && part !== '.');
  const wrong = (part: string): boolean => part === '..' || /[\0\\\p{Cs}]/u.test(part);
  if (path.length > PATH_CHARS || parts.some(wrong)) throw pathNotFoundError(parts);
  return parts;
}

export function pathNotFoundError(parts: readonly string[]): HttpError {
  return new HttpError(404, `No such file or directory: ${parts.join('/').slice(0, 200)}`);
}

export function accessDeniedError(path: string, hint = ''): HttpError {
  return new HttpError(403, `Permission denied: ${path.slice(0, 200) || '/'}${hint}`);
}
