import { type IncomingMessage, request as requestHttp } from 'node:http';
import { request as requestHttps } from 'node:https';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { NbosError } from '../../core/errors.ts';
import type { ObjectContent, ObjectInfo, ObjectStore, OpenedObject, PutMode } from './store.ts';
import {
  rootCauseMessage,
  storeCorruptError,
  storeDeniedError,
  storeFullError,
  storeUnreachableError,
} from './store-errors.ts';

/** The servers, directory and user name of an object store in HDFS. */
export interface WebHdfsLocation {
  /** HOST:PORT of each name node, of which one is active at a time; or of an HttpFS server */
  nodes: readonly string[];
  tls: boolean;
  /** absolute path of the HDFS directory that holds the objects, without a trailing '/' */
  folder: string;
  user: string;
}

interface FileStatus {
  pathSuffix: string;
  type: 'FILE' | 'DIRECTORY';
  length: number;
  modificationTime: number;
}

/** Directory of temporary files. It cannot clash with a key: no key begins with a dot. */
const PARTS = '.parts';
/** A temporary file unmodified for this long was left by a dead process. */
const OLD_PART_MS = 24 * 3_600_000;

type Query = Record<string, string>;

let parts = 0;

/** An ObjectStore in HDFS, through its REST API. */
export class WebHdfsStore implements ObjectStore {
  readonly name: string;
  readonly #place: WebHdfsLocation;
  #swept = false;
  /** index of the name node that is believed to be active */
  #active = 0;

  constructor(place: WebHdfsLocation) {
    this.#place = place;
    const { nodes, tls, folder } = place;
    this.name = `${tls ? 'swebhdfs' : 'webhdfs'}://${nodes[0]}${folder}`;
  }

