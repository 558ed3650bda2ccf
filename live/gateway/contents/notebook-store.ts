import { subtle } from 'node:crypto';
import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import { HttpError } from '../http/responses.ts';
import type {
  ContentsModelBody,
  NotebookBytesWithTrust,
  SentNotebook,
  StoredNotebook,
} from './contents-converter.ts';
import type { ContentsConverterThread } from './converter-thread.ts';
import {
  isReaderIdForPath,
  type LastSeenVersion,
  type LastSeenVersionStore,
  newReaderId,
} from './last-seen-versions.ts';
import type { TrustedNotebooks } from './trust.ts';
import { findWorkspaceEntry, type UserWorkspace } from './user-files.ts';
import type { WorkspaceEntry } from './workspace.ts';

/** How often a save is merged anew, because another program has written the file meanwhile. */
const MAX_MERGES = 20;

interface StoreParts {
  thread: ContentsConverterThread;
  trust: TrustedNotebooks;
  readers: LastSeenVersionStore;
  maxBytes: number;
}

/** Who asks for which notebook. */
interface Access {
  user: string;
  files: UserWorkspace;
  path: string;
}

interface SaveOptions {
  mode: number | undefined;
  /** the SHA-256 that the file must have, for a client that merges by itself */
  replaces: string | undefined;
}

export interface SaveOutcome {
  /** whether the file did not exist before */
  isNew: boolean;
  /** whether a merge has made the file differ from what was sent */
  differs?: boolean;
}

/** Hashes without blocking the event loop. */
export async function sha256(bytes: Uint8Array): Promise<string> {
  return Buffer.from(await subtle.digest('SHA-256', bytes as Uint8Array<ArrayBuffer>)).toString(
    'hex',
  );
}

function hasStatus(error: unknown, status: number): error is HttpError {
  return error instanceof HttpError && error.status === status;
}

/** Opens and saves notebooks. A save is merged with what has changed since its client's read. */
export class NotebookStore {
  readonly #parts: StoreParts;
  /** by file identity, so that the gateway's own saves do not make each other merge again */
  readonly #saves = new KeyedQueue<string>();

  constructor(parts: StoreParts) {
    this.#parts = parts;
  }

  /** @throws HttpError 400, 403, 404, 413 */
  async open(access: Access, { path, identity }: WorkspaceEntry, willMerge: boolean) {
    const { thread, readers } = this.#parts;
    const reader = willMerge ? newReaderId(path) : undefined;
    const { result: shown, hash } = await this.#withCurrent<ContentsModelBody>(access, (version) =>
      thread.run('showNotebook', { ...version, reader }, `Unreadable Notebook: ${path}`),
    );
    const { outline } = shown;
    if (outline) await readers.set(access.user, reader!, { path, identity, outline, hash });
    return { shown, hash };
  }

  /** @throws HttpError 409 if the file's changes cannot be merged, 412, 413 */
  async save(access: Access, sent: SentNotebook, options: SaveOptions): Promise<SaveOutcome> {
    const { user, files, path } = access;
    const { readers } = this.#parts;
    const { reader } = sent;
    if (reader === undefined || options.replaces !== undefined)
      return { isNew: await this.#write(access, sent, options) };
    const entry = await findWorkspaceEntry(files, path);
    return this.#saves.run(entry?.identity ?? path, async () => {
      // A client that goes on in a copy, after "Save as", has a second record.
      const ofCopy = `${reader.id} ${path}`;
      const own = await readers.get(user, reader.id);
      const isOwnFile = own
        ? own.path === (entry?.path ?? path) || own.identity === entry?.identity
        : isReaderIdForPath(reader.id, entry?.path ?? path);
      const reading = isOwnFile ? own : await readers.get(user, ofCopy);
      let hash = sent.hash;
      if (entry && (isOwnFile || reading)) hash = await this.#merge(access, sent, reading, options);
      else await this.#write(access, sent, options);
      const now = await files.entry(path);
      await readers.set(user, isOwnFile ? reader.id : ofCopy, {
        path: now.path,
        identity: now.identity,
        outline: reader.outline,
        hash: hash === sent.hash ? hash : '',
      });
      return { isNew: entry === undefined, differs: hash !== sent.hash };
    });
  }

  /** Returns the SHA-256 of what was written. */
  async #merge(
    access: Access,
    mine: SentNotebook,
    reading: LastSeenVersion | undefined,
    { mode }: SaveOptions,
  ): Promise<string> {
    const isWritten = (notebook: StoredNotebook, replaces: string | undefined): Promise<boolean> =>
      this.#write(access, notebook, { mode, replaces }).then(
        () => true,
        (error: unknown) => (hasStatus(error, 412) ? false : Promise.reject(error)),
      );
    if (reading?.hash && (await isWritten(mine, reading.hash))) return mine.hash;
    const failure = `${access.path} has changed on disk, and the changes cannot be merged`;
    const merge = (theirs: NotebookBytesWithTrust): Promise<StoredNotebook> =>
      this.#parts.thread.run('merge', { base: reading?.outline, mine, theirs }, failure);
    for (let round = 0; round < MAX_MERGES; round++) {
      const merged = await this.#withCurrent(access, merge).catch((error: unknown) =>
        hasStatus(error, 400) ? undefined : Promise.reject(error),
      );
      // A file that is no JSON has no cells to keep, and saving is the way to repair it.
      const { result = mine, hash } = merged ?? {};
      if (await isWritten(result, hash)) return result.hash;
    }
    throw new HttpError(409, `${access.path} keeps changing on disk: save again`);
  }

  async #write({ user, files, path }: Access, notebook: StoredNotebook, options: SaveOptions) {
    // Trust comes first, because another tab may read the file at once.
    if (notebook.isTrusted) await this.#parts.trust.add(user, notebook.hash);
    return files.write(path, notebook.data, options.mode, options.replaces);
  }

  /**
   * Calls `use` with the file's content, and returns the file's SHA-256 too. If the content is
   * damaged, tries the backup that a crash of Jupyter Server leaves.
   */
  async #withCurrent<Result>(
    { user, files, path }: Access,
    use: (version: NotebookBytesWithTrust) => Promise<Result>,
  ): Promise<{ result: Result; hash: string }> {
    const { trust, maxBytes } = this.#parts;
    const data = await files.read(path, maxBytes);
    const hash = await sha256(data);
    const isTrusted = await trust.has(user, hash);
    const result = await use({ data, isTrusted }).catch((error: unknown) => {
      if (!hasStatus(error, 400)) throw error;
      return files
        .readBackup(path, maxBytes)
        .then((backup) => use({ data: backup, isTrusted: false }))
        .catch(() => Promise.reject(error));
    });
    return { result, hash };
  }
}
