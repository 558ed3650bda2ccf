/** The gateway relies on a promise for only this share of its duration, as a safety margin. */
const SURE_SHARE = 0.75;

/**
 * Tracks which voters have a valid promise to follow this gateway. A voter follows one gateway at a
 * time and leading takes a majority, so two gateways never lead at once.
 */
export class Voters {
  readonly #ids: readonly string[];
  readonly #sureMs: number;
  readonly #now: () => number;
  /** when the gateway sent the request that each voter's latest promise answers */
  readonly #askedAt = new Map<string, number>();

  /** `followMs`: for how long voters promise to follow */
  constructor(ids: readonly string[], followMs: number, now = () => performance.now()) {
    this.#ids = ids;
    this.#sureMs = followMs * SURE_SHARE;
    this.#now = now;
  }

  /** Records a host's answer to a follow request sent at `askedAt`. */
  answered(host: string, follows: boolean, askedAt: number): void {
    if (!this.#ids.includes(host)) return;
    if (follows) this.#askedAt.set(host, askedAt);
    else this.#askedAt.delete(host);
  }

  /** Discards all promises. Voters count again once they have renewed them. */
  forget(): void {
    this.#askedAt.clear();
  }

  /** The voters whose promise is certainly still valid. */
  followers(): string[] {
    const since = this.#now() - this.#sureMs;
    return this.#ids.filter((id) => (this.#askedAt.get(id) ?? Number.NEGATIVE_INFINITY) > since);
  }

  get isMajority(): boolean {
    return this.isMost(this.followers().length);
  }

  isMost(count: number): boolean {
    return count > this.#ids.length / 2;
  }

  includes(host: string): boolean {
    return this.#ids.includes(host);
  }
}
