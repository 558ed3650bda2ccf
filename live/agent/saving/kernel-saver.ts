import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { backoffMs } from '../../../core/backoff.ts';
import { NbosError } from '../../../core/errors.ts';
import type { Blob } from '../../protocol/log/entries.ts';
import type { KernelLogState } from '../../protocol/log/log-state.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import { currentAndHistoryUnits } from '../../protocol/log/undo-history-format.ts';
import {
  currentGenerationSnapshots,
  type KernelStore,
  type SavedSnapshot,
  type StoredSnapshotInfo,
} from '../../stores/kernel-store.ts';
import type { OwnershipClaim } from '../../stores/ownership-claims.ts';
import type { HostBlobStore } from '../interfaces.ts';
import { SavingFence } from './saving-fence.ts';
import {
  checkStoreForLoss,
  type ExpectedStoreContents,
  type StoreCheckDepth,
} from './store-check.ts';

/** Timing and concurrency limits for saving kernels to the external store. */
export interface SaverLimits {
  /** Delay between a change of a kernel's state and its save, so that one save covers several. */
  settleMs: number;
  /** After a save that took t ms, the kernel's next save waits for `restRatio` × t ms. */
  restRatio: number;
  /** Kernels that one host saves concurrently. */
  atOnce: number;
  /** Backoff after a failure of the store. Doubles each time, up to `maxRetryMs`. */
  retryMs: number;
  maxRetryMs: number;
  /** How long unused blobs stay in the store, for hosts that are still reading an older save. */
  graceMs: number;
  /**
   * Unused blobs are deleted from the store without waiting for `graceMs` once their total size
   * exceeds both this many bytes and the size of the blobs in use.
   */
  garbageBytes: number;
  /** ms between checks that the store still has a kernel that is saved */
  checkMs: number;
}

/** What the saver needs of a replica. */
export interface SavableReplica {
  /**
   * The kernel state to save. Undefined if all is saved, or another replica is the Raft leader.
   * `purges`: undo states were dropped, and their space is wanted at once.
   */
  unsaved():
    | (SavedSnapshot & { readonly hosts: readonly string[]; readonly purges?: boolean })
    | undefined;
  /**
   * What the store must hold of the kernel now. Undefined while changes are unsaved, or if another
   * replica is the Raft leader.
   */
  expected(): ExpectedStoreContents | undefined;
  /** Whether the log records that the change at index `changedAt` has been saved to the store. */
  isSaved(changedAt: number): boolean;
  /**
   * Records in the log that the kernel's state at log index `index` is in the store. `generation`
   * is given if this Raft group has a new fencing number, which marks it as the current writer of
   * the stored kernel.
   */
  saved(index: number, generation?: number): Promise<void>;
  /** Drops the states of the undo history that need the blobs with these hashes. */
  dropHistory(lost: readonly string[]): Promise<void>;
}

/** How far a kernel's copy in the store lags behind its Raft log. */
export interface StoreSaveLag {
  saved: boolean;
  /** Since when the kernel has had changes that the store lacks, in epoch ms. 0 if all is saved. */
  since: number;
  /** Size of the blobs that remain to be uploaded. */
  bytes: number;
}

/** The store, local blobs and clock with which a host saves its kernels. */
export interface SaverDependencies {
  store: KernelStore;
  blobs: HostBlobStore;
  log: {
    info(fields: object, message: string): void;
    warn(fields: object, message: string): void;
  };
  /** Monotonic clock, in ms. */
  now(): number;
  limits?: Partial<SaverLimits>;
  /** Called when the store has no room for `bytes` of a kernel, even without its garbage. */
  onFull?(kernel: string, bytes: number): void;
}

/** A blob known to be in the store. */
interface Kept {
  readonly key: string;
  readonly hash: string;
  readonly bytes: number;
  /**
   * When the blob was found to be unused by the kernel's newest saved state, in ms on the monotonic
   * clock. 0 while it is in use.
   */
  unusedSince: number;
}

