import type { AgentLimits } from './limits.ts';

export interface TickerDependencies {
  readonly limits: Pick<AgentLimits, 'tickMs' | 'hostBeatMs'>;
  /** `lateMs`: how much later than planned the tick comes. */
  tick(lateMs: number): void;
  /** Whether any work on the host needs the next tick within `tickMs`. */
  isBusy(): boolean;
}

/** How long a host must have had no work to count as quiet. */
const QUIET_AFTER_MS = 2_000;

/**
 * Ticks every `tickMs` while the host has work, and otherwise once per heartbeat, for which the
 * process wakes anyway. Distant deadlines therefore need no timer of their own, and work that
 * begins without a call of `wake` waits for at most one heartbeat.
 */
export class Ticker {
  readonly #deps: TickerDependencies;
  #timer: NodeJS.Timeout | undefined;
  #waitsSince = performance.now();
  #idleSince = performance.now();
  #isStopped = false;

  constructor(deps: TickerDependencies) {
    this.#deps = deps;
  }

  /** Whether the host has had neither work nor a call of `wake` for a while. */
  get isQuiet(): boolean {
    return this.#timer === undefined && performance.now() - this.#idleSince >= QUIET_AFTER_MS;
  }

  /** Call on each event that may have given the host work. */
  wake(): void {
    if (this.#timer !== undefined || this.#isStopped) return;
    const { tickMs } = this.#deps.limits;
    this.#waitsSince = performance.now();
    this.#timer = setInterval(() => this.#tick(tickMs), tickMs);
  }

  /**
   * Call on each heartbeat, to tick an idle host. A busy host already ticks on its timer, and extra
   * ticks would shorten Raft's timeouts, which are counted in ticks.
   */
  heartbeat(): void {
    if (this.#timer === undefined) this.#tick(this.#deps.limits.hostBeatMs);
  }

  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#timer);
  }

  #tick(plannedMs: number): void {
    const now = performance.now();
    const lateMs = now - this.#waitsSince - plannedMs;
    this.#waitsSince = now;
    // Keep the timer for one more tick after a busy one: a tick resolves promises whose work starts
    // only afterwards, so `isBusy` cannot see that work yet.
    const wasBusy = this.#timer !== undefined && this.#deps.isBusy();
    this.#deps.tick(lateMs);
    if (wasBusy || this.#deps.isBusy()) this.wake();
    else if (this.#timer !== undefined) {
      clearInterval(this.#timer);
      this.#timer = undefined;
      this.#idleSince = now;
    }
  }
}
