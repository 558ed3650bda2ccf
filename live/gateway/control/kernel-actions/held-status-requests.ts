import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { STATUS_HOLD_MS } from '../../../protocol/api/notebook-status.ts';

const CHECK_MS = 1_000;
/** Further requests are answered at once. */
const MAX_HELD_PER_KERNEL = 100;

interface HeldRequest {
  readonly hasNews: () => boolean;
  readonly release: () => void;
  readonly until: number;
}

/** Holds back the replies to toolbars until their kernel's status has changed. */
export class HeldStatusRequests {
  /** by kernel id */
  readonly #held = new Map<string, HeldRequest[]>();
  /** runs while a request is held */
  #timer: PeriodicTimer | undefined;

  /** Resolves when `hasNews`, or after `STATUS_HOLD_MS`. */
  async hold(kernel: string, hasNews: () => boolean): Promise<void> {
    const held = this.#held.get(kernel) ?? [];
    if (held.length >= MAX_HELD_PER_KERNEL || hasNews()) return;
    const { promise, resolve: release } = Promise.withResolvers<void>();
    held.push({ hasNews, release, until: performance.now() + STATUS_HOLD_MS });
    this.#held.set(kernel, held);
    this.#timer ??= new PeriodicTimer(CHECK_MS, () => this.#check()).unref();
    return promise;
  }

  #check(): void {
    const now = performance.now();
    for (const [kernel, held] of this.#held) {
      const due = held.filter(({ until, hasNews }) => until <= now || hasNews());
      for (const { release } of due) release();
      const left = held.filter((each) => !due.includes(each));
      if (left.length > 0) this.#held.set(kernel, left);
      else this.#held.delete(kernel);
    }
    if (this.#held.size > 0) return;
    this.#timer?.stop();
    this.#timer = undefined;
  }
}
