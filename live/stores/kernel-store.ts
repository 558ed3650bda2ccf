import { NbosError } from '../../core/errors.ts';
import { assertSupportedVersion } from '../../util/files/format-version.ts';
import type { StoreCipher } from '../protocol/keys/store-encryption.ts';
import { parseInChunks } from '../protocol/log/chunked-json.ts';
import type { Blob, StateUnit } from '../protocol/log/entries.ts';
import { type KernelLogState, STATE_FORMAT } from '../protocol/log/log-state.ts';
import { contentOfFile, RunningChecksum, STORE_CHUNK_BYTES } from './checksummed-content.ts';
import {
  type AcquiredClaim,
  claimsIn,
  type OwnershipClaim,
  OwnershipClaims,
} from './ownership-claims.ts';
import type { RetryingStore } from './retrying-store.ts';
import { storeCorruptError } from './store-errors.ts';

/**
 * A snapshot of a kernel's state at one Raft log index. Together with the data files (blobs) that
 * it refers to, it is enough to restore the kernel.
 */
export interface SavedSnapshot {
  readonly index: number;
  /** A snapshot of the kernel's replicated state, from which `KernelLogStateMachine.from` rebuilds the log. */
  readonly state: KernelLogState;
}

export interface LatestSnapshot extends SavedSnapshot {
  readonly key: string;
  /** True if this is an older snapshot of the kernel's state, because the newest is damaged. */
  readonly isFallback?: true;
}

/** The store's listing entry for one saved snapshot of a kernel's state (a state table). */
export interface StoredSnapshotInfo {
  readonly key: string;
  readonly index: number;
  /** Generation of the Raft group that saved the table: 0 at first, higher after each restore. */
  readonly generation: number;
}

/** The store's listing entry for one blob: a file of a kernel's serialized variables. */
export interface StoredBlobInfo {
  readonly key: string;
  readonly hash: string;
  /** Generation of the Raft group that saved the blob: 0 at first, higher after each restore. */
  readonly generation: number;
  readonly bytes: number;
}

/** A kernel's objects in the store. */
export interface SavedObjects {
  /**
   * The kernel's files of serialized variables, ordered by the generation that saved them. The
   * generation number rises with each restore of the kernel.
   */
  readonly blobs: readonly StoredBlobInfo[];
  /** The kernel's saved state snapshots, oldest first. */
  readonly tables: readonly StoredSnapshotInfo[];
  /** The claims of Raft groups to own the kernel, oldest first. */
  readonly claims: readonly OwnershipClaim[];
}

/** Number of kernels whose blob keys are cached. */
const MAX_NOTED = 32;

const TABLE = /^kernels\/[^/]+\/tables\/(\d{16})-([0-9a-f]{64})(?:\.(\d{1,16}))?$/;
const BLOB = /^kernels\/[^/]+\/blobs\/([0-9a-f]{64})(?:\.(\d{1,16}))?$/;

/**
 * Saves and reads kernels in an object store. Variable data is under kernels/ID/blobs/SHA256, and
 * state snapshots ("tables") are under kernels/ID/tables/INDEX-SHA256. A restored kernel also has
 * kernels/ID/claims/, and its keys end in a generation number that rises with each restore. Objects
 * are immutable and named by checksum. The kernel's state is the newest intact snapshot that no
 * restore has superseded.
 * @throws NbosError as RetryingStore
 */
export class KernelStore {
  readonly claims: OwnershipClaims;
  readonly #store: RetryingStore;
  readonly #seal: StoreCipher;
  /**
   * Cache of each blob's object key, by kernel id and content hash, from the last store listing.
   */
  readonly #places = new Map<string, ReadonlyMap<string, string>>();

  constructor(store: RetryingStore, seal: StoreCipher) {
    this.#store = store;
    this.#seal = seal;
    this.claims = new OwnershipClaims(store, seal);
  }

  get name(): string {
    return this.#store.name;
  }

