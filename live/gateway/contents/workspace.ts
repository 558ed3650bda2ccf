import { createHash } from 'node:crypto';
import { constants, type Stats } from 'node:fs';
import { chmod, type FileHandle, lstat, mkdir, rename, rm, rmdir, unlink } from 'node:fs/promises';
import { posix } from 'node:path';
import { succeeds } from '../../../util/async/succeeds.ts';
import { randomTemporaryName } from '../../../util/files/atomic-write.ts';
import {
  createFile,
  type DirectoryEntryRef,
  type FileContent,
  isWritable,
  KEEP_PRIVATE_PERMISSIONS,
  permissionsOfCopy,
  readChunks,
  readFileUpTo,
  replaceFile,
  samePermissionsAs,
  withFile,
  writeToFileHandle,
} from '../../../util/files/folder-relative-files.ts';
import type { OpenFolder } from '../../../util/files/open-folder.ts';
import {
  backupFileOf,
  changeInPlace,
  withFileOrItsBackup,
} from '../../../util/files/write-in-place.ts';
import type { TrashEntry } from '../../protocol/api/trash.ts';
import { HttpError } from '../http/responses.ts';
import { type ArchiveMember, listArchiveMembers, readArchiveMember } from './archive-members.ts';
import { checkpointTime, makeCheckpointFolder, withCheckpointLocation } from './checkpoints.ts';
import { nextFileStamp } from './file-stamps.ts';
import {
  copyTree,
  deleteTree,
  type FolderScanLimits,
  listFolderNames,
  scanFolderTree,
  withOpenFolder,
} from './folder-trees.ts';
import {
  accessDeniedError,
  ConfinedPathResolver,
  checkedPathSegments,
  containsAnyFolder,
  fileIdentityOf,
  type NameInFolder,
  pathNotFoundError,
  type WorkspaceVisibility,
} from './path-resolver.ts';
import {
  type DeletionRecord,
  forEachDeletedEntry,
  forgetDeletion,
  moveToTrash,
  readDeletionRecords,
  recordDeletion,
  renameToHidden,
  TRASH_RETENTION_MS,
  tidyTrash,
  uniqueDeletionTimestamp,
} from './trash.ts';
import { withTrashFolder } from './trash-folders.ts';

const UPLOAD = '.nbos-upload-';
/** An upload that is idle this long is removed when another begins in its folder. */
const ABANDONED_MS = 86_400_000;
/** The bit by which a shared directory passes its group on. */
const SET_GROUP_ID = 0o2000;

/** The metadata of a file or directory in the workspace. */
export interface WorkspaceEntry {
  /** last component of `path`; '' for the workspace itself */
  name: string;
  /** the file's or directory's path relative to the workspace, with "/" as separator */
  path: string;
  directory: boolean;
  size: number;
  /** the permission bits */
  mode: number;
  /** the same for every path that leads to this file or directory */
  identity: string;
  writable: boolean;
  modifiedAt: Date;
  createdAt: Date;
}

/** A piece of an upload. */
export interface UploadChunkPosition {
  /** the chunk's byte offset in the uploaded file */
  offset: number;
  isLast: boolean;
  /** a last chunk with no known predecessor: a whole small file, or the end of a lost upload */
  isAlone: boolean;
}

/**
 * File operations on the part of the workspace that one user may access; see Walk. Arguments and
 * results are plain data, because for a user with a Unix account this runs in another process.
 */
export class WorkspaceFileOperations {
  readonly #folders: readonly string[] | undefined;
  readonly #view: WorkspaceVisibility;
  readonly #walk: ConfinedPathResolver;

  constructor(root: string, view: WorkspaceVisibility) {
    this.#folders = view.folders;
    this.#view = view;
    this.#walk = new ConfinedPathResolver(root, view);
  }

  /** @throws HttpError 403, 404 */
  async entry(path: string): Promise<WorkspaceEntry> {
    const parts = checkedPathSegments(path);
    return this.#walk.to(parts, true, (place) => entryOf(parts, place, place.found));
  }

