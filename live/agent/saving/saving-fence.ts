import { NbosError } from '../../../core/errors.ts';
import { currentGenerationSnapshots, type KernelStore } from '../../stores/kernel-store.ts';
import { newestReadableState } from './store-check.ts';

/**
 * If another host has claimed a kernel in the store but not finished restoring it within this time,
 * this host cancels the claim.
 */
const PENDING_MS = 60_000;

/**
 * Stops this host from saving a kernel once another Raft group has taken it over in the store. Each
 * takeover claims a higher generation number; see Claims.
 */
export class SavingFence {
  readonly #kernel: string;
  readonly #store: KernelStore;
  #superseded = 0;

  constructor(kernel: string, store: KernelStore) {
    this.#kernel = kernel;
    this.#store = store;
  }

  /**
   * Whether another Raft group has taken over the kernel in the store, so that this one must not
   * save.
   */
  get isSuperseded(): boolean {
    return this.#superseded > 0;
  }

  /**
   * Confirms that no other host has taken over the kernel in the store, so that the saves made so
   * far are valid. Rejects `replica-stopped` if a takeover newer than `generation` has completed,
   * and `not-leader` while one is pending.
   */
  async check(generation: number): Promise<void> {
    if (this.isSuperseded) throw this.#stopped();
    const { claims } = this.#store;
    const all = await claims.list(this.#kernel);
    const newer = all.filter((claim) => claim.generation > generation);
    const begun = await claims.begun(this.#kernel, newer);
    if (begun !== undefined) throw this.#stopped(begun.generation);
    for (const claim of newer) {
      if (claim.ended) continue;
      if (Date.now() - claim.at < PENDING_MS)
        throw new NbosError('not-leader', `kernel ${this.#kernel} is being restored elsewhere`);
      if (!(await claims.giveUp(this.#kernel, claim.generation)))
        throw this.#stopped(claim.generation);
    }
  }

  /**
   * Takes back the right to save the kernel, and returns the new `generation` (the number of this
   * Raft group's claim in the store). Undefined if no other host had claimed the kernel, or another
   * claim wins the race.
   */
  async takeBack(generation: number): Promise<number | undefined> {
    const { claims } = this.#store;
    const found = await this.#store.objects(this.#kernel);
    const newest = found.claims.at(-1)?.generation ?? 0;
    if (newest <= generation) return undefined;
    const own = found.claims.filter((claim) => claim.generation <= generation);
    const begun = await claims.begun(this.#kernel, own);
    const from = currentGenerationSnapshots(found.tables, begun).at(-1)?.key ?? '';
    // Do not retry: a competing claim is newer than the gateway's order to reclaim.
    if (!(await claims.claimThis(this.#kernel, newest + 1))) return undefined;
    if (!(await claims.begin(this.#kernel, newest + 1, from))) return undefined;
    this.#superseded = 0;
    return newest + 1;
  }

  /**
   * Claims the kernel under a new generation number after the store has lost some of its objects,
   * starting from the newest readable save. Rejects `not-leader` if another host claims the kernel
   * at the same time.
   */
  async renew(generation: number): Promise<number> {
    const { claims } = this.#store;
    const newest = (await claims.list(this.#kernel)).at(-1)?.generation ?? 0;
    // Check only after listing the claims: a competing claim then either makes this check fail, or
    // takes the same generation number, so that only one claim succeeds.
    await this.check(generation);
    const next = Math.max(newest, generation) + 1;
    const from = (await newestReadableState(this.#store, this.#kernel))?.key ?? '';
    const isOurs =
      (await claims.claimThis(this.#kernel, next)) &&
      (await claims.begin(this.#kernel, next, from));
    if (isOurs) return next;
    throw new NbosError('not-leader', `kernel ${this.#kernel} is being restored elsewhere`);
  }

  #stopped(by = this.#superseded): NbosError {
    this.#superseded = by;
    return new NbosError(
      'replica-stopped',
      `kernel ${this.#kernel} was restored elsewhere from ${this.#store.name}, as generation ${by}`,
      'This host no longer saves its copy to the store.',
    );
  }
}