  /**
   * Uploads the file at `path`, which must not change, and returns its key. The key includes the
   * generation (which rises with each restore of the kernel), because a host of an older generation
   * may delete that generation's blobs at any time.
   */
  async saveBlob(
    kernel: string,
    { hash, bytes }: Blob,
    path: string,
    generation: number,
  ): Promise<string> {
    const key = named(blobKey(kernel, hash), generation);
    await this.#store.put(key, contentOfFile(path, bytes, hash));
    return key;
  }

  /** Streams a blob to `take`. Returns false if the store does not have the blob. */
  async readBlob(
    kernel: string,
    { hash, bytes }: { hash: string; bytes: number },
    take: (piece: Uint8Array) => Promise<void>,
  ): Promise<boolean> {
    const read = (key: string): Promise<boolean> =>
      this.#store.read(key, { bytes, sha256: hash }, take);
    const noted = this.#places.get(kernel)?.get(hash) ?? blobKey(kernel, hash);
    if (await read(noted)) return true;
    await this.objects(kernel);
    const found = this.#places.get(kernel)?.get(hash) ?? noted;
    return found !== noted && (await read(found));
  }

  /**
   * Encrypts and saves a snapshot of a kernel's state. The blobs it refers to must be saved first.
   */
  async saveTable(
    kernel: string,
    { index, state }: SavedSnapshot,
    generation: number,
  ): Promise<StoredSnapshotInfo> {
    const sum = new RunningChecksum();
    const pieces: Uint8Array[] = [];
    for (const piece of this.#seal.close(sealName(kernel, index, generation), linesOf(state))) {
      sum.add(piece);
      pieces.push(piece);
      await new Promise(setImmediate);
    }
    const sha256 = sum.digest();
    const own = `${folderOf(kernel)}/tables/${String(index).padStart(16, '0')}-${sha256}`;
    const key = named(own, generation);
    await this.#store.put(key, {
      bytes: sum.bytes,
      sha256,
      async *open() {
        yield* pieces;
      },
    });
    return { key, index, generation };
  }

  /**
   * Reads the kernel's newest intact state snapshot, ignoring those of superseded generations.
   * Undefined if there is none. Rejects with `store-corrupt` if all candidates are damaged.
   */
  async latestTable(kernel: string): Promise<LatestSnapshot | undefined> {
    const { tables, claims } = await this.objects(kernel);
    const begun = await this.claims.begun(kernel, claims);
    let last: unknown;
    for (const stored of currentGenerationSnapshots(tables, begun).reverse())
      try {
        const state = await this.readTable(kernel, stored);
        if (state === undefined) continue;
        const table = { key: stored.key, index: stored.index, state };
        return last === undefined ? table : { ...table, isFallback: true };
      } catch (error) {
        if (!(error instanceof NbosError) || error.code !== 'store-corrupt') throw error;
        last = error;
      }
    if (last !== undefined) throw last;
    return undefined;
  }

  /** Reads and decrypts a state snapshot. Undefined if it was deleted after it was listed. */
  async readTable(
    kernel: string,
    { key, index, generation }: StoredSnapshotInfo,
  ): Promise<KernelLogState | undefined> {
    const sealed = await this.#store.readWhole(key, TABLE.exec(key)?.[2] ?? '');
    if (sealed === undefined) return undefined;
    const text = this.#seal.open(sealName(kernel, index, generation), sealed);
    if (text === undefined)
      throw storeCorruptError(this.name, key, 'it was sealed by another system, or changed');
    const [head = '{}', ...units] = text.toString().trimEnd().split('\n');
    const state = JSON.parse(head);
    assertSupportedVersion(`${this.name}: ${key}`, state, STATE_FORMAT);
    return { ...state, units: (await parseInChunks(`[${units.join()}]`)) as StateUnit[] };
  }

  async objects(kernel: string): Promise<SavedObjects> {
    const objects = await this.#store.list(`${folderOf(kernel)}/`);
    const blobs: StoredBlobInfo[] = [];
    const tables: StoredSnapshotInfo[] = [];
    for (const { key, bytes } of objects) {
      const [, hash, owner = 0] = BLOB.exec(key) ?? [];
      if (hash !== undefined) blobs.push({ key, hash, bytes, generation: Number(owner) });
      const [, index, , generation = 0] = TABLE.exec(key) ?? [];
      if (index !== undefined)
        tables.push({ key, index: Number(index), generation: Number(generation) });
    }
    blobs.sort((a, b) => a.generation - b.generation);
    this.#note(kernel, blobs);
    tables.sort((a, b) => a.generation - b.generation || a.index - b.index);
    return { blobs, tables, claims: claimsIn(objects) };
  }

  /** Caches the blob keys. Among blobs with the same hash, the newest generation wins. */
  #note(kernel: string, blobs: readonly StoredBlobInfo[]): void {
    this.#places.delete(kernel);
    this.#places.set(kernel, new Map(blobs.map(({ hash, key }) => [hash, key])));
    if (this.#places.size > MAX_NOTED) this.#places.delete(this.#places.keys().next().value!);
  }

  /** Ids of all kernels with objects in the store. */
  async kernels(): Promise<string[]> {
    const objects = await this.#store.list('kernels/');
    return [...new Set(objects.map(({ key }) => key.split('/')[1]!))];
  }

  /** Each kernel's total size, and the time of its last change in ms since the epoch. */
  async usage(): Promise<{ kernel: string; bytes: number; changedAt: number }[]> {
    const kernels = new Map<string, { bytes: number; changedAt: number }>();
    for (const { key, bytes, modifiedAt } of await this.#store.list('kernels/')) {
      const kernel = key.split('/')[1]!;
      const before = kernels.get(kernel) ?? { bytes: 0, changedAt: 0 };
      const changedAt = Math.max(before.changedAt, modifiedAt);
      kernels.set(kernel, { bytes: before.bytes + bytes, changedAt });
    }
    return Array.from(kernels, ([kernel, usage]) => ({ kernel, ...usage }));
  }

  async removeObjects(keys: readonly string[]): Promise<void> {
    await this.#store.remove(keys);
  }

  /** Deletes all objects of a kernel. */
  async remove(kernel: string): Promise<void> {
    const objects = await this.#store.list(`${folderOf(kernel)}/`);
    // Delete the state snapshots first, so that an interrupted removal leaves no snapshot that
    // refers to deleted data.
    const keys = objects.map(({ key }) => key).sort((a, b) => order(a) - order(b));
    await this.#store.remove(keys);
  }

  close(): Promise<void> {
    return this.#store.close();
  }
}