  /**
   * Waits for a change of a file; see `nextFileStamp`.
   * @throws HttpError 403, 404
   */
  async nextStamp(path: string, known: string | undefined): Promise<string> {
    return this.#at(path, true, ({ folder, name }) => nextFileStamp(folder.at(name), known));
  }

  /**
   * Lists a folder, sorted by name. Omits special files, and links that lead outside.
   * @throws HttpError 403, 404, 409 if `isWhole` and an entry would be omitted, and 413 for more
   * than `most` entries
   */
  async list(path: string, max: number, isWhole = false): Promise<WorkspaceEntry[]> {
    const parts = checkedPathSegments(path);
    return this.#inFolder(path, async (folder, isTop) => {
      const names = (isTop && this.#folders) || (await listFolderNames(folder, path, max));
      const entries: WorkspaceEntry[] = [];
      const unlisted = this.#view.showsHidden ? '.nbos-' : '.';
      for (const name of names.filter((each) => !each.startsWith(unlisted)).sort()) {
        const entry = await this.#entryIn(folder, [...parts, name]).catch(() => {
          if (!isWhole) return undefined;
          const why = 'it is no ordinary file, or a link to nothing that you may read here';
          throw new HttpError(409, `${[...parts, name].join('/')} cannot be copied: ${why}`);
        });
        if (entry !== undefined) entries.push(entry);
      }
      return entries;
    });
  }

  /** Whether a folder has anything in it, hidden or not. */
  async isFilled(path: string): Promise<boolean> {
    return this.#inFolder(
      path,
      async (folder) => !(await succeeds(listFolderNames(folder, path, 0))),
    );
  }

  async #entryIn(folder: OpenFolder, parts: readonly string[]): Promise<WorkspaceEntry> {
    if (parts.length === 1 && this.#view.home !== undefined) return this.entry(parts[0]!);
    const name = parts.at(-1)!;
    const found = await this.#walk.stat(folder, name, parts);
    if (found?.isSymbolicLink()) return this.entry(parts.join('/'));
    return entryOf(parts, { folder, name }, found);
  }

  /** @throws HttpError 403, 404, 413 */
  async read(path: string, limit: number): Promise<Buffer> {
    return this.#withFile(path, (file, { size }) => readWhole(path, file, size, limit));
  }

  /**
   * Reads up to `most` bytes at `offset`.
   * @throws HttpError 403, 404, and 409 if the file has changed since `version`
   */
  async readPiece(
    path: string,
    version: WorkspaceEntry,
    offset: number,
    max: number,
  ): Promise<Buffer> {
    return this.#withFile(path, async (file) => {
      const piece = Buffer.alloc(Math.min(max, version.size - offset));
      const { bytesRead } = await file.read(piece, 0, piece.length, offset);
      const { size, mtime } = await file.stat();
      const isUnchanged = size === version.size && mtime.getTime() === version.modifiedAt.getTime();
      if (isUnchanged && bytesRead === piece.length) return piece;
      throw new HttpError(409, `${path} changed while it was read: download it again`);
    });
  }

  /**
   * Reads the backup left by a save that crashed.
   * @throws HttpError 403, 404, 413
   */
  async readBackup(path: string, limit: number): Promise<Buffer> {
    return this.#at(path, true, (place) =>
      withFile(backupFileOf(place), (file, { size }) => readWhole(path, file, size, limit)),
    );
  }

  /** SHA-256 of a file of any size, hex. */
  async hash(path: string): Promise<string> {
    return this.#withFile(path, (file, { size }) => hashOf(file, size));
  }

  /**
   * Saves a file. Returns true if the file did not exist before.
   * @throws HttpError 412 if `replaces` is given, and a file with another SHA-256 exists
   */
  async write(path: string, bytes: Uint8Array, mode?: number, replaces?: string): Promise<boolean> {
    return this.#changed(path, true, async (place) => {
      await refuseUnwritable(path, place);
      await this.#save(path, place, bytes, mode, replaces);
      return place.found === undefined;
    });
  }

  /**
   * Appends a chunk to a hidden file. The target file changes only with the last chunk.
   * @throws HttpError 400 if the hidden file does not have `offset` bytes
   */
  async upload(
    path: string,
    bytes: Uint8Array,
    { offset, isLast, isAlone }: UploadChunkPosition,
    max: number,
    mode?: number,
  ): Promise<{ entry: WorkspaceEntry; isNew: boolean }> {
    return this.#changed(path, true, async (place) => {
      const { folder, name, found } = place;
      await refuseUnwritable(path, place);
      const digest = createHash('sha256').update(name).digest('hex').slice(0, 16);
      const part = { folder, name: `${UPLOAD}${digest}` };
      const append = async (file: FileHandle, { size }: Stats): Promise<void> => {
        if (size !== offset) throw brokenUploadError(path);
        try {
          await writeToFileHandle(file, bytes);
          if (isLast) await file.sync();
        } catch (error) {
          // Free the space, but keep the empty partial file. Without it, the upload's last chunk
          // would be mistaken for a complete small file.
          await succeeds(file.truncate());
          throw error;
        }
      };
      if (isAlone && (found || (await succeeds(lstat(folder.at(part.name))))))
        throw brokenUploadError(path);
      if (offset === 0) {
        await removeAbandoned(part, max);
        await createFile(
          part,
          bytes,
          found || mode !== undefined ? KEEP_PRIVATE_PERMISSIONS : undefined,
        );
      } else
        await withFile(part, append, constants.O_WRONLY | constants.O_APPEND).catch((error) => {
          throw error.code === 'ENOENT' ? brokenUploadError(path) : error;
        });
      if (isLast) await this.#putInPlace(path, part, place, mode);
      const now = isLast ? place : part;
      const entry = await entryOf(checkedPathSegments(path), now, await lstat(folder.at(now.name)));
      return { entry, isNew: found === undefined && offset === 0 };
    });
  }

  async #putInPlace(
    path: string,
    part: DirectoryEntryRef,
    place: NameInFolder,
    mode?: number,
  ): Promise<void> {
    const { folder, name, found } = place;
    if (found === undefined && mode !== undefined) await setMode(part, mode);
    if (found === undefined) return rename(folder.at(part.name), folder.at(name));
    try {
      await withFile(part, (file, { size }) =>
        this.#save(path, place, readChunks(file, size), mode),
      );
    } finally {
      await unlink(folder.at(part.name));
    }
  }

  /**
   * Creates or overwrites a file. Where users share one Unix account, a hard link may lead to
   * another user's file, so a hard-linked file in their folders is replaced, not overwritten.
   */
  async #save(
    path: string,
    place: NameInFolder,
    content: FileContent,
    mode?: number,
    replaces?: string,
  ): Promise<void> {
    if (place.found === undefined)
      return replaceFile(
        place,
        content,
        mode === undefined ? undefined : (file) => file.chmod(mode),
      );
    const { hasAccount, folders, isOfOthers } = this.#view;
    const keepsLinks =
      hasAccount || (folders === undefined && !isOfOthers(checkedPathSegments(path)[0]!));
    await changeInPlace(place, { keepsLinks }, async (file, { size }) => {
      if (replaces === undefined || replaces === (await hashOf(file, size))) return content;
      throw new HttpError(412, `${path} has changed since it was read: read it again`);
    });
    if (mode !== undefined) await setMode(place, mode);
  }

  /** Creates a directory, with `mode` and all rights for its owner. Returns false if it existed. */
  async makeFolder(path: string, mode?: number): Promise<boolean> {
    return this.#changed(path, true, async ({ folder, name, found }) => {
      if (found !== undefined && !found.isDirectory())
        throw new HttpError(400, `${path} is not a directory`);
      if (found !== undefined) return false;
      await mkdir(folder.at(name), mode === undefined ? undefined : 0o700);
      if (mode !== undefined)
        await withOpenFolder({ folder, name }, async (made) =>
          chmod(made.here, ((await made.stat()).mode & SET_GROUP_ID) | mode | 0o700),
        );
      return true;
    });
  }

  /**
   * Renames a link itself, not its target.
   * @throws HttpError 409 if the new path exists
   */
  async move(from: string, to: string): Promise<void> {
    await this.entry(from);
    await this.#changed(from, false, async (source) => {
      const old = source.found;
      await this.#changed(to, false, async (target) => {
        const { folder, name, found } = target;
        // On case-insensitive file systems, the target may be the source itself.
        if (found !== undefined && (old === undefined || !isSame(old, found)))
          throw new HttpError(409, `File already exists: ${to}`);
        await rename(source.folder.at(source.name), folder.at(name));
        // The move has succeeded even if the checkpoint cannot follow.
        await succeeds(moveCheckpoint(source, target));
      });
    });
  }

  /**
   * Atomically copies a file, or a folder within `limits`.
   * @throws HttpError 400, 409, 413
   */
  async copy(from: string, to: string, limits: { entries: number; bytes: number }): Promise<void> {
    const { directory } = await this.entry(from);
    const toNew = (put: (target: NameInFolder) => Promise<void>): Promise<void> =>
      this.#changed(to, false, (target) => {
        if (target.found !== undefined) throw new HttpError(409, `File already exists: ${to}`);
        return put(target);
      });
    if (!directory)
      return this.#withFile(from, (file, stats) =>
        toNew((target) =>
          replaceFile(target, readChunks(file, stats.size), permissionsOfCopy(stats)),
        ),
      );
    await this.#at(from, true, async (source) => {
      if (source.name === '') throw new HttpError(400, 'The workspace itself cannot be copied');
      const tree = await scanFolderTree(source, from, {
        ...limits,
        ...this.#budget(from, limits.entries),
      });
      await toNew(async ({ folder, name }) => {
        const part = { folder, name: randomTemporaryName() };
        try {
          await copyTree(source.folder, tree, part);
          await rename(folder.at(part.name), folder.at(name));
        } catch (error) {
          await succeeds(deleteTree(part, this.#budget(to, limits.entries + 1)));
          throw error;
        }
      });
    });
  }

  /**
   * What an archive of a directory holds.
   * @throws HttpError 400, 403, 404, 413
   */
  async members(path: string, max: number): Promise<ArchiveMember[]> {
    return this.#inFolder(path, (folder, isTop) => {
      if (isTop) throw new HttpError(400, 'The workspace itself cannot be downloaded');
      return listArchiveMembers(folder, path, this.#budget(path, max));
    });
  }

  /** Reads from a file that `members` has listed. */
  async readMember(path: string, member: string, offset: number, bytes: number): Promise<Buffer> {
    return this.#inFolder(path, (folder, isTop) => {
      if (isTop) throw accessDeniedError(path);
      return readArchiveMember(folder, member.split('/'), { offset, bytes }, this.#budget(path, 0));
    });
  }

  /**
   * Moves a file or folder to the trash, as in Jupyter Server. A link or an empty folder is deleted
   * at once.
   */
  async remove(path: string, max: number): Promise<void> {
    if (checkedPathSegments(path).length === 0)
      throw new HttpError(400, 'The workspace itself cannot be deleted');
    // Gives 404 for hidden files, and for links that lead outside.
    await this.entry(path);
    await this.#changed(path, false, async (place) => {
      // Check the parent first, so that a folder is not emptied and then left behind.
      if (!(await isWritable({ ...place, name: '' }))) throw accessDeniedError(path);
      const { folder, name, found } = place;
      if (found === undefined) throw pathNotFoundError([path]);
      if (await containsAnyFolder(found, this.#view.hidden)) throw accessDeniedError(path);
      if (found.isSymbolicLink()) await unlink(folder.at(name));
      else if (!(await succeeds(rmdir(folder.at(name)))))
        await this.#discard(place, checkedPathSegments(path));
      await this.#expireIn(place.folder, max);
      await succeeds(withCheckpointLocation(place, ({ folder, name }) => unlink(folder.at(name))));
    });
  }

  /** The user's own directory. It has the trash if no place outside it can. */
  get #home(): string {
    return this.#folders?.[0] ?? '';
  }

  /** The holders that may have this user's records of deletions. */
  get #ownHolders(): string[] {
    return [...(this.#view.trashPlaces ?? []).map(({ id }) => id), this.#home];
  }

  /** Opens a directory that may hold a trash: a TrashFolder by its id, or else one of the workspace. */
  #inHolder<T>(
    holder: string,
    use: (folder: OpenFolder) => Promise<T>,
    device?: number,
  ): Promise<T> {
    const place = this.#view.trashPlaces?.find(({ id }) => id === holder);
    return place ? withTrashFolder(place, use, device) : this.#inFolder(holder, use);
  }

  /**
   * Moves an entry to a trash outside the user's files. If none is on its file system, the entry
   * goes to a trash in the user's directory, or in the highest directory above the entry that can
   * take it, such as `shared/` or a linked disk. If all fail, it gets a hidden name.
   */
  async #discard(place: DirectoryEntryRef, parts: readonly string[]): Promise<void> {
    const time = uniqueDeletionTimestamp();
    const above = parts.slice(0, -1);
    const ancestors = above.map((_, at) => above.slice(0, at + 1).join('/'));
    const holder = await this.#moveToFirst([...this.#ownHolders, ...ancestors], place, time);
    if (holder === undefined) await renameToHidden(place.folder, place, time);
    await this.#record(time, { from: parts.join('/'), holder: holder ?? above.join('/') });
  }

  /** Returns the first of `holders` whose trash has taken the entry. */
  async #moveToFirst(
    holders: readonly string[],
    place: DirectoryEntryRef,
    time: number,
    former?: string,
  ): Promise<string | undefined> {
    const { dev } = await place.folder.stat();
    const move = (folder: OpenFolder) => moveToTrash(place, time, folder, former);
    for (const holder of holders)
      if (await succeeds(this.#inHolder(holder, move, dev))) return holder;
    return undefined;
  }

  /** A record lies with its entry, or else in the trash of the user's own directory. */
  async #record(time: number, deletion: DeletionRecord): Promise<void> {
    const keeper = this.#ownHolders.includes(deletion.holder) ? deletion.holder : this.#home;
    await succeeds(this.#inHolder(keeper, (folder) => recordDeletion(folder, time, deletion)));
  }

  /** Visits what this user has deleted, also on other disks. Skips the entries of other users. */
  async #forOwnDeleted(
    max: number,
    visit: (
      deleted: DirectoryEntryRef,
      entry: TrashEntry,
      forget: () => Promise<void>,
    ) => Promise<unknown>,
    own = this.#ownHolders,
  ): Promise<void> {
    for (const keeper of own) {
      const visitAll = async (top: OpenFolder): Promise<void> => {
        const records = await readDeletionRecords(top, max);
        const named = Array.from(records.values(), ({ holder }) => holder);
        for (const holder of new Set([keeper, ...named])) {
          const visitOwn = async (deleted: DirectoryEntryRef, entry: TrashEntry): Promise<void> => {
            const time = Date.parse(entry.deletedAt);
            const record = records.get(time);
            if ((record?.holder ?? keeper) !== holder) return;
            records.delete(time);
            const path = posix.join(holder, entry.path);
            const known = { ...entry, path, ...(record && { from: record.from }) };
            await visit(deleted, known, () => forgetDeletion(top, time));
          };
          await succeeds(
            this.#inHolder(holder, (folder) => forEachDeletedEntry(folder, max, visitOwn)),
          );
        }
        for (const time of records.keys())
          if (time < Date.now() - TRASH_RETENTION_MS) await forgetDeletion(top, time);
      };
      // A place exists only once it was needed.
      const visited = this.#inHolder(keeper, visitAll);
      await (keeper === this.#home ? visited : succeeds(visited));
    }
  }

  /** Moves what releases up to 0.8.0 have left in a trash among the user's files to one outside. */
  async #moveTrashOut(max: number): Promise<void> {
    const places = this.#ownHolders.slice(0, -1);
    const moveOut = async (
      deleted: DirectoryEntryRef,
      entry: TrashEntry,
      forget: () => Promise<void>,
    ) => {
      const time = Date.parse(entry.deletedAt);
      const holder = await this.#moveToFirst(places, deleted, time, entry.name);
      if (holder === undefined) return;
      if (entry.from !== undefined) await this.#record(time, { from: entry.from, holder });
      await forget();
    };
    await this.#forOwnDeleted(max, moveOut, [this.#home]);
  }

  /**
   * Removes up to `max` expired entries from this user's trashes, and moves the others out of the
   * user's files. True if more may be left.
   */
  async expireTrash(max: number): Promise<boolean> {
    const tops = this.#folders ?? ['', ...(await this.list('', max)).map(({ name }) => name)];
    const budget = this.#budget('', max);
    await this.#forOwnDeleted(max, async (deleted, { deletedAt }, forget) => {
      if (Date.parse(deletedAt) < Date.now() - TRASH_RETENTION_MS)
        await deleteTree(deleted, budget).then(forget);
    });
    await this.#moveTrashOut(max);
    const tidy = (folder: OpenFolder) =>
      this.#expireIn(folder, max, budget).then(() => tidyTrash(folder));
    for (const top of tops) await succeeds(this.#inFolder(top, tidy));
    return budget.entries <= 0;
  }

  #expireIn(folder: OpenFolder, max: number, budget = this.#budget('', max)): Promise<void> {
    return forEachDeletedEntry(folder, max, async (deleted, { deletedAt }) => {
      if (Date.parse(deletedAt) < Date.now() - TRASH_RETENTION_MS)
        await deleteTree(deleted, budget);
    });
  }

  /** Lists what this user has deleted, the latest first. */
  async listTrash(max: number): Promise<TrashEntry[]> {
    const all: TrashEntry[] = [];
    await this.#forOwnDeleted(max, async (_, each) => all.push(each));
    return all.sort((a, b) => b.deletedAt.localeCompare(a.deletedAt));
  }

  /**
   * Moves an entry of the trash back, under another name if its own is taken, and into the user's
   * directory if its folder is gone. Returns its new path.
   * @throws HttpError 403, 404
   */
  async restore(path: string, max: number): Promise<string> {
    const moveBack = async (
      deleted: DirectoryEntryRef,
      { name, from }: TrashEntry,
    ): Promise<string> => {
      const unusedIn = (folder: string) => this.unusedName(folder, name, '-Restored', max);
      const to = await unusedIn(from ? posix.dirname(from) : this.#home).catch(() =>
        unusedIn(this.#home),
      );
      await this.#changed(to, false, (target) => {
        if (target.found !== undefined) throw new HttpError(409, `File already exists: ${to}`);
        return rename(deleted.folder.at(deleted.name), target.folder.at(target.name));
      });
      return to;
    };
    let restored: Promise<string> | undefined;
    await this.#forOwnDeleted(max, async (deleted, entry, forget) => {
      if (entry.path !== path) return;
      restored = moveBack(deleted, entry);
      await restored.then(forget);
    });
    if (restored === undefined) throw pathNotFoundError([path]);
    return restored;
  }

  /** Removes up to `most` entries of what `listTrash` lists. True if more may be left. */
  async emptyTrash(max: number): Promise<boolean> {
    const budget = this.#budget('', max);
    await this.#forOwnDeleted(max, (deleted, _, forget) =>
      deleteTree(deleted, budget).then(forget),
    );
    return budget.entries < max;
  }

  /** Limits work on a tree to `entries`, and keeps it out of hidden folders. */
  #budget(path: string, entries: number): Pick<FolderScanLimits, 'entries' | 'check'> {
    const check = async (stats: Stats): Promise<void> => {
      if (await this.#walk.hides(stats)) throw accessDeniedError(path);
    };
    return { entries, check };
  }

  /** When the file's checkpoint was made; undefined when it has none. */
  async checkpoint(path: string): Promise<Date | undefined> {
    return this.#at(path, true, checkpointTime);
  }

  async makeCheckpoint(path: string): Promise<Date | undefined> {
    return this.#changed(path, true, async (place) => {
      await makeCheckpointFolder(place);
      await withFileOrItsBackup(place, (file, stats) =>
        withCheckpointLocation(place, (kept) =>
          replaceFile(kept, readChunks(file, stats.size), samePermissionsAs(file, stats)),
        ),
      );
      return checkpointTime(place);
    });
  }

  async restoreCheckpoint(path: string): Promise<void> {
    await this.#changed(path, true, async (place) => {
      await refuseUnwritable(path, place);
      await withCheckpointLocation(place, (kept) =>
        withFile(kept, (file, { size }) => this.#save(path, place, readChunks(file, size))),
      );
    });
  }

  async removeCheckpoint(path: string): Promise<void> {
    await this.#changed(path, true, (place) =>
      withCheckpointLocation(place, ({ folder, name }) => unlink(folder.at(name))),
    );
  }

  /** An unused path in `folder`: `name`, or else its stem + `insert` + a number + its extension. */
  async unusedName(
    folder: string,
    name: string,
    insert: string,
    max: number,
    reserved: readonly string[] = [],
  ): Promise<string> {
    const taken = new Set(
      await this.#inFolder(folder, (held) => listFolderNames(held, folder, max)),
    );
    const [, stem, extension] = /^(.*)(\.ipynb)$/s.exec(name) ?? /^(\.?[^.]*)(.*)$/s.exec(name)!;
    for (let number = 0; ; number++) {
      const next = number === 0 ? name : `${stem}${insert}${number}${extension}`;
      const path = [...checkedPathSegments(folder), next].join('/');
      if (!taken.has(next) && !reserved.includes(path)) return path;
    }
  }

  /** Calls `use` in the path's parent folder, and converts OS errors to HTTP refusals. */
  async #at<T>(
    path: string,
    follow: boolean,
    use: (place: NameInFolder) => Promise<T>,
  ): Promise<T> {
    try {
      return await this.#walk.to(checkedPathSegments(path), follow, use);
    } catch (error) {
      throw error instanceof HttpError ? error : refusalFor(path, error);
    }
  }

  #changed<T>(
    path: string,
    follow: boolean,
    change: (place: NameInFolder) => Promise<T>,
  ): Promise<T> {
    return this.#at(path, follow, (place) => {
      const home = this.#folders?.[0];
      if (place.name !== '' && !(place.isTop && home !== undefined)) return change(place);
      throw accessDeniedError(path, home === undefined ? '' : `: choose a path below ${home}/`);
    });
  }

  #withFile<T>(path: string, use: (file: FileHandle, stats: Stats) => Promise<T>): Promise<T> {
    return this.#at(path, true, (place) => {
      if (!place.found?.isFile()) throw pathNotFoundError(checkedPathSegments(path));
      return withFileOrItsBackup(place, use);
    });
  }

  #inFolder<T>(path: string, use: (folder: OpenFolder, isTop: boolean) => Promise<T>): Promise<T> {
    return this.#at(path, true, async ({ folder, name, found }) => {
      if (name === '') return use(folder, true);
      if (!found?.isDirectory()) throw pathNotFoundError(checkedPathSegments(path));
      const inner = await this.#walk.enter(folder, name, checkedPathSegments(path));
      try {
        return await use(inner, false);
      } finally {
        await inner.close();
      }
    });
  }
}

