/** Bytes of requests and WebSocket messages that are still arriving, counted for each user. */
export class Receiving {
  readonly #mostBytes: number;
  readonly #byUser = new Map<string, number>();

  constructor(mostBytes: number) {
    this.#mostBytes = mostBytes;
  }

  /** The share of one request or connection. */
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

export interface Share {
  /** False when the user has too much under way: the caller gives up, and releases its share. */
  add(bytes: number): boolean;
  /** So many bytes are no longer held; by default all. */
  release(bytes?: number): void;
}
