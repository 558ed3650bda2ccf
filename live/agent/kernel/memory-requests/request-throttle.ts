import { setTimeout as sleep } from 'node:timers/promises';

/** This many requests in a minute are served without a pause. */
export const MAX_UNTHROTTLED_PER_MINUTE = 60;
const MINUTE_MS = 60_000;

/** Rate-limits one kind of request from a kernel. Requests are delayed, never refused. */
export class RequestThrottle {
  readonly #gapMs: number;
  #times: number[] = [];

  constructor(gapMs: number) {
    this.#gapMs = gapMs;
  }

  count(): void {
    this.#times = [...this.#times.slice(1 - MAX_UNTHROTTLED_PER_MINUTE), performance.now()];
  }

  /** Resolves when the next request may be served. */
  async turn(): Promise<void> {
    const now = performance.now();
    if (this.#times.length < MAX_UNTHROTTLED_PER_MINUTE || now - this.#times[0]! >= MINUTE_MS)
      return;
    const waitMs = this.#times.at(-1)! + this.#gapMs - now;
    if (waitMs > 0) await sleep(waitMs);
  }
}
