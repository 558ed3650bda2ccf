import { constants } from 'node:fs';
import {
  access,
  link,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  rmdir,
  stat,
  unlink,
} from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { succeeds } from '../../util/async/succeeds.ts';
import { syncFolder } from '../../util/files/atomic-write.ts';
import { appenderWithPeriodicSync } from '../../util/files/large-file-sync.ts';
import { STORE_CHUNK_BYTES } from './checksummed-content.ts';
import type { ObjectContent, ObjectInfo, ObjectStore, OpenedObject, PutMode } from './store.ts';
import {
  rootCauseMessage,
  storeDeniedError,
  storeFullError,
  storeUnreachableError,
} from './store-errors.ts';

/** Directory of temporary files. It cannot clash with a key: no key begins with a dot. */
export const TEMPORARY_FOLDER = '.parts';
/** A temporary file unmodified for this long was left by a dead process. */
const OLD_PART_MS = 3_600_000;

let parts = 0;

/** An ObjectStore in a local or mounted directory. */
export class FileStore implements ObjectStore {
  readonly name: string;
  readonly #root: string;
  #prepared: Promise<void> | undefined;
  #preparedAt = 0;
  /** Directories known to be durable, along with their parents. */
  readonly #folders = new Set<string>();

  constructor(root: string) {
    this.#root = resolve(root);
    this.name = `file:${this.#root}`;
  }

  async put(
    key: string,
    content: ObjectContent,
    mode: PutMode,
    signal: AbortSignal,
  ): Promise<boolean> {
    return this.#told(async () => {
      await this.#prepare();
      const path = this.#path(key);
      if (mode === 'create' && (await exists(path))) return false;
      await this.#folder(dirname(path));
      const part = join(this.#root, TEMPORARY_FOLDER, `${process.pid}-${Date.now()}-${++parts}`);
      try {
        if (!(await linked(content, part))) await write(part, content, signal);
        if (mode === 'create') {
          if (!(await linkNew(part, path))) return false;
        } else await rename(part, path);
      } finally {
        // Always delete the temporary file. Even rename() leaves it in place if the source and the
        // target are hard links to the same file.
        await unlink(part).catch(absent);
      }
      await syncFolder(dirname(path));
      return true;
    });
  }

  get(key: string, from: number, signal: AbortSignal): Promise<OpenedObject | undefined> {
    return this.#told(async () => {
      const file = await open(this.#path(key), 'r').catch(absent);
      if (file === undefined) return undefined;
      const { size } = await file.stat();
      const options = { start: from, highWaterMark: STORE_CHUNK_BYTES, signal };
      // Open a read stream only if bytes remain after `from`; otherwise return an empty stream.
      if (from < size) return { bytes: size, stream: file.createReadStream(options) };
      await file.close();
      return { bytes: size, stream: nothing() };
    });
  }

  head(key: string): Promise<ObjectInfo | undefined> {
    return this.#told(async () => {
      const found = await stat(this.#path(key)).catch(absent);
      if (found === undefined || !found.isFile()) return undefined;
      return { key, bytes: found.size, modifiedAt: found.ctimeMs };
    });
  }

  async *list(prefix: string): AsyncGenerator<ObjectInfo> {
    const top = join(this.#root, prefix);
    const names = await this.#told(async () => {
      return (await readdir(top, { recursive: true }).catch(absent)) ?? [];
    });
    for (const name of names) {
      const path = relative(this.#root, join(top, name));
      if (path.startsWith(TEMPORARY_FOLDER)) continue;
      const info = await this.head(path.split(sep).join('/'));
      if (info !== undefined) yield info;
    }
  }

  remove(keys: readonly string[]): Promise<void> {
    return this.#told(async () => {
      for (const key of keys) {
        const path = this.#path(key);
        await unlink(path).catch(absent);
        await this.#removeEmpty(dirname(path));
      }
    });
  }

  async close(): Promise<void> {}

  #path(key: string): string {
    return join(this.#root, ...key.split('/'));
  }

  #prepare(): Promise<void> {
    // The files of a process that died just before this one started were too young at first.
    if (Date.now() - this.#preparedAt > OLD_PART_MS) {
      this.#prepared = undefined;
      this.#preparedAt = Date.now();
    }
    this.#prepared ??= this.#makeRoot().catch((error: unknown) => {
      this.#prepared = undefined;
      throw error;
    });
    return this.#prepared;
  }

  async #makeRoot(): Promise<void> {
    const folder = join(this.#root, TEMPORARY_FOLDER);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    await access(folder, constants.W_OK);
    for (const name of await readdir(folder)) {
      const found = await stat(join(folder, name)).catch(() => undefined);
      if (found !== undefined && Date.now() - found.mtimeMs > OLD_PART_MS)
        await rm(join(folder, name), { force: true });
    }
  }

  /** Creates a directory and syncs its parents, so that a crash cannot lose it. */
  async #folder(path: string): Promise<void> {
    if (this.#folders.has(path)) {
      if (await exists(path)) return;
      this.#folders.delete(path);
    }
    await mkdir(path, { recursive: true, mode: 0o700 });
    for (let at = path; at.startsWith(this.#root) && !this.#folders.has(at); at = dirname(at)) {
      await syncFolder(dirname(at));
      this.#folders.add(at);
    }
  }

  async #removeEmpty(path: string): Promise<void> {
    for (let at = path; at.length > this.#root.length; at = dirname(at)) {
      // rmdir fails harmlessly if the directory has entries.
      if (!(await succeeds(rmdir(at)))) return;
      this.#folders.delete(at);
    }
  }

  async #told<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw this.#errorOf(error);
    }
  }

  #errorOf(error: unknown): NbosError {
    if (error instanceof NbosError) return error;
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOSPC' || code === 'EDQUOT')
      return storeFullError(this.name, rootCauseMessage(error));
    if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS')
      return storeDeniedError(this.name, rootCauseMessage(error));
    return storeUnreachableError(this.name, rootCauseMessage(error));
  }
}

async function write(path: string, content: ObjectContent, signal: AbortSignal): Promise<void> {
  const file = await open(path, 'wx', 0o600);
  try {
    const append = appenderWithPeriodicSync(file);
    for await (const piece of content.open()) {
      signal.throwIfAborted();
      await append(piece);
    }
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** Hard-links the content's file to `part`. False if impossible, as across file systems. */
async function linked({ path, bytes }: ObjectContent, part: string): Promise<boolean> {
  if (path === undefined) return false;
  try {
    if ((await stat(path)).size !== bytes) return false;
    await link(path, part);
    const file = await open(part, 'r');
    await file.datasync().finally(() => file.close());
    return true;
  } catch {
    await rm(part, { force: true });
    return false;
  }
}

async function linkNew(part: string, path: string): Promise<boolean> {
  try {
    await link(part, path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw error;
  }
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(absent)) !== undefined;
}

function absent(error: NodeJS.ErrnoException): undefined {
  if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined;
  throw error;
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
