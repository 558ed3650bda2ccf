import { backoffMs } from '../../../core/backoff.ts';
import { NbosError } from '../../../core/errors.ts';
import { AGENT_LIMITS } from '../limits.ts';
import {
  KernelStoreSaver,
  type SavableReplica,
  type SaverDependencies,
  type SaverLimits,
  type StoreSaveLag,
} from './kernel-saver.ts';
import type { StoreCheckDepth } from './store-check.ts';

const SAVER_LIMITS: SaverLimits = {
  settleMs: AGENT_LIMITS.saveAfterMs,
  restRatio: 4,
  atOnce: AGENT_LIMITS.savesAtOnce,
  retryMs: 1_000,
  maxRetryMs: 60_000,
  graceMs: 60_000,
  garbageBytes: 64 * 2 ** 20,
  checkMs: AGENT_LIMITS.storeCheckMs,
};

interface Removal {
  readonly failures: number;
  /**
   * Earliest time to try removing the kernel from the store again, in ms on the monotonic clock.
   */
  readonly notBefore: number;
}

/**
 * Saves to the external store, in the background, the kernels whose Raft leader is on this host.
 * Each kernel is queued at most once and only its newest state is saved, so an outage builds up no
 * backlog.
 */
export class HostStoreSaver {
  readonly #deps: SaverDependencies;
  readonly #limits: SaverLimits;
  readonly #kernels = new Map<string, KernelStoreSaver>();
  /** kernels that ended and are to be removed from the store */
  readonly #ended = new Map<string, Removal>();
  /** Kernels that this host has stopped saving, but whose last upload or check is still running. */
  readonly #finishing = new Set<KernelStoreSaver>();
  #running = 0;
  #losses = 0;
  /** The current outage of the store, if any. `until` is the time of the next attempt. */
  #outage: { since: number; tries: number; until: number } | undefined;
  #closed = false;

  constructor(deps: SaverDependencies) {
    this.#deps = deps;
    this.#limits = { ...SAVER_LIMITS, ...deps.limits };
  }

  get storeName(): string {
    return this.#deps.store.name;
  }

  /** Whether a store operation is running. */
  get isBusy(): boolean {
    return this.#running > 0;
  }

  /** Whether a save falls due before the host's next heartbeat. */
  get isSaveNear(): boolean {
    const now = this.#deps.now();
    const then = now + AGENT_LIMITS.hostBeatMs;
    return this.#kernels.values().some((kernel) => kernel.isDue(then) && !kernel.isDue(now));
  }

  /** How often the store was found to have lost kernel state. */
  get losses(): number {
    return this.#losses;
  }