async function readWhole(path: string, file: FileHandle, size: number, limit: number) {
  if (size > limit)
    throw new HttpError(
      413,
      `${path} has ${size} bytes, ${limit} are the limit: download it from /files/${path}`,
    );
  return readFileUpTo(file, size);
}

async function hashOf(file: FileHandle, size: number): Promise<string> {
  const hash = createHash('sha256');
  for await (const piece of readChunks(file, size)) hash.update(piece);
  return hash.digest('hex');
}

/** Only its owner may change a file's mode, so an equal mode is left alone. */
function setMode(place: DirectoryEntryRef, mode: number): Promise<void> {
  return withFile(place, async (file, stats) => {
    if ((stats.mode & 0o777) !== mode) await file.chmod(mode);
  });
}

async function refuseUnwritable(path: string, place: NameInFolder): Promise<void> {
  if (place.found?.isDirectory()) throw new HttpError(400, `${path} is a directory`);
  if (place.found !== undefined && !(await isWritable(place))) throw accessDeniedError(path);
}

async function moveCheckpoint(source: DirectoryEntryRef, target: DirectoryEntryRef): Promise<void> {
  if ((await checkpointTime(source)) === undefined) return;
  await makeCheckpointFolder(target);
  await withCheckpointLocation(source, (from) =>
    withCheckpointLocation(target, (to) =>
      rename(from.folder.at(from.name), to.folder.at(to.name)),
    ),
  );
}

