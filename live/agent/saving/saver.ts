import { NbosError } from '../../../core/errors.ts';
import { AGENT_LIMITS } from '../limits.ts';
import {
  type Savable,
  SavedKernel,
  type SaverLimits,
  type SaverOf,
  type Standing,
} from './saved-kernel.ts';
import type { CheckDepth } from './store-check.ts';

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
  /** may still be saving the kernel */
  readonly saving: SavedKernel | undefined;
  readonly failures: number;
  /** ms of the saver's clock */
  readonly notBefore: number;
}

/**
 * Brings the state of the kernels that are led from here to the store, behind their backs: nothing
 * waits for it. A kernel is in the queue at most once, and what is saved is its newest table, so an
 * outage costs no more than the tables that came and went meanwhile.
 */
export class Saver {
  readonly #of: SaverOf;
  readonly #limits: SaverLimits;
  readonly #kernels = new Map<string, SavedKernel>();
  /** kernels that ended and are to be removed from the store */
  readonly #ended = new Map<string, Removal>();
  #running = 0;
  #losses = 0;
  /** of the store: what it said, and when it is tried again */
  #outage: { since: number; tries: number; until: number } | undefined;
  #closed = false;

  constructor(of: SaverOf) {
    this.#of = of;
    this.#limits = { ...SAVER_LIMITS, ...of.limits };
  }

  get storeName(): string {
    return this.#of.store.name;
  }

  /** Whether anything is on its way to the store. */
  get isBusy(): boolean {
    return this.#running > 0;
  }

  /** How often the store was found to have lost something of a kernel. */
  get losses(): number {
    return this.#losses;
  }