  /** Registers a kernel that this host leads, for periodic checks that the store still has it. */
  watch(kernel: string, savable: SavableReplica): void {
    if (this.#closed) return;
    this.#ended.delete(kernel);
    if (this.#kernels.get(kernel)?.savable !== savable)
      this.#kernels.set(kernel, new KernelStoreSaver(kernel, savable, this.#deps, this.#limits));
  }

  /** Schedules a save of the kernel. */
  changed(kernel: string, savable: SavableReplica): void {
    this.watch(kernel, savable);
    this.#kernels.get(kernel)?.due(this.#deps.now());
  }

  /**
   * Saves the kernel now, bypassing the queue, or joins a running save. Resolves once the log
   * records that the change at `changedAt` is saved. Rejects with the store's error.
   */
  async save(kernel: string, savable: SavableReplica, changedAt: number): Promise<void> {
    if (this.#kernels.get(kernel)?.savable !== savable) this.changed(kernel, savable);
    for (let round = 0; round < MAX_JOINED && !this.#closed; round++) {
      if (savable.isSaved(changedAt)) return;
      const saving = this.#kernels.get(kernel);
      if (saving?.savable !== savable) break;
      if (!saving.isRunning) this.#save(saving);
      await saving.written;
      if (!savable.isSaved(changedAt)) await saving.ended;
    }
    if (savable.isSaved(changedAt)) return;
    throw new NbosError('not-leader', `kernel ${kernel} is no longer led by this host`);
  }

  /**
   * Whether the store has everything that the log records as saved. False if a save is needed
   * first, for new changes or lost objects. Rejects with the store's error.
   */
  async isWhole(kernel: string, savable: SavableReplica, depth: StoreCheckDepth): Promise<boolean> {
    this.watch(kernel, savable);
    const saving = this.#kernels.get(kernel);
    while (saving?.isRunning) await saving.ended;
    return saving !== undefined && (await this.#check(saving, depth));
  }

  async #check(kernel: KernelStoreSaver, depth: StoreCheckDepth): Promise<boolean> {
    const found = await kernel.check(depth);
    if (found === 'lost') this.#losses++;
    return found === 'whole';
  }

  /** Schedules a save without the usual delay, as after a kernel restart. */
  hurry(kernel: string, savable: SavableReplica): void {
    this.changed(kernel, savable);
    this.#kernels.get(kernel)?.hurry(this.#deps.now());
  }

  /** Whether another Raft group has claimed the kernel in the store. */
  isSuperseded(kernel: string): boolean {
    return this.#kernels.get(kernel)?.isSuperseded === true;
  }

  /** Takes back the right to save a kernel from another Raft group; see KernelStoreSaver.takeBack. */
  async takeBack(kernel: string, savable: SavableReplica, generation: number): Promise<void> {
    this.changed(kernel, savable);
    await this.#kernels.get(kernel)?.takeBack(generation);
  }

  /** Stops saving a kernel that this host no longer leads. */
  forget(kernel: string): void {
    const saving = this.#kernels.get(kernel);
    if (saving === undefined) return;
    saving.abandon();
    this.#kernels.delete(kernel);
    if (!saving.isRunning) return;
    this.#finishing.add(saving);
    void saving.ended.then(() => this.#finishing.delete(saving));
  }

  /** Schedules the removal of a closed kernel from the store. */
  ended(kernel: string): void {
    this.forget(kernel);
    this.#ended.set(kernel, { failures: 0, notBefore: 0 });
  }

  /** Hashes of the blobs of the running save, which garbage collection must keep. */
  pinned(kernel: string): ReadonlySet<string> {
    return this.#kernels.get(kernel)?.pinned ?? NOTHING;
  }

  standing(kernel: string): StoreSaveLag {
    return this.#kernels.get(kernel)?.standing ?? { saved: true, since: 0, bytes: 0 };
  }

  /** Starts the saves, removals and checks that are due. Cheap when there are none. */
  tick(): void {
    const now = this.#deps.now();
    if (this.#closed || (this.#outage !== undefined && now < this.#outage.until)) return;
    // During an outage, one attempt at a time is enough.
    const max = this.#outage === undefined ? this.#limits.atOnce : 1;
    for (const [id, kernel] of this.#kernels) {
      if (this.#running >= max) return;
      if (!kernel.isDue(now)) continue;
      // Move the kernel to the back of the queue, for fairness.
      this.#kernels.delete(id);
      this.#kernels.set(id, kernel);
      this.#save(kernel);
    }
    for (const [kernel, removal] of this.#ended) {
      if (this.#running >= max) return;
      // Delete a closed kernel from the store after its last upload, or that upload would remain.
      const isWriting = [...this.#finishing].some((saving) => saving.kernel === kernel);
      if (!isWriting && removal.notBefore <= now) this.#remove(kernel, removal);
    }
    // Check stored kernels one at a time and only while nothing else runs, so that saves come
    // first.
    for (const kernel of this.#kernels.values()) {
      if (this.#running > 0) return;
      if (!kernel.isCheckDue(now)) continue;
      this.#run(
        () => this.#check(kernel, 'listed'),
        (error) => kernel.notChecked(error),
      );
    }
  }

  /** A store may refuse deletions yet accept writes, so a failure here does not delay saves. */
  #remove(kernel: string, { failures }: Removal): void {
    this.#ended.delete(kernel);
    this.#running++;
    this.#deps.store
      .remove(kernel)
      .catch((err: unknown) => {
        if (this.#closed || this.#kernels.has(kernel)) return;
        const { retryMs, maxRetryMs } = this.#limits;
        const notBefore = this.#deps.now() + backoffMs(retryMs, failures, maxRetryMs);
        this.#ended.set(kernel, { failures: failures + 1, notBefore });
        if (failures === 0)
          this.#deps.log.warn(
            { err, kernel },
            'a deleted kernel stays in the store until it can be removed',
          );
      })
      .finally(() => this.#running--);
  }

  #save(kernel: KernelStoreSaver): void {
    this.#run(
      () => kernel.save(),
      (error) => kernel.failed(error, this.#deps.now()),
    );
  }

  /** Streams a blob from the store. False if it is missing. */
  read(
    kernel: string,
    blob: { hash: string; bytes: number },
    take: (piece: Uint8Array) => Promise<void>,
  ): Promise<boolean> {
    return this.#deps.store.readBlob(kernel, blob, take);
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#deps.store.close();
  }

  #run(work: () => Promise<unknown>, failed: (error: unknown) => void): void {
    this.#running++;
    work()
      .then(
        () => this.#reached(),
        (error: unknown) => {
          if (this.#closed) return;
          failed(error);
          this.#notReached(error);
        },
      )
      .finally(() => this.#running--);
  }

  #reached(): void {
    if (this.#outage === undefined || this.#closed) return;
    const ms = Math.round(this.#deps.now() - this.#outage.since);
    this.#outage = undefined;
    this.#deps.log.info({ store: this.storeName, ms }, 'the store takes state again');
  }

  #notReached(error: unknown): void {
    const ofStore = error instanceof NbosError && OF_STORE.has(error.code);
    if (!ofStore) return;
    const now = this.#deps.now();
    if (this.#outage === undefined) {
      this.#outage = { since: now, tries: 0, until: 0 };
      const { code, message, hint } = error as NbosError;
      this.#deps.log.warn(
        { code, reason: message, hint },
        'state cannot be brought to the store; kernels go on, and it is tried again',
      );
    }
    const { retryMs, maxRetryMs } = this.#limits;
    const waitMs = backoffMs(retryMs, this.#outage.tries, maxRetryMs);
    this.#outage.tries = Math.min(this.#outage.tries + 1, MAX_DOUBLINGS);
    this.#outage.until = now + waitMs;
  }
}

const NOTHING: ReadonlySet<string> = new Set();
const OF_STORE: ReadonlySet<string> = new Set(['store-unreachable', 'store-denied', 'disk-full']);
const MAX_DOUBLINGS = 20;
/**
 * Most uploads of a kernel that one call of `HostStoreSaver.save` waits for. One is not enough,
 * because an upload in progress may have begun before the change that must be saved.
 */
const MAX_JOINED = 3;
