/** Limits the bytes of each user's requests and WebSocket messages that are still arriving. */
export class InboundByteLimiter {
  readonly #maxBytes: number;
  readonly #byUser = new Map<string, number>();

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Creates a counter that charges one request's or connection's bytes to the user's limit. */
  shareOf(user: string): InboundByteCounter {
    let own = 0;
    const count = (bytes: number): number => {
      const change = Math.max(bytes, -own);
      const total = (this.#byUser.get(user) ?? 0) + change;
      own += change;
      if (total === 0) this.#byUser.delete(user);
      else this.#byUser.set(user, total);
      return total;
    };
    const add = (bytes: number): boolean => {
      // A user's small requests get through while the large ones use up the limit.
      if (count(bytes) <= this.#maxBytes || own <= ALWAYS_BYTES) return true;
      // Release the refused bytes now, not when this connection closes. Otherwise the user stays
      // over the limit meanwhile, and the gateway drops the user's other connections too.
      count(-own);
      return false;
    };
    return { add, release: (bytes = own) => void count(-bytes) };
  }
}

const ALWAYS_BYTES = 16_384;

/** Counts one request's or connection's incoming bytes against its user's limit. */
export interface InboundByteCounter {
  /**
   * Counts received bytes. If the user is over the limit, releases all of this counter's bytes and
   * returns false, and the caller must then stop receiving.
   */
  add(bytes: number): boolean;
  /** Subtracts `bytes` from the user's total; by default, all bytes that this counter has added. */
  release(bytes?: number): void;
}