type Unsaved = NonNullable<ReturnType<SavableReplica['unsaved']>>;

/**
 * Saves one kernel to the store, checks the stored copy and deletes its unused objects, while this
 * host is the kernel's Raft leader.
 */
export class KernelStoreSaver {
  readonly kernel: string;
  readonly savable: SavableReplica;
  pinned: ReadonlySet<string> = new Set();
  /** Settles when the log has recorded the latest save, or that save has failed. */
  written: Promise<void> = Promise.resolve();
  /** Resolves when the latest operation has ended, including garbage collection. */
  ended: Promise<void> = Promise.resolve();
  readonly #deps: SaverDependencies;
  readonly #limits: SaverLimits;
  /** When the next save is due, on the saver's clock. Undefined if none is scheduled. */
  #dueAt: number | undefined;
  #since = 0;
  #bytes = 0;
  #running = false;
  /** The running save is not yet recorded in the log. */
  #writing = false;
  /** True if the kernel must be saved again once the store operation in progress has ended. */
  #again = false;
  #notBefore = 0;
  /** When to check next that the store still has the kernel, in ms on the monotonic clock. */
  #checkAt: number;
  #abandoned = false;
  /** The last save failed because the store was full. */
  #wasFull = false;
  /** Number of consecutive failed saves of this kernel, which determines the retry backoff. */
  #failures = 0;
  readonly #fence: SavingFence;
  /** Reusable blobs in the store, by hash. Undefined until the store has been listed. */
  #blobs: Map<string, Kept> | undefined;
  /**
   * Stored blobs that no valid saved state needs. They are never reused, because a host that saved
   * the kernel earlier may be deleting them.
   */
  #strays: Kept[] = [];
  #claims: readonly OwnershipClaim[] = [];
  /** Store keys of the kernel's saved tables of variables, oldest first. */
  #tables: string[] = [];
  /**
   * Hashes of the previous save's blobs. They stay in the store as a fallback, in case the newest
   * save is unreadable.
   */
  #before: ReadonlySet<string> = new Set();

  constructor(
    kernel: string,
    savable: SavableReplica,
    deps: SaverDependencies,
    limits: SaverLimits,
  ) {
    this.kernel = kernel;
    this.savable = savable;
    this.#deps = deps;
    this.#limits = limits;
    this.#fence = new SavingFence(kernel, deps.store);
    this.#checkAt = deps.now() + limits.checkMs;
  }

