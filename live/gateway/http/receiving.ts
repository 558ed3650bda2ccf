/** Limits the bytes of each user's requests and WebSocket messages that are still arriving. */
export class Receiving {
  readonly #mostBytes: number;
  readonly #byUser = new Map<string, number>();

  constructor(mostBytes: number) {
    this.#mostBytes = mostBytes;
  }

  /** Creates a counter that charges one request's or connection's bytes to the user's limit. */
  shareOf(user: string): Share {
    let own = 0;
    const add = (bytes: number): boolean => {
      const change = Math.max(bytes, -own);
      const total = (this.#byUser.get(user) ?? 0) + change;
      own += change;
      if (total === 0) this.#byUser.delete(user);
      else this.#byUser.set(user, total);
      // A user's small requests get through while the large ones use up the limit.
      return total <= this.#mostBytes || own <= ALWAYS_BYTES;
    };
    return { add, release: (bytes = own) => void add(-bytes) };
  }
}

const ALWAYS_BYTES = 16_384;

/** Counts one request's or connection's incoming bytes against its user's limit. */
export interface Share {
  /**
   * Counts received bytes. Returns false if the user is over the limit, and the caller must then
   * stop receiving and call `release`.
   */
  add(bytes: number): boolean;
  /** Subtracts `bytes` from the user's total; by default, all bytes that this counter has added. */
  release(bytes?: number): void;
}
