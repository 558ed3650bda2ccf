import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClassicLevel } from 'classic-level';
import pLimit from 'p-limit';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import type { HardState, RaftEntry } from '../../../core/raft/index.ts';
import { assertLogFormatSupported } from '../../../core/raft/log/entry.ts';
import { isDiskFull, retryWithDiskBallast } from '../../../util/files/disk-ballast.ts';
import type { RaftLogStore, RaftLogUpdate, StoredRaftGroup } from '../interfaces.ts';
import { DiskFullOverflowFile, type LevelDbOperation } from './disk-full-overflow-file.ts';
import {
  decodeStoredEntry,
  decodeStoredSnapshot,
  decodeTermAndVote,
  encodeStoredEntry,
  encodeStoredSnapshot,
  entryKeyRange,
  groupKeysOf,
  kernelIdOfKey,
  logCorruptError,
} from './log-format.ts';

type Database = ClassicLevel<string, Buffer>;

const CHAINED_VALUE_BYTES = 4096;
const FULL_DISK_RETRY_MS = 1_000;

/** Whether a kernel's writes wait for room on a full disk, since failing would end its process. */
type WaitsForRoom = (kernel: string) => boolean;

/** The terms of a group's entries on disk, cached so that writes need no reads. */
interface Known {
  /** Log index of the first entry on disk, whose term is `terms[0]`. */
  first: number;
  terms: number[];
  /** A write has failed. Further writes are refused until the group is reloaded. */
  broken: boolean;
}

interface Waiting {
  kernel: string;
  known: Known;
  resolve(): void;
  reject(error: NbosError): void;
}

/**
 * Stores the logs of all groups of a host in one LevelDB. Writes from one event loop iteration, and
 * those that arrive while the disk is busy, share a batch and a sync.
 */
export class LevelDbLogStore implements RaftLogStore {
  readonly #folder: string;
  readonly #log: Logger;
  /** While it has operations, `#failed` is true, so that no read misses them. */
  readonly #overflow: DiskFullOverflowFile;
  /** Until this time, batches go to the overflow file without another try of LevelDB. */
  #overflowsUntil = 0;
  readonly #known = new Map<string, Known>();
  readonly #waitsForRoom: WaitsForRoom;
  /** The error of the batch that waits for room on the disk, if one does. */
  #stalledBy: NbosError | undefined;
  #db: Database;
  #operations: LevelDbOperation[] = [];
  #waiting: Waiting[] = [];
  #sync = false;
  /** True while a batch of LevelDB writes is scheduled or in progress. */
  #busy = false;
  /** A write has failed. LevelDB refuses further writes until it is reopened. */
  #failed = false;
  /** Reopening LevelDB empties the overflow file, so it must not overlap with an append. */
  readonly #repairs = pLimit(1);
  readonly #reads = new Set<Promise<unknown>>();
  #full = false;
  /** Number of fsyncs so far, for metrics. */
  syncs = 0;
  #longestMs = 0;

  private constructor(
    folder: string,
    db: Database,
    overflow: DiskFullOverflowFile,
    log: Logger,
    waitsForRoom: WaitsForRoom,
  ) {
    this.#overflow = overflow;
    this.#failed = overflow.operations.length > 0;
    this.#waitsForRoom = waitsForRoom;
    this.#folder = folder;
    this.#db = db;
    this.#log = log;
  }

  /** Opens the host's database of Raft logs in `folder`. Throws `data-locked` or `log-corrupt`. */
  static async open(
    folder: string,
    log: Logger,
    waitsForRoom: WaitsForRoom = () => false,
  ): Promise<LevelDbLogStore> {
    const db = await retryWithDiskBallast(folder, () => openDatabase(folder));
    const overflow = await DiskFullOverflowFile.open(folder).catch(async (error) => {
      await db.close();
      throw error;
    });
    return new LevelDbLogStore(folder, db, overflow, log, waitsForRoom);
  }

  /** Call periodically. Takes the space for batches that find the disk full. Never rejects. */
  reserveRoom(): Promise<void> {
    return this.#overflow.refill();
  }

  async kernels(): Promise<readonly string[]> {
    const keys = await this.#read(() => this.#db.keys({ gte: 'i/', lt: 'i0' }).all());
    return keys.map(kernelIdOfKey);
  }

  async load(kernel: string): Promise<StoredRaftGroup | undefined> {
    await this.#settled();
    return this.#read(() => this.#load(kernel));
  }

