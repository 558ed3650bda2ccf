/**
 * Fault injection for an agent's links: drops or delays all messages in both directions. Delivered
 * messages keep their order.
 */
export class LinkFaultInjector {
  #cutUntil = 0;
  #slowUntil = 0;
  #delayMs = 0;
  /** Callbacks that deliver the messages held back by a simulated slow link, oldest first. */
  #late: (() => void)[] = [];
  #closed = false;
  readonly #onError: (error: unknown) => void;

  /** `onError` receives errors from delayed deliveries. An immediate one throws to its caller. */
  constructor(onError: (error: unknown) => void) {
    this.#onError = onError;
  }

  cut(forMs: number): void {
    this.#cutUntil = performance.now() + forMs;
  }

  slow(delayMs: number, forMs: number): void {
    this.#delayMs = delayMs;
    this.#slowUntil = performance.now() + forMs;
  }

  /** Whether the agent is cut off at this moment. */
  get isCut(): boolean {
    return performance.now() < this.#cutUntil;
  }

  /** True if no fault is active, so that callers can skip `pass`. */
  get none(): boolean {
    return this.#cutUntil === 0 && this.#slowUntil === 0;
  }

  /** Calls `deliver` at once, or delays or drops the call if an injected fault is active. */
  pass(deliver: () => void): void {
    const now = performance.now();
    if (now < this.#cutUntil) return;
    const slow = now < this.#slowUntil;
    if (!slow && this.#late.length === 0) {
      if (now >= this.#cutUntil) this.#cutUntil = 0;
      this.#slowUntil = 0;
      deliver();
      return;
    }
    this.#late.push(deliver);
    setTimeout(() => this.#deliverNext(), slow ? this.#delayMs : 0);
  }

  close(): void {
    this.#closed = true;
    this.#late = [];
  }

  #deliverNext(): void {
    const deliver = this.#late.shift();
    if (this.#closed || this.isCut) return;
    try {
      deliver?.();
    } catch (error) {
      this.#onError(error);
    }
  }
}