function order(key: string): number {
  return TABLE.test(key) ? 0 : 1;
}

function folderOf(kernel: string): string {
  return `kernels/${kernel}`;
}

function blobKey(kernel: string, hash: string): string {
  return `${folderOf(kernel)}/blobs/${hash}`;
}

/**
 * The associated data for encrypting a state table. It names the kernel, log index and generation,
 * so that one encrypted table cannot be substituted for another.
 */
function sealName(kernel: string, index: number, generation: number): string {
  return generation === 0 ? `${kernel}/${index}` : `${kernel}/${index}/${generation}`;
}

function named(key: string, generation: number): string {
  return generation === 0 ? key : `${key}.${generation}`;
}

/**
 * Selects the state snapshots that are still valid: those of the kernel's current generation, and
 * the snapshot from which that generation was restored.
 */
export function currentGenerationSnapshots(
  tables: readonly StoredSnapshotInfo[],
  begun: AcquiredClaim | undefined,
): StoredSnapshotInfo[] {
  if (begun === undefined) return tables.filter(({ generation }) => generation === 0);
  const { generation, from } = begun;
  return tables.filter((table) => table.generation === generation || table.key === from);
}

/**
 * Serializes kernel state as JSON lines: a header, then a line per unit (a group of saved values).
 * Yields chunks, so that a large state need not block the event loop.
 */
function* linesOf({ units, ...head }: KernelLogState): Generator<Buffer> {
  let lines = `${JSON.stringify(head)}\n`;
  for (const unit of units) {
    lines += `${JSON.stringify(unit)}\n`;
    if (lines.length < STORE_CHUNK_BYTES) continue;
    yield Buffer.from(lines);
    lines = '';
  }
  yield Buffer.from(lines);
}