  /** This member leads the kernel, and checks from time to time that the store still has it. */
  watch(kernel: string, savable: Savable): void {
    if (this.#closed) return;
    this.#ended.delete(kernel);
    if (this.#kernels.get(kernel)?.savable !== savable)
      this.#kernels.set(kernel, new SavedKernel(kernel, savable, this.#of, this.#limits));
  }

  /** Something of the kernel is to be saved, soon. */
  changed(kernel: string, savable: Savable): void {
    this.watch(kernel, savable);
    this.#kernels.get(kernel)?.due(this.#of.now());
  }

  /**
   * What is to be saved is saved now, ahead of all others; one save that is under way is joined.
   * Resolves once the log says that this change is in the store; rejects as the store says.
   */
  async save(kernel: string, savable: Savable, changedAt: number): Promise<void> {
    if (this.#kernels.get(kernel)?.savable !== savable) this.changed(kernel, savable);
    for (let turn = 0; turn < MOST_JOINED && !this.#closed; turn++) {
      if (savable.isSaved(changedAt)) return;
      const saving = this.#kernels.get(kernel);
      if (saving?.savable !== savable) break;
      if (!saving.isRunning) this.#save(saving);
      await saving.written;
      if (!savable.isSaved(changedAt)) await saving.ended;
    }
    if (savable.isSaved(changedAt)) return;
    throw new NbosError('not-leader', `kernel ${kernel} is not led from here any more`);
  }

  /**
   * Whether the store has all that the log calls saved. False when something has to be saved
   * first, because it is new or the store has lost it. Rejects as the store says.
   */
  async isWhole(kernel: string, savable: Savable, depth: CheckDepth): Promise<boolean> {
    this.watch(kernel, savable);
    const saving = this.#kernels.get(kernel);
    while (saving?.isRunning) await saving.ended;
    return saving !== undefined && (await this.#check(saving, depth));
  }

  async #check(kernel: SavedKernel, depth: CheckDepth): Promise<boolean> {
    const found = await kernel.check(depth);
    if (found === 'lost') this.#losses++;
    return found === 'whole';
  }

  /** The kernel's state is another all at once: it is saved as soon as may be. */
  hurry(kernel: string, savable: Savable): void {
    this.changed(kernel, savable);
    this.#kernels.get(kernel)?.hurry(this.#of.now());
  }

  /** See SavedKernel.takeBack. */
  async takeBack(kernel: string, savable: Savable, generation: number): Promise<void> {
    this.changed(kernel, savable);
    await this.#kernels.get(kernel)?.takeBack(generation);
  }

  /** Another member leads it now, or it is gone from here. */
  forget(kernel: string): void {
    this.#kernels.get(kernel)?.abandon();
    this.#kernels.delete(kernel);
  }

  /** The kernel is no more, on any host. */
  ended(kernel: string): void {
    const known = this.#kernels.get(kernel);
    this.forget(kernel);
    this.#ended.set(kernel, { saving: known, failures: 0, notBefore: 0 });
  }

  /** Files that are on their way to the store: they stay until they are there. */
  pinned(kernel: string): ReadonlySet<string> {
    return this.#kernels.get(kernel)?.pinned ?? NOTHING;
  }

  standing(kernel: string): Standing {
    return this.#kernels.get(kernel)?.standing ?? { saved: true, since: 0, bytes: 0 };
  }

  /** Starts what is due; cheap when nothing is. */
  tick(): void {
    const now = this.#of.now();
    if (this.#closed || (this.#outage !== undefined && now < this.#outage.until)) return;
    // While the store is out, one try at a time is enough.
    const most = this.#outage === undefined ? this.#limits.atOnce : 1;
    for (const [id, kernel] of this.#kernels) {
      if (this.#running >= most) return;
      if (!kernel.isDue(now)) continue;
      // The others come before it is its turn again.
      this.#kernels.delete(id);
      this.#kernels.set(id, kernel);
      this.#save(kernel);
    }
    for (const [kernel, removal] of this.#ended) {
      if (this.#running >= most) return;
      if (!removal.saving?.isRunning && removal.notBefore <= now) this.#remove(kernel, removal);
    }
    // A check waits for all saves, and leaves room for the next one.
    for (const kernel of this.#kernels.values()) {
      if (this.#running > 0) return;
      if (!kernel.isCheckDue(now)) continue;
      this.#run(
        () => this.#check(kernel, 'listed'),
        (error) => kernel.notChecked(error),
      );
    }
  }

  /** A store may refuse removals and take all else, so a failure here holds up no save. */
  #remove(kernel: string, { failures }: Removal): void {
    this.#ended.delete(kernel);
    this.#running++;
    this.#of.store
      .remove(kernel)
      .catch((err: unknown) => {
        if (this.#closed || this.#kernels.has(kernel)) return;
        const { retryMs, maxRetryMs } = this.#limits;
        const notBefore = this.#of.now() + Math.min(retryMs * 2 ** failures, maxRetryMs);
        this.#ended.set(kernel, { saving: undefined, failures: failures + 1, notBefore });
        if (failures === 0)
          this.#of.log.warn(
            { err, kernel },
            'a deleted kernel stays in the store until it can be removed',
          );
      })
      .finally(() => this.#running--);
  }

  #save(kernel: SavedKernel): void {
    this.#run(
      () => kernel.save(),
      (error) => kernel.failed(error, this.#of.now()),
    );
  }

  /** Fetches a file's bytes for a host that found it nowhere else. False: not there. */
  read(
    kernel: string,
    blob: { hash: string; bytes: number },
    take: (piece: Uint8Array) => Promise<void>,
  ): Promise<boolean> {
    return this.#of.store.readBlob(kernel, blob, take);
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#of.store.close();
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
    const ms = Math.round(this.#of.now() - this.#outage.since);
    this.#outage = undefined;
    this.#of.log.info({ store: this.storeName, ms }, 'the store takes state again');
  }

  #notReached(error: unknown): void {
    const ofStore = error instanceof NbosError && OF_STORE.has(error.code);
    if (!ofStore) return;
    const now = this.#of.now();
    if (this.#outage === undefined) {
      this.#outage = { since: now, tries: 0, until: 0 };
      const { code, message, hint } = error as NbosError;
      this.#of.log.warn(
        { code, reason: message, hint },
        'state cannot be brought to the store; kernels go on, and it is tried again',
      );
    }
    const { retryMs, maxRetryMs } = this.#limits;
    const waitMs = Math.min(retryMs * 2 ** this.#outage.tries, maxRetryMs);
    this.#outage.tries = Math.min(this.#outage.tries + 1, MOST_DOUBLINGS);
    this.#outage.until = now + waitMs;
  }
}

const NOTHING: ReadonlySet<string> = new Set();
const OF_STORE: ReadonlySet<string> = new Set(['store-unreachable', 'store-denied', 'disk-full']);
const MOST_DOUBLINGS = 20;
/** Saves that one waits for: one that had begun before, and its own. */
const MOST_JOINED = 3;
