/**
 * An object store with atomic writes: readers never see a partial object. Adapters only move bytes;
 * RetryingStore adds checksums, retries and timeouts.
 *
 * All methods reject with an NbosError: `store-unreachable` (temporary outage), `store-denied`
 * (credentials, permissions), `disk-full` (the store is full) or `store-corrupt` (unrecognized
 * data). They reject promptly when `signal` is aborted.
 */
export interface ObjectStore {
  /** The store's URL without secrets, for messages. */
  readonly name: string;
  /**
   * Writes an object durably. If it exists, 'create' returns false and 'replace' replaces it
   * atomically. A store that reads `content` far ahead calls `onSent` as bytes leave, so that a
   * slow upload does not count as stalled.
   */
  put(
    key: string,
    content: ObjectContent,
    mode: PutMode,
    signal: AbortSignal,
    onSent?: () => void,
  ): Promise<boolean>;
  /** Reads an object from byte offset `from` on. Undefined if there is no such object. */
  get(key: string, from: number, signal: AbortSignal): Promise<OpenedObject | undefined>;
  head(key: string, signal: AbortSignal): Promise<ObjectInfo | undefined>;
  /** Lists the objects under `prefix`, which ends in '/' or is '', in any order. */
  list(prefix: string, signal: AbortSignal): AsyncIterable<ObjectInfo>;
  /** Deletes the objects with these keys. Ignores keys that do not exist. */
  remove(keys: readonly string[], signal: AbortSignal): Promise<void>;
  /** Server settings that can lose objects. Only some stores can report them. */
  risks?(): Promise<DataLossRisk[]>;
  close(): Promise<void>;
}

/** A setting of the storage server that can lose data (`found`), and how to fix it (`todo`). */
export interface DataLossRisk {
  /** The store loses objects in normal operation, not only after a failure. */
  readonly isCertain: boolean;
  readonly found: string;
  readonly todo: string;
}

export type PutMode = 'replace' | 'create';

/** Data to store. It can be opened repeatedly, for retries. */
export interface ObjectContent {
  readonly bytes: number;
  /** Checksum of the whole content. Content that does not match is not stored. */
  readonly sha256: string;
  /** An immutable file with this content, which a store on the same disk can hard-link. */
  readonly path?: string;
  open(): AsyncIterable<Uint8Array>;
}

/** An object that has been opened for reading: its size and a stream of its bytes. */
export interface OpenedObject {
  /** Size of the whole object, regardless of the starting offset. */
  readonly bytes: number;
  readonly stream: AsyncIterable<Uint8Array>;
}

/** The metadata of one stored object, as returned by `head` and `list`. */
export interface ObjectInfo {
  readonly key: string;
  readonly bytes: number;
  /** when the object was last written, in ms since the epoch on the store's clock */
  readonly modifiedAt: number;
}

/** Keys are restricted so that every store accepts them without escaping. */
const KEY = /^[A-Za-z0-9_-][A-Za-z0-9_.-]{0,127}(\/[A-Za-z0-9_-][A-Za-z0-9_.-]{0,127}){0,7}$/;

export function isValidObjectKey(key: string): boolean {
  return KEY.test(key);
}