async function removeAbandoned(
  { folder, name: own }: DirectoryEntryRef,
  max: number,
): Promise<void> {
  await rm(folder.at(own), { force: true });
  const names = await listFolderNames(folder, '', max).catch(() => []);
  for (const name of names.filter((each) => each.startsWith(UPLOAD))) {
    const found = await lstat(folder.at(name)).catch(() => undefined);
    if (found && found.mtimeMs < Date.now() - ABANDONED_MS) await succeeds(unlink(folder.at(name)));
  }
}

export function brokenUploadError(path: string): HttpError {
  return new HttpError(400, `A chunk of ${path} is missing or came twice: upload the file again`);
}

/** Whether two names are the same directory entry, as opposed to two hard links. */
function isSame(a: Stats, b: Stats): boolean {
  return fileIdentityOf(a) === fileIdentityOf(b) && (a.isDirectory() || a.nlink === 1);
}

function refusalFor(path: string, error: unknown): HttpError {
  const { code = '' } = error as NodeJS.ErrnoException;
  if (code === 'EEXIST') return new HttpError(409, `File already exists: ${path}`);
  if (['ENOENT', 'ENOTDIR', 'ELOOP', 'ENXIO'].includes(code)) return pathNotFoundError([path]);
  if (code === 'data-locked') return new HttpError(423, (error as Error).message);
  if (code === 'ENOTEMPTY') return new HttpError(400, `Directory ${path} not empty`);
  if (code === 'EINVAL') return new HttpError(400, `${path} cannot be moved into itself`);
  if (code === 'EXDEV')
    return new HttpError(
      400,
      `${path} is on another file system: copy instead, or use mv in a terminal`,
    );
  if (code === 'ENOSPC' || code === 'EDQUOT')
    return new HttpError(
      507,
      `No space is left to save ${path}. Delete files, and empty the trash.`,
    );
  if (['EIO', 'ESTALE', 'EMFILE', 'ENFILE'].includes(code))
    return new HttpError(503, `The file system failed for ${path}: ${code}`);
  return accessDeniedError(path);
}

async function entryOf(
  parts: readonly string[],
  place: DirectoryEntryRef,
  found: Stats | undefined,
): Promise<WorkspaceEntry> {
  if (!found?.isFile() && !found?.isDirectory()) throw pathNotFoundError(parts);
  return {
    name: parts.at(-1) ?? '',
    path: parts.join('/'),
    directory: found.isDirectory(),
    size: found.size,
    mode: found.mode & 0o777,
    identity: fileIdentityOf(found),
    writable: (found.mode & 0o222) !== 0 && (await isWritable(place)),
    modifiedAt: found.mtime,
    createdAt: found.birthtime,
  };
}
