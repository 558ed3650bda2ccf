import type { AgentLimits } from './limits.ts';

export interface TickerDependencies {
  readonly limits: Pick<AgentLimits, 'tickMs' | 'hostBeatMs'>;
  tick(): void;
  /** Reports how much later than planned a timer has fired, also if no tick follows. */
  onTimer(lateMs: number): void;
  /** Whether periodic work is due, so that even a long-idle host must tick at this heartbeat. */
  isDue(): boolean;
  /** Whether any work on the host needs the next tick within `tickMs`. */
  isBusy(): boolean;
}

/**
 * After this long without an event, an idle host counts as dormant and ticks only once a second.
 */
const DORMANT_AFTER_MS = 5_000;
const DORMANT_TICK_MS = 1_000;

/**
 * Ticks every `tickMs` while the host has work, and otherwise once per heartbeat, for which the
 * process wakes anyway. A dormant host ticks once a second. Distant deadlines therefore need no
 * timer of their own, and work that begins without a call of `wake` is found by the next tick.
 */
export class Ticker {
  readonly #deps: TickerDependencies;
  #timer: NodeJS.Timeout | undefined;
  #waitsSince = performance.now();
  #heartbeatsSinceWake = 0;
  #isStopped = false;

  constructor(deps: TickerDependencies) {
    this.#deps = deps;
  }

  /** Call on each event that may have given the host work. */
  wake(): void {
    this.#heartbeatsSinceWake = 0;
    this.#startTimer();
  }

  #startTimer(): void {
    if (this.#timer !== undefined || this.#isStopped) return;
    const { tickMs } = this.#deps.limits;
    this.#waitsSince = performance.now();
    this.#timer = setInterval(() => {
      this.#reportDelay(tickMs);
      this.#tick();
    }, tickMs);
  }

  /**
   * Call on each heartbeat, to tick an idle host. A busy host already ticks on its timer, and extra
   * ticks would shorten Raft's timeouts, which are counted in ticks. Returns false if a dormant
   * host skips this heartbeat's tick.
   */
  heartbeat(): boolean {
    const count = ++this.#heartbeatsSinceWake;
    if (this.#timer !== undefined) return true;
    const { hostBeatMs } = this.#deps.limits;
    this.#reportDelay(hostBeatMs);
    const isDormant = count * hostBeatMs > DORMANT_AFTER_MS;
    const isTurn = (count * hostBeatMs) % DORMANT_TICK_MS < hostBeatMs;
    if (isDormant && !isTurn && !this.#deps.isDue()) return false;
    this.#tick();
    return true;
  }

  stop(): void {
    this.#isStopped = true;
    clearInterval(this.#timer);
  }

  #reportDelay(plannedMs: number): void {
    const now = performance.now();
    this.#deps.onTimer(now - this.#waitsSince - plannedMs);
    this.#waitsSince = now;
  }

  #tick(): void {
    // Keep the timer for one more tick after a busy one: a tick resolves promises whose work starts
    // only afterwards, so `isBusy` cannot see that work yet.
    const wasBusy = this.#timer !== undefined && this.#deps.isBusy();
    this.#deps.tick();
    if (wasBusy || this.#deps.isBusy()) this.#startTimer();
    else {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}
