import { randomBytes } from 'node:crypto';
import { isIP } from 'node:net';
import type { Redis, RedisOptions } from 'ioredis';
import pMap from 'p-map';
import { NbosError } from '../../core/errors.ts';
import { parseVersionedJson } from '../../util/files/format-version.ts';
import type {
  DataLossRisk,
  ObjectContent,
  ObjectInfo,
  ObjectStore,
  OpenedObject,
  PutMode,
} from './store.ts';
import {
  rootCauseMessage,
  storeCorruptError,
  storeDeniedError,
  storeFullError,
  storeUnreachableError,
} from './store-errors.ts';

/** The address, credentials and key prefix of an object store in Redis. */
export interface RedisLocation {
  host: string;
  port: number;
  db: number;
  tls: boolean;
  /** Prefix of all object keys: '' or a path that ends in '/'. */
  prefix: string;
  username: string;
  password: string;
}

/**
 * Size of the chunks in which objects are stored. All chunks in flight must transfer within one
 * command timeout on a slow network. The 64 spare bytes let Redis fit its header into 1 MiB.
 */
const CHUNK_BYTES = 2 ** 20 - 64;
const CHUNKS_AT_ONCE = 4;
/** Expiry of uncommitted chunks, which cleans up after a process that died while uploading. */
const UPLOAD_S = 6 * 3_600;
const CONNECT_MS = 5_000;
const COMMAND_MS = 20_000;
const RECONNECT_MS = 1_000;
/**
 * COUNT of each SCAN call when listing objects. One such call blocks Redis for a few milliseconds.
 */
const SCANNED_AT_ONCE = 10_000;
const DENIED = /NOAUTH|WRONGPASS|NOPERM|ACL failure|can't run this|invalid (password|username)/i;

/**
 * Commits an upload atomically: persists the chunks, writes the manifest and deletes the previous
 * object's chunks. Returns 0 if 'create' finds an object, and -1 if a chunk has vanished. The
 * client resends the script when the reply is lost, so a second run finds its own manifest and
 * succeeds.
 */
const COMMIT = `
local old = redis.call('GET', KEYS[1])
if old == ARGV[1] then return 1 end
if old and ARGV[2] == 'create' then return 0 end
for i = 2, #KEYS do if redis.call('PERSIST', KEYS[i]) == 0 then return -1 end end
redis.call('SET', KEYS[1], ARGV[1])
if old then
  local before = cjson.decode(old)
  for i = 0, before.chunks - 1 do redis.call('UNLINK', ARGV[3] .. before.id .. ':' .. i) end
end
return 1`;

const REMOVE = `
local old = redis.call('GET', KEYS[1])
if not old then return 0 end
local before = cjson.decode(old)
redis.call('UNLINK', KEYS[1])
for i = 0, before.chunks - 1 do redis.call('UNLINK', ARGV[1] .. before.id .. ':' .. i) end
return 1`;

type Options = Omit<RedisOptions, 'replyMapping'>;

/** The value under an object's key, which describes its chunks. */
interface Manifest {
  v: 1;
  id: string;
  bytes: number;
  chunks: number;
  /** Size of every chunk but the last. */
  chunkBytes: number;
  modifiedAt: number;
}

/** An ObjectStore in a Redis server with persistence. An object is a manifest plus chunks. */
export class RedisStore implements ObjectStore {
  readonly name: string;
  readonly #place: RedisLocation;
  readonly #options: Options;
  #opened: Promise<Redis> | undefined;
  /**
   * The last connection error. Kept for error messages, because a Redis command that runs out of
   * retries does not report the cause.
   */
  #lastError: unknown;

  constructor(place: RedisLocation, options: Options = {}) {
    this.#place = place;
    this.#options = options;
    const { host, port, db, tls, prefix } = place;
    const path = `${db}/${prefix}`.replace(/\/$/, '');
    this.name = `${tls ? 'rediss' : 'redis'}://${isIP(host) === 6 ? `[${host}]` : host}:${port}/${path}`;
  }