  get standing(): StoreSaveLag {
    const saved = this.#dueAt === undefined && !this.#writing && !this.#again;
    return { saved, since: saved ? 0 : this.#since, bytes: saved ? 0 : this.#bytes };
  }

  due(now: number): void {
    if (this.standing.saved) this.#since = Date.now();
    if (this.#running) this.#again = true;
    if (this.#dueAt !== undefined || this.#running) return;
    this.#dueAt = Math.max(now + this.#limits.settleMs, this.#notBefore);
  }

  /** Makes a scheduled save due now, because the stored state has become invalid. */
  hurry(now: number): void {
    this.#notBefore = now;
    if (this.#dueAt !== undefined) this.#dueAt = now;
  }

  get isRunning(): boolean {
    return this.#running;
  }

  /** Call when this host no longer leads the kernel. A running save stops soon. */
  abandon(): void {
    this.#abandoned = true;
  }

  get isSuperseded(): boolean {
    return this.#fence.isSuperseded;
  }

  isDue(now: number): boolean {
    if (this.#running || this.#fence.isSuperseded) return false;
    return this.#dueAt !== undefined && this.#dueAt <= now;
  }

  isCheckDue(now: number): boolean {
    if (this.#running || this.#fence.isSuperseded) return false;
    return this.#dueAt === undefined && this.#checkAt <= now;
  }

  /**
   * Checks that the store has what the log records as saved. No save may be running. After a loss,
   * claims a new generation in the store, which makes the log count the kernel as unsaved, so that
   * this leader or a later one saves it again.
   */
  check(depth: StoreCheckDepth): Promise<'whole' | 'lost' | 'unsaved'> {
    const expected = this.savable.expected();
    this.#checkAt = this.#deps.now() + this.#limits.checkMs;
    if (expected === undefined) return Promise.resolve('unsaved');
    this.#running = true;
    const work = this.#check(expected, depth).finally(() => this.#rest());
    this.ended = work.then(
      () => undefined,
      () => undefined,
    );
    this.written = this.ended;
    return work;
  }

  async #check(expected: ExpectedStoreContents, depth: StoreCheckDepth): Promise<'whole' | 'lost'> {
    const { store, log } = this.#deps;
    const { kernel } = this;
    const lost = await checkStoreForLoss(store, kernel, expected, depth);
    if (lost === '') return 'whole';
    // Objects may be missing only because another host has taken over the kernel. This throws if
    // so.
    await this.#fence.check(expected.generation);
    this.#checkWanted();
    log.warn({ kernel, store: store.name, lost }, 'the store has lost state; it is saved again');
    this.#since = Date.now();
    this.#again = true;
    this.#blobs = undefined;
    await this.savable.saved(0, await this.#fence.renew(expected.generation));
    return 'lost';
  }

  /** Rejects if the store, a host or the log fails. Call `failed` then, to schedule a retry. */
  save(): Promise<void> {
    const table = this.savable.unsaved();
    this.#dueAt = undefined;
    if (table === undefined) {
      this.written = Promise.resolve();
      return this.written;
    }
    this.#running = true;
    this.#writing = true;
    this.#again = false;
    const files = fileBlobsOf(currentAndHistoryUnits(table.state));
    this.pinned = new Set(files.map(({ hash }) => hash));
    this.written = this.#write(table, files).catch((error: NbosError) => {
      const isFull = error.code === 'disk-full';
      if (isFull && this.#wasFull) this.#deps.onFull?.(this.kernel, this.#bytes);
      this.#wasFull = isFull;
      throw error;
    });
    const whole = this.written
      .then(() => this.#collect(this.pinned, table.state))
      .then(() => (table.purges ? this.#purge(table.state) : undefined))
      .finally(() => this.#rest());
    // A caller that awaits only one of the two promises must not cause an unhandled rejection.
    this.written.catch(() => undefined);
    this.ended = whole.catch(() => undefined);
    return whole;
  }

  /**
   * Takes back the right to save the kernel to the store, even if another Raft group has claimed it
   * since. Called on the gateway's order. Resolves once the log records the new claim.
   */
  async takeBack(generation: number): Promise<void> {
    while (this.#running) await this.ended;
    this.#running = true;
    const work = this.#takeBack(generation).finally(() => this.#rest());
    this.ended = work.catch(() => undefined);
    this.written = this.ended;
    await work;
  }

  async #takeBack(generation: number): Promise<void> {
    const taken = await this.#fence.takeBack(generation);
    if (taken === undefined) return;
    this.#blobs = undefined;
    this.#again = true;
    await this.savable.saved(0, taken);
  }

  async #write(table: Unsaved, files: readonly Blob[]): Promise<void> {
    const from = this.#deps.now();
    const { generation = 0 } = table.state;
    if (this.#wasFull) await this.#purge(table.state);
    const blobs = await this.#known(generation);
    await this.#saveBlobs(blobs, fileBlobsOf(table.state.units), table.hosts, generation);
    await this.#saveBlobs(blobs, files, table.hosts, generation).catch(async (error) => {
      if (error.code === 'blob-lost') await this.#dropLostHistory(blobs, files);
      throw error;
    });
    this.#checkWanted();
    const { key } = await this.#deps.store.saveTable(this.kernel, table, generation);
    this.#tables.push(key);
    await this.#fence.check(generation);
    this.#checkWanted();
    await this.savable.saved(table.index);
    this.#writing = false;
    this.#wasFull = false;
    this.#failures = 0;
    const now = this.#deps.now();
    this.#notBefore = now + (now - from) * this.#limits.restRatio;
  }

  /** Drops the undo states whose blobs are gone, so that they do not make every save fail. */
  async #dropLostHistory(known: Map<string, Kept>, files: readonly Blob[]): Promise<void> {
    const { kernel } = this;
    const folder = this.#deps.blobs.directory(kernel);
    const lost = files
      .map(({ hash }) => hash)
      .filter((hash) => !known.has(hash) && !existsSync(join(folder, hash)));
    this.#deps.log.warn(
      { kernel, blobs: lost.length },
      'past states are dropped: no host has them',
    );
    await this.savable.dropHistory(lost);
  }

  #rest(): void {
    this.#running = false;
    this.#writing = false;
    this.pinned = new Set();
    this.#bytes = 0;
    if (!this.#again) return;
    this.#again = false;
    this.due(this.#deps.now());
  }

  notChecked(error: unknown): void {
    if (error instanceof NbosError && QUIET.has(error.code)) return;
    const { kernel } = this;
    this.#deps.log.warn(
      { err: error, kernel },
      'the state of a kernel in the store was not checked',
    );
  }

  failed(error: unknown, now: number): void {
    const { retryMs, maxRetryMs } = this.#limits;
    // List the store's blobs again next time, because another host may have changed them.
    this.#blobs = undefined;
    const code = error instanceof NbosError ? error.code : '';
    // Do not log these: the Saver reports outages, and leader changes are normal.
    if (QUIET.has(code)) {
      this.#dueAt = now + retryMs;
      return;
    }
    this.#dueAt = now + backoffMs(retryMs, this.#failures, maxRetryMs);
    if (this.#failures++ > 0) return;
    const { kernel } = this;
    this.#deps.log.warn(
      { err: error, kernel },
      'the state of a kernel was not brought to the store',
    );
  }

  /**
   * Lists the blobs in the store that need not be uploaded again. After a restore, only the blobs
   * of the newest saved table count, because the kernel's former hosts may be deleting the rest.
   */
  async #known(generation: number): Promise<Map<string, Kept>> {
    if (this.#blobs !== undefined) return this.#blobs;
    const { store } = this.#deps;
    const { blobs, tables, claims } = await store.objects(this.kernel);
    const older = claims.filter((claim) => claim.generation <= generation);
    const begun = await store.claims.begun(this.kernel, older);
    const ours = currentGenerationSnapshots(tables, begun);
    const others = tables.filter((table) => !ours.includes(table));
    const needed = begun === undefined ? undefined : await this.#needed(ours);
    const known = new Map<string, Kept>();
    this.#strays = [];
    const now = this.#deps.now();
    for (const { key, hash, bytes } of blobs) {
      const kept = { key, hash, bytes, unusedSince: now };
      // Among blobs with the same hash, the newest generation is listed last and wins.
      const before = known.get(hash);
      if (needed?.has(hash) === false) this.#strays.push(kept);
      else known.set(hash, kept);
      if (before !== undefined) this.#strays.push(before);
    }
    this.#before = needed ?? new Set();
    this.#tables = [...others, ...ours].map(({ key }) => key);
    this.#claims = older;
    this.#blobs = known;
    return known;
  }

  async #needed(tables: readonly StoredSnapshotInfo[]): Promise<ReadonlySet<string>> {
    const newest = tables.at(-1);
    const state = newest && (await this.#deps.store.readTable(this.kernel, newest));
    return new Set(fileBlobsOf(state ? currentAndHistoryUnits(state) : []).map(({ hash }) => hash));
  }

  #checkWanted(): void {
    if (this.#abandoned)
      throw new NbosError('replica-stopped', `kernel ${this.kernel} is no longer led by this host`);
  }

  async #saveBlobs(
    known: Map<string, Kept>,
    files: readonly Blob[],
    hosts: readonly string[],
    generation: number,
  ): Promise<void> {
    const { store, blobs } = this.#deps;
    const missing = files.filter(({ hash, bytes }) => known.get(hash)?.bytes !== bytes);
    this.#bytes = missing.reduce((sum, { bytes }) => sum + bytes, 0);
    // Fetch blobs that this host lacks: the leader need not be in the majority that received them.
    await blobs.ensure(this.kernel, missing, hosts);
    for (const blob of missing) {
      this.#checkWanted();
      const { hash, bytes } = blob;
      const path = join(blobs.directory(this.kernel), hash);
      const key = await store.saveBlob(this.kernel, blob, path, generation);
      this.#strays = this.#strays.filter((stray) => stray.key !== key);
      known.set(hash, { key, hash, bytes, unusedSince: 0 });
      this.#bytes -= bytes;
    }
    for (const { hash } of files) known.get(hash)!.unusedSince = 0;
  }

  /**
   * Deletes at once all but the newest table, its variables and the blobs of the running save. That
   * table is read back first, since no older one remains. Restoring does not need its undo states.
   */
  async #purge({ generation = 0 }: KernelLogState): Promise<void> {
    const { store } = this.#deps;
    const known = await this.#known(generation);
    const newest = await store.latestTable(this.kernel);
    if (newest === undefined || newest.key !== this.#tables.at(-1)) return;
    await this.#fence.check(generation);
    this.#checkWanted();
    const needed = new Set([
      ...this.pinned,
      ...fileBlobsOf(newest.state.units).map(({ hash }) => hash),
    ]);
    const gone = [...known.values(), ...this.#strays].filter(({ hash }) => !needed.has(hash));
    await store.removeObjects(this.#tables.splice(0, this.#tables.length - 1));
    await store.removeObjects(gone.map(({ key }) => key));
    for (const { hash } of gone) known.delete(hash);
    this.#strays = this.#strays.filter(({ hash }) => needed.has(hash));
  }

  /**
   * Deletes stored objects that neither this save nor the previous one needs: after `graceMs`, or
   * at once if they take too much space. Failed deletions are retried next time.
   */
  async #collect(used: ReadonlySet<string>, { generation = 0 }: KernelLogState): Promise<void> {
    const { graceMs, garbageBytes } = this.#limits;
    const known = await this.#known(generation);
    const now = this.#deps.now();
    let live = 0;
    let garbage = 0;
    const unused: Kept[] = [];
    for (const kept of known.values()) {
      const { hash, bytes } = kept;
      if (used.has(hash)) {
        live += bytes;
        continue;
      }
      if (kept.unusedSince === 0) kept.unusedSince = now;
      if (this.#before.has(hash)) continue;
      garbage += bytes;
      unused.push(kept);
    }
    for (const stray of this.#strays) garbage += stray.bytes;
    unused.push(...this.#strays);
    this.#before = used;
    unused.sort((a, b) => a.unusedSince - b.unusedSince);
    const gone: Kept[] = [];
    for (const kept of unused) {
      const old = now - kept.unusedSince > graceMs;
      if (!old && garbage <= Math.max(live, garbageBytes)) break;
      garbage -= kept.bytes;
      gone.push(kept);
    }
    const { store } = this.#deps;
    await store.removeObjects(this.#tables.slice(0, -TABLES_KEPT));
    this.#tables = this.#tables.slice(-TABLES_KEPT);
    await store.removeObjects(gone.map(({ key }) => key));
    for (const kept of gone) if (known.get(kept.hash) === kept) known.delete(kept.hash);
    this.#strays = this.#strays.filter((stray) => !gone.includes(stray));
    await store.claims.forgetBefore(this.kernel, this.#claims, generation);
    this.#claims = [];
  }
}

/** Saved tables kept per kernel: the newest, and the previous in case the newest is unreadable. */
const TABLES_KEPT = 2;

const QUIET: ReadonlySet<string> = new Set([
  'store-unreachable',
  'store-denied',
  'disk-full',
  'not-leader',
  'replica-stopped',
]);
