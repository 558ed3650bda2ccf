/**
 * Periodic timers fire on multiples of this time, so that they wake the process together. It is the
 * default heartbeat interval, of which most other intervals are multiples.
 */
const GRID_MS = 250;

/**
 * Like `setInterval`, but aligned to multiples of `GRID_MS` if the interval is such a multiple. All
 * these timers then fire together, so an idle process wakes less often; waking costs more CPU than
 * most periodic work. The first call comes up to `GRID_MS` early. Calls missed during a stall are
 * skipped.
 */
export class PeriodicTimer {
  readonly #everyMs: number;
  readonly #work: (lateMs: number) => void;
  #dueAt = 0;
  #timer: NodeJS.Timeout;
  #keepsAlive = true;

  constructor(everyMs: number, work: (lateMs: number) => void) {
    this.#everyMs = everyMs;
    this.#work = work;
    this.#timer = this.#schedule();
  }

  /** Lets the process exit while this timer runs. */
  unref(): this {
    this.#keepsAlive = false;
    this.#timer.unref();
    return this;
  }

  stop(): void {
    clearTimeout(this.#timer);
  }

  #schedule(): NodeJS.Timeout {
    const everyMs = this.#everyMs;
    const now = performance.now();
    // Node's timers can fire a millisecond early. Count from the due time then, so that the same
    // tick is not scheduled twice.
    const from = Math.max(now, this.#dueAt);
    this.#dueAt = from - (everyMs % GRID_MS === 0 ? from % GRID_MS : 0) + everyMs;
    const timer = setTimeout(this.#fire, Math.min(everyMs, Math.ceil(this.#dueAt - now)));
    return this.#keepsAlive ? timer : timer.unref();
  }

  readonly #fire = (): void => {
    const lateMs = Math.max(0, performance.now() - this.#dueAt);
    this.#timer = this.#schedule();
    this.#work(lateMs);
  };
}