  put(key: string, content: ObjectContent, mode: PutMode, signal: AbortSignal): Promise<boolean> {
    return this.#told(async () => {
      const redis = await this.#open();
      const own = this.#key(key);
      if (mode === 'create' && (await redis.exists(own)) === 1) return false;
      const id = randomBytes(8).toString('hex');
      const chunks: string[] = [];
      const send = (chunk: Buffer, index: number): Promise<unknown> => {
        const name = `${this.#chunks(key)}${id}:${index}`;
        chunks.push(name);
        return redis.set(name, chunk, 'EX', UPLOAD_S);
      };
      let isCommitSent = false;
      try {
        await pMap(inChunks(content), send, { concurrency: CHUNKS_AT_ONCE, signal });
        const manifest: Manifest = {
          v: 1,
          id,
          bytes: content.bytes,
          chunks: chunks.length,
          chunkBytes: CHUNK_BYTES,
          modifiedAt: Date.now(),
        };
        const text = JSON.stringify(manifest);
        const words = [own, ...chunks, text, mode, this.#chunks(key)];
        isCommitSent = true;
        const done = await redis.call('EVAL', [COMMIT, 1 + chunks.length, ...words]);
        if (done === 1) return true;
        if (chunks.length > 0) await redis.unlink(chunks);
        if (done === 0) return false;
        throw storeUnreachableError(
          this.name,
          `it dropped parts of ${key} while they were written`,
        );
      } catch (error) {
        // Delete the uploaded chunks; Redis runs commands in order, so UNLINK follows the last SET.
        // Keep them if the commit was sent, since it may have succeeded. If it failed, they expire.
        if (chunks.length > 0 && !isCommitSent) await redis.unlink(chunks).catch(() => undefined);
        throw error;
      }
    });
  }

  get(key: string, from: number, signal: AbortSignal): Promise<OpenedObject | undefined> {
    return this.#told(async () => {
      const manifest = await this.#manifest(key);
      if (manifest === undefined) return undefined;
      return { bytes: manifest.bytes, stream: this.#read(key, manifest, from, signal) };
    });
  }

  head(key: string): Promise<ObjectInfo | undefined> {
    return this.#told(async () => {
      const manifest = await this.#manifest(key);
      return manifest && { key, bytes: manifest.bytes, modifiedAt: manifest.modifiedAt };
    });
  }

  async *list(prefix: string, signal: AbortSignal): AsyncGenerator<ObjectInfo> {
    const start = this.#key(prefix);
    let cursor = '0';
    // SCAN may return a key twice.
    const seen = new Set<string>();
    do {
      signal.throwIfAborted();
      const pattern = `${start.replace(/[*?[\]\\]/g, '\\$&')}*`;
      const [next, names] = await this.#told(async () =>
        (await this.#open()).scan(cursor, 'MATCH', pattern, 'COUNT', SCANNED_AT_ONCE),
      );
      cursor = next;
      const keys = [...new Set(names)]
        .map((name) => name.slice(start.length - prefix.length))
        .filter((key) => !seen.has(key));
      for (const key of keys) seen.add(key);
      for (const info of await Promise.all(keys.map((key) => this.head(key))))
        if (info !== undefined) yield info;
    } while (cursor !== '0');
  }

  remove(keys: readonly string[]): Promise<void> {
    return this.#told(async () => {
      const redis = await this.#open();
      for (const key of keys) await redis.eval(REMOVE, 1, this.#key(key), this.#chunks(key));
    });
  }

  risks(): Promise<DataLossRisk[]> {
    return this.#told(async () => {
      const info = await (await this.#open()).info();
      const risks: DataLossRisk[] = [];
      const policy = /^maxmemory_policy:(allkeys-\S+)/m.exec(info)?.[1];
      if (policy !== undefined)
        risks.push({
          isCertain: !/^maxmemory:0\s/m.test(info),
          found: `it evicts saved variables when its memory is full (${policy})`,
          todo: 'Set maxmemory-policy to noeviction.',
        });
      if (/^aof_enabled:0/m.test(info))
        risks.push({
          isCertain: false,
          found: 'a restart loses what was saved since its last snapshot, if it takes any',
          todo: 'Set appendonly to yes.',
        });
      return risks;
    });
  }

  async close(): Promise<void> {
    (await this.#opened?.catch(() => undefined))?.disconnect();
  }

  #key(key: string): string {
    return `nbos:object:${this.#place.prefix}${key}`;
  }

  #chunks(key: string): string {
    return `nbos:chunk:${this.#place.prefix}${key}:`;
  }

  #open(): Promise<Redis> {
    this.#opened ??= (async () => {
      const { Redis } = await import('ioredis');
      const { host, port, db, tls, username, password } = this.#place;
      const options: Options = {
        ...(username === '' ? {} : { username }),
        ...(password === '' ? {} : { password }),
        ...(tls ? { tls: isIP(host) ? {} : { servername: host } } : {}),
        lazyConnect: true,
        connectTimeout: CONNECT_MS,
        commandTimeout: COMMAND_MS,
        maxRetriesPerRequest: 1,
        retryStrategy: (times) => Math.min(50 * times, RECONNECT_MS),
        // READONLY means that a failover has demoted this server, so reconnect to the new primary.
        reconnectOnError: (error) => error.message.includes('READONLY'),
        ...this.#options,
      };
      const redis = new Redis(port, host, options);
      redis.on('error', (error) => {
        this.#lastError = error;
      });
      // Send SELECT explicitly: with its `db` option, ioredis would ignore a failed SELECT and
      // silently use database 0.
      if (db !== 0)
        await redis.select(db).catch((error) => {
          redis.disconnect();
          this.#opened = undefined;
          throw error;
        });
      return redis;
    })();
    return this.#opened;
  }

  async #manifest(key: string): Promise<Manifest | undefined> {
    const text = await (await this.#open()).get(this.#key(key));
    if (text === null) return undefined;
    const manifest = parseVersionedJson(`${this.name}: ${key}`, text, 1) as Manifest | undefined;
    if (manifest?.v === 1 && manifest.chunkBytes > 0) return manifest;
    throw storeCorruptError(this.name, key, 'the value is not a NotebookOS object');
  }

  async *#read(
    key: string,
    { id, chunks, chunkBytes }: Manifest,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const first = Math.floor(from / chunkBytes);
    const ahead: Promise<Buffer | null>[] = [];
    const ask = async (at: number): Promise<Buffer | null> =>
      (await this.#open()).getBuffer(`${this.#chunks(key)}${id}:${at}`);
    for (let at = first; at < chunks; at++) {
      while (ahead.length < CHUNKS_AT_ONCE && at + ahead.length < chunks) {
        const asked = ask(at + ahead.length);
        asked.catch(() => undefined);
        ahead.push(asked);
      }
      signal.throwIfAborted();
      const chunk = await this.#told(() => ahead.shift()!);
      // The object was replaced during the read, or the chunk was evicted.
      if (chunk === null)
        throw storeUnreachableError(this.name, `part ${at} of ${key} is not there`);
      yield at === first ? chunk.subarray(from - first * chunkBytes) : chunk;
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
    const gaveUp = (error as Error).name === 'MaxRetriesPerRequestError';
    const reason = rootCauseMessage(gaveUp ? (this.#lastError ?? error) : error);
    if (/^OOM |MISCONF|No space left/i.test(reason)) return storeFullError(this.name, reason);
    if (DENIED.test(reason)) return storeDeniedError(this.name, reason);
    if (/DB index is out of range/.test(reason))
      return new NbosError(
        'store-denied',
        `${this.name}: the server has no database ${this.#place.db}`,
        'Name a database that it has. Version 0.1 wrote to database 0 in this case.',
      );
    if (/^(CROSSSLOT|MOVED) |not allowed in cluster mode/.test(reason))
      return new NbosError(
        'store-denied',
        `${this.name}: Redis Cluster is not supported`,
        'Use a single primary, with or without replicas.',
      );
    return storeUnreachableError(this.name, reason);
  }
}

async function* inChunks(content: ObjectContent): AsyncGenerator<Buffer> {
  let chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, content.bytes));
  let filled = 0;
  let left = content.bytes;
  for await (const piece of content.open())
    for (let at = 0; at < piece.byteLength;) {
      const taken = Math.min(piece.byteLength - at, chunk.length - filled);
      chunk.set(piece.subarray(at, at + taken), filled);
      filled += taken;
      at += taken;
      if (filled < chunk.length) continue;
      yield chunk;
      left -= filled;
      chunk = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, Math.max(left, 1)));
      filled = 0;
    }
}