  async #load(kernel: string): Promise<StoredRaftGroup | undefined> {
    const keys = groupKeysOf(kernel);
    const [identity, hardState, snapshot] = await this.#db.getMany([
      keys.identity,
      keys.hardState,
      keys.snapshot,
    ]);
    if (identity === undefined) return undefined;
    const where = `log of kernel ${kernel} in ${this.#folder}`;
    const found: RaftEntry[] = [];
    for await (const [key, value] of this.#db.iterator(entryKeyRange(kernel)))
      found.push(decodeStoredEntry(value, key, where));
    const base = snapshot === undefined ? undefined : decodeStoredSnapshot(snapshot, where);
    for (let at = 1; at < found.length; at++)
      if (found[at]!.index !== found[at - 1]!.index + 1 || found[at]!.term < found[at - 1]!.term)
        throw logCorruptError(where, `entry ${found[at - 1]!.index + 1} is missing`);
    for (const { v } of base === undefined ? found : [...found, base])
      assertLogFormatSupported(v, where);
    // Entries covered by the snapshot were kept only for lagging members. Skip them on load.
    const entries = found.filter(({ index }) => index > (base?.index ?? 0));
    const first = (base?.index ?? 0) + 1;
    if (entries.length > 0 && entries[0]!.index !== first)
      throw logCorruptError(where, `entries ${first} to ${entries[0]!.index - 1} are missing`);
    this.#known.set(kernel, {
      first: found[0]?.index ?? first,
      terms: found.map(({ term }) => term),
      broken: false,
    });
    return {
      identity: identity.toString(),
      hardState: decodeTermAndVote<HardState>(hardState, where),
      snapshot: base,
      entries,
    };
  }

  async create(kernel: string, group: StoredRaftGroup): Promise<void> {
    const before = this.#known.get(kernel);
    if (before !== undefined) this.#dropEntries(kernel, before, before.first);
    const known = { first: (group.snapshot?.index ?? 0) + 1, terms: [], broken: false };
    this.#known.set(kernel, known);
    if (group.snapshot === undefined)
      this.#operations.push({ type: 'del', key: groupKeysOf(kernel).snapshot });
    const { identity, hardState, entries, snapshot } = group;
    const base = snapshot === undefined ? {} : { snapshot };
    return this.write(kernel, { identity, hardState, entries, ...base, mustSync: true });
  }

  write(kernel: string, update: RaftLogUpdate): Promise<void> {
    const known = this.#known.get(kernel);
    if (known === undefined || known.broken)
      return Promise.reject(failed(`the log of kernel ${kernel} was closed by a failed write`));
    this.#queue(kernel, known, update);
    // An update of only the commit index is safe to lose, so leave it for the next batch to write.
    if (!update.mustSync && onlyHardState(update)) return Promise.resolve();
    if (update.mustSync) this.#sync = true;
    return this.#wait(known, kernel);
  }

  async remove(kernel: string): Promise<void> {
    const known = this.#known.get(kernel) ?? { first: 1, terms: [], broken: false };
    const keys = groupKeysOf(kernel);
    await this.#settled();
    const held = await this.#read(() => this.#db.keys(entryKeyRange(kernel)).all());
    for (const key of [keys.identity, keys.hardState, keys.snapshot, ...held])
      this.#operations.push({ type: 'del', key });
    this.#known.delete(kernel);
    this.#sync = true;
    await this.#wait(known);
  }

  /** Duration in ms of the longest synced write since the last call. */
  longestSync(): number {
    const longest = this.#longestMs;
    this.#longestMs = 0;
    return longest;
  }

  /** Turns the simulation of a full disk on or off. */
  setFull(full: boolean): void {
    this.#full = full;
  }

  async close(): Promise<void> {
    this.#overflow.close();
    while (this.#busy) await new Promise(setImmediate);
    // Earlier releases do not read the overflow file. If this fails, the next start tries again.
    if (this.#overflow.operations.length > 0) await this.#read(async () => {}).catch(() => {});
    if (this.#operations.length > 0 && !this.#failed)
      await this.#wait({ first: 1, terms: [], broken: false }).catch(() => undefined);
    await this.#db.close();
  }

  #queue(kernel: string, known: Known, update: RaftLogUpdate): void {
    const keys = groupKeysOf(kernel);
    const { identity, hardState, snapshot, restored, entries, compactTo } = update;
    const put = (key: string, value: Buffer): void => {
      this.#operations.push({ type: 'put', key, value });
    };
    if (identity !== undefined) put(keys.identity, Buffer.from(identity));
    if (snapshot !== undefined) {
      put(keys.snapshot, encodeStoredSnapshot(snapshot));
      // A snapshot from the leader replaces the whole log. A local one covers only a prefix.
      if (restored === true || known.terms[snapshot.index - known.first] !== snapshot.term) {
        this.#dropEntries(kernel, known, known.first);
        known.first = snapshot.index + 1;
      }
    }
    if (entries !== undefined && entries.length > 0) {
      this.#dropEntries(kernel, known, entries[0]!.index);
      for (const entry of entries) {
        put(keys.entry(entry.index), encodeStoredEntry(entry));
        known.terms.push(entry.term);
      }
    }
    if (compactTo !== undefined && compactTo >= known.first) {
      const count = Math.min(compactTo - known.first + 1, known.terms.length);
      for (let index = known.first; index < known.first + count; index++)
        this.#operations.push({ type: 'del', key: keys.entry(index) });
      known.terms.splice(0, count);
      known.first += count;
    }
    if (hardState !== undefined) put(keys.hardState, Buffer.from(JSON.stringify(hardState)));
  }

  #dropEntries(kernel: string, known: Known, from: number): void {
    const { entry } = groupKeysOf(kernel);
    const kept = Math.max(0, from - known.first);
    for (let at = kept; at < known.terms.length; at++)
      this.#operations.push({ type: 'del', key: entry(known.first + at) });
    if (kept < known.terms.length) known.terms.length = kept;
  }

  #wait(known: Known, kernel = ''): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ kernel, known, resolve, reject });
      if (this.#busy) return;
      this.#busy = true;
      queueMicrotask(() => void this.#flush());
    });
  }

  /** Writes batch after batch until nothing waits. Never rejects. */
  async #flush(): Promise<void> {
    do {
      const [operations, waiting, sync] = [this.#operations, this.#waiting, this.#sync];
      this.#operations = [];
      this.#waiting = [];
      this.#sync = false;
      try {
        if (this.#full)
          throw new NbosError('disk-full', `${this.#folder}: no space left (injected)`);
        await this.#writeOrWait(operations, sync, waiting);
        this.#stalledBy = undefined;
        for (const { resolve } of waiting) resolve();
      } catch (error) {
        this.#fail(waiting, error as Error);
      }
    } while (this.#waiting.length > 0);
    this.#busy = false;
  }

  /**
   * Writes a batch, on a full disk to the overflow file, and then with space from the reserve. When
   * both are used up, repeats the batch as long as a kernel waits for room, and fails the writes of
   * the others.
   */
  async #writeOrWait(
    operations: LevelDbOperation[],
    sync: boolean,
    waiting: Waiting[],
  ): Promise<void> {
    for (; ; await sleep(FULL_DISK_RETRY_MS))
      try {
        return await retryWithDiskBallast(this.#folder, () =>
          this.#writeOrOverflow(operations, sync),
        );
      } catch (error) {
        const all = [...waiting, ...this.#waiting];
        const failing = all.filter(({ kernel }) => !this.#waitsForRoom(kernel));
        if (!isDiskFull(error) || failing.length === all.length) throw error;
        if (this.#stalledBy === undefined)
          this.#log.error({ err: error }, 'the disk and its reserve are full: cells wait for room');
        this.#stalledBy = error as NbosError;
        refuse(failing, this.#stalledBy);
      }
  }

  async #writeOrOverflow(operations: LevelDbOperation[], sync: boolean): Promise<void> {
    if (performance.now() < this.#overflowsUntil && (await this.#overflowed(operations))) return;
    try {
      await this.#write(operations, sync);
    } catch (error) {
      if (!isDiskFull(error) || !(await this.#overflowed(operations))) throw error;
      this.#overflowsUntil = performance.now() + FULL_DISK_RETRY_MS;
    }
  }

  /** Appends a batch to the overflow file, unless a read has made LevelDB usable again. */
  #overflowed(operations: LevelDbOperation[]): Promise<boolean> {
    return this.#repairs(async () => this.#failed && this.#overflow.append(operations));
  }

  /** A batch only puts and deletes keys, so repeating it is safe whatever reached the disk. */
  async #write(operations: LevelDbOperation[], sync: boolean): Promise<void> {
    await this.#usable();
    const since = performance.now();
    try {
      await writeBatch(this.#db, operations, sync);
    } catch (error) {
      this.#failed = true;
      throw failed((error as Error).message);
    }
    if (sync) this.syncs++;
    if (sync) this.#longestMs = Math.max(this.#longestMs, performance.now() - since);
  }

  /** A failed batch may be partly on disk, so all its groups stop until they are reloaded. */
  #fail(waiting: readonly Waiting[], error: Error): void {
    const reason = error instanceof NbosError ? error : failed(error.message);
    this.#log.error({ err: error, groups: waiting.length }, 'the log could not be written');
    this.#failed = true;
    // Also fail the writes queued since, which may depend on the lost ones.
    refuse([...waiting, ...this.#waiting], reason);
    this.#stalledBy = undefined;
    this.#operations = [];
    this.#waiting = [];
  }

  /** Reopens LevelDB if a write has failed since it was opened, and otherwise does nothing. */
  async #usable(): Promise<void> {
    if (this.#failed) await this.#repairs(() => (this.#failed ? this.#openAnew() : undefined));
  }

  /** Keeps the database open while `read` runs, even if another group's write fails meanwhile. */
  async #read<T>(read: () => Promise<T>): Promise<T> {
    while (this.#failed) await retryWithDiskBallast(this.#folder, () => this.#usable());
    const reading = read();
    this.#reads.add(reading);
    return reading.finally(() => this.#reads.delete(reading));
  }

  async #openAnew(): Promise<void> {
    await Promise.allSettled(this.#reads);
    await this.#db.close();
    this.#db = await openDatabase(this.#folder);
    if (this.#overflow.operations.length > 0) {
      await this.#db.batch([...this.#overflow.operations], { sync: true }).catch((error: Error) => {
        throw failed(error.message);
      });
      await this.#overflow.clear();
    }
    this.#failed = false;
  }

  async #settled(): Promise<void> {
    while (this.#busy) {
      if (this.#stalledBy !== undefined) throw this.#stalledBy;
      await new Promise(setImmediate);
    }
  }
}

function refuse(writes: readonly Waiting[], reason: NbosError): void {
  for (const { known, reject } of writes) {
    known.broken = true;
    reject(reason);
  }
}

/**
 * Writes a LevelDB batch. The chained API is faster but holds copies of the values until garbage
 * collection, so batches with large values use the array API.
 */
function writeBatch(db: Database, operations: LevelDbOperation[], sync: boolean): Promise<void> {
  if (operations.some((each) => each.type === 'put' && each.value.length > CHAINED_VALUE_BYTES))
    return db.batch(operations, { sync });
  const batch = db.batch();
  for (const each of operations)
    if (each.type === 'put') batch.put(each.key, each.value);
    else batch.del(each.key);
  return batch.write({ sync });
}

function onlyHardState({ identity, snapshot, entries, compactTo }: RaftLogUpdate): boolean {
  if (identity !== undefined || snapshot !== undefined || compactTo !== undefined) return false;
  return entries === undefined || entries.length === 0;
}

async function openDatabase(folder: string): Promise<Database> {
  const db: Database = new ClassicLevel<string, Buffer>(folder, { valueEncoding: 'buffer' });
  try {
    await db.open();
    return db;
  } catch (error) {
    const { cause } = error as { cause?: { code?: string; message?: string } };
    if (cause?.code === 'LEVEL_LOCKED')
      throw new NbosError(
        'data-locked',
        `${folder} is in use by another process`,
        'Stop the nbos agent or nbos up that still uses it, or choose another directory with --data. ' +
          `To find its pid: fuser ${folder}/LOCK`,
      );
    const reason = cause?.message ?? String(error);
    // A damaged CURRENT file names a manifest that does not exist.
    const isMissing = /No such file/.test(reason) && existsSync(join(folder, 'CURRENT'));
    const isPassing = isFull(reason) || (cause?.code === 'LEVEL_IO_ERROR' && !isMissing);
    throw isPassing ? failed(reason) : logCorruptError(folder, reason);
  }
}

function isFull(reason: string): boolean {
  return /no space|ENOSPC|quota/i.test(reason);
}

function failed(what: string): NbosError {
  return new NbosError(
    isFull(what) ? 'disk-full' : 'file-unwritable',
    what,
    'Replicas of this host stop until there is room again: free space there.',
  );
}