  put(key: string, content: ObjectContent, mode: PutMode, signal: AbortSignal): Promise<boolean> {
    return this.#told(async () => {
      await this.#sweep(signal);
      if (mode === 'create' && (await this.#status(key, signal)) !== undefined) return false;
      const part = `${PARTS}/${process.pid}-${Date.now()}-${++parts}`;
      try {
        await this.#write(part, content, signal);
        const written = await this.#status(part, signal);
        if (written?.length !== content.bytes)
          throw storeUnreachableError(
            this.name,
            `${key} arrived with ${written?.length ?? 0} bytes`,
          );
        await this.#step('PUT', parentOf(key), { op: 'MKDIRS', permission: '700' }, signal);
        if (await this.#rename(part, key, mode, signal)) return true;
        if (mode === 'create') {
          await this.#remove(part, signal);
          return false;
        }
        // HttpFS ignores OVERWRITE, so delete the target and rename again. Do not delete it if the
        // temporary file is gone: an earlier attempt has then already renamed that file.
        if ((await this.#status(part, signal)) !== undefined) await this.#remove(key, signal);
        if (await this.#rename(part, key, mode, signal)) return true;
        throw storeUnreachableError(this.name, `${key} could not be replaced`);
      } catch (error) {
        await this.#remove(part, AbortSignal.timeout(5_000)).catch(() => undefined);
        throw error;
      }
    });
  }

  get(key: string, from: number, signal: AbortSignal): Promise<OpenedObject | undefined> {
    return this.#told(async () => {
      const status = await this.#status(key, signal);
      if (status === undefined || status.type !== 'FILE') return undefined;
      const { length: bytes } = status;
      if (from >= bytes) return { bytes, stream: nothing() };
      const found = await this.#ask('GET', key, { op: 'OPEN', offset: String(from) }, signal);
      if (found.status === 404) return undefined;
      // HttpFS sends the bytes itself, whereas a name node redirects.
      const answer = found.ok
        ? found
        : await this.#good(await fetch(await this.#placed(found), { signal }));
      return { bytes, stream: this.#pieces(answer) };
    });
  }

  head(key: string, signal: AbortSignal): Promise<ObjectInfo | undefined> {
    return this.#told(async () => {
      const status = await this.#status(key, signal);
      return status?.type === 'FILE' ? infoOf(key, status) : undefined;
    });
  }

  async *list(prefix: string, signal: AbortSignal): AsyncGenerator<ObjectInfo> {
    const folder = prefix.slice(0, -1);
    const answer = await this.#told(() => this.#ask('GET', folder, { op: 'LISTSTATUS' }, signal));
    if (answer.status === 404) {
      await answer.body?.cancel();
      return;
    }
    const found = await this.#told(async () => (await this.#good(answer)).json());
    for (const status of (found as Listing).FileStatuses?.FileStatus ?? []) {
      const key = `${prefix}${status.pathSuffix}`;
      if (key.startsWith(PARTS)) continue;
      if (status.type === 'DIRECTORY') yield* this.list(`${key}/`, signal);
      else yield infoOf(key, status);
    }
  }

  remove(keys: readonly string[], signal: AbortSignal): Promise<void> {
    return this.#told(async () => {
      const folders = new Set<string>();
      for (const key of keys) {
        await this.#remove(key, signal);
        for (let at = parentOf(key); at !== ''; at = parentOf(at)) folders.add(at);
      }
      // Delete the parent directories, deepest first. This fails for those that are not empty.
      const deepest = [...folders].sort((a, b) => b.length - a.length);
      for (const folder of deepest) await this.#remove(folder, signal).catch(() => undefined);
    });
  }

  async close(): Promise<void> {}

  /** Renames the temporary file `part` to the object's key. False if the server did not do so. */
  async #rename(part: string, key: string, mode: PutMode, signal: AbortSignal): Promise<boolean> {
    const query = { op: 'RENAME', destination: `${this.#place.folder}/${key}` };
    const how = mode === 'replace' ? { renameoptions: 'OVERWRITE' } : {};
    const text = await (await this.#step('PUT', part, { ...query, ...how }, signal)).text();
    return text === '' || JSON.parse(text).boolean === true;
  }

  /** Asks the name node for a data node, and uploads to that. */
  async #write(path: string, content: ObjectContent, signal: AbortSignal): Promise<void> {
    const query = { op: 'CREATE', overwrite: 'true', permission: '600' };
    const where = await this.#placed(await this.#ask('PUT', path, query, signal));
    const answer = await upload(where, content, signal);
    const pieces: Buffer[] = [];
    for await (const piece of answer) pieces.push(piece as Buffer);
    const { statusCode = 0 } = answer;
    if (statusCode < 200 || statusCode >= 300)
      this.#refused(statusCode, Buffer.concat(pieces).toString());
  }

  /** The data node URL to which the name node redirects. */
  async #placed(answer: Response): Promise<string> {
    const location = answer.headers.get('location');
    if (answer.status !== 307 || location === null) {
      await this.#good(answer);
      throw storeCorruptError(
        this.name,
        answer.url,
        'the server named no data node: it is not WebHDFS',
      );
    }
    await answer.body?.cancel();
    return location;
  }

  async #status(path: string, signal: AbortSignal): Promise<FileStatus | undefined> {
    const answer = await this.#ask('GET', path, { op: 'GETFILESTATUS' }, signal);
    if (answer.status === 404) {
      await answer.body?.cancel();
      return undefined;
    }
    return ((await (await this.#good(answer)).json()) as { FileStatus: FileStatus }).FileStatus;
  }

  async #remove(path: string, signal: AbortSignal): Promise<void> {
    const answer = await this.#step('DELETE', path, { op: 'DELETE', recursive: 'false' }, signal);
    await answer.body?.cancel();
  }

  async #step(method: string, path: string, query: Query, signal: AbortSignal): Promise<Response> {
    return this.#good(await this.#ask(method, path, query, signal));
  }

  /**
   * Sends a request to the active HDFS name node. Switches to the next name node if this one turns
   * out to be a standby, fails or hangs.
   */
  async #ask(method: string, path: string, query: Query, signal: AbortSignal): Promise<Response> {
    const { nodes, tls, folder, user } = this.#place;
    const words = new URLSearchParams({ ...query, 'user.name': user });
    const where = `${folder}/${path}`.replace(/\/+$/, '');
    const first = this.#active;
    for (let tried = 1; ; tried++) {
      const at = (first + tried - 1) % nodes.length;
      const url = `${tls ? 'https' : 'http'}://${nodes[at]}/webhdfs/v1${where}?${words}`;
      try {
        const answer = await fetch(url, { method, signal, redirect: 'manual' });
        if (answer.status !== 403) return answer;
        const text = await answer.text();
        if (!text.includes('StandbyException')) return new Response(text, { status: 403 });
        throw storeUnreachableError(
          this.name,
          `the name node ${nodes[at]} is a standby: list each with namenode=HOST:PORT`,
        );
      } catch (error) {
        this.#active = (at + 1) % nodes.length;
        if (tried === nodes.length || signal.aborted) throw error;
      }
    }
  }

  /** Returns a successful response, and throws the server's error otherwise. */
  async #good(answer: Response): Promise<Response> {
    if (answer.ok) return answer;
    return this.#refused(answer.status, await answer.text());
  }

  #refused(status: number, text: string): never {
    let said = { exception: '', message: text.slice(0, 300) };
    try {
      said = JSON.parse(text).RemoteException ?? said;
    } catch {
      // Not JSON, probably an HTML error page: report its beginning.
    }
    const reason = `${status} ${said.exception} ${said.message.split('\n')[0]}`;
    if (/QuotaExceeded|OutOfSpace|could only be written to 0/.test(reason))
      throw storeFullError(this.name, reason);
    if (status === 401 || /AccessControl|Security|Authoriz|Authent|InvalidToken/.test(reason))
      throw storeDeniedError(this.name, reason);
    throw storeUnreachableError(this.name, reason);
  }

  /** Deletes old temporary files, once per store. */
  async #sweep(signal: AbortSignal): Promise<void> {
    if (this.#swept) return;
    this.#swept = true;
    const answer = await this.#ask('GET', PARTS, { op: 'LISTSTATUS' }, signal);
    if (!answer.ok) {
      await answer.body?.cancel();
      return;
    }
    const { FileStatuses } = (await answer.json()) as Listing;
    for (const { pathSuffix, modificationTime } of FileStatuses?.FileStatus ?? [])
      if (Date.now() - modificationTime > OLD_PART_MS)
        await this.#remove(`${PARTS}/${pathSuffix}`, signal).catch(() => undefined);
  }

  async *#pieces(answer: Response): AsyncGenerator<Uint8Array> {
    try {
      yield* answer.body!;
    } catch (error) {
      throw storeUnreachableError(this.name, rootCauseMessage(error));
    }
  }

  async #told<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw error instanceof NbosError
        ? error
        : storeUnreachableError(this.name, rootCauseMessage(error));
    }
  }
}

/**
 * Uploads with node:http, because data nodes send an unrequested 100 (Continue), which fetch treats
 * as a broken response.
 */
async function upload(
  where: string,
  content: ObjectContent,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const request = where.startsWith('https:') ? requestHttps : requestHttp;
  const headers = { 'content-length': content.bytes, 'content-type': 'application/octet-stream' };
  const out = request(where, { method: 'PUT', headers, signal });
  const answered = new Promise<IncomingMessage>((resolve, reject) => {
    out.once('response', resolve);
    out.once('error', reject);
  });
  // The request may fail before the upload ends, while nothing awaits this promise yet.
  answered.catch(() => undefined);
  await pipeline(Readable.from(content.open(), { objectMode: false }), out);
  return answered;
}

interface Listing {
  FileStatuses?: { FileStatus: FileStatus[] };
}

function infoOf(key: string, { length, modificationTime }: FileStatus): ObjectInfo {
  return { key, bytes: length, modifiedAt: modificationTime };
}

/** The directory part of a key; '' for a top-level key. */
function parentOf(key: string): string {
  return key.slice(0, Math.max(0, key.lastIndexOf('/')));
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
