/** As a safety margin, the gateway trusts a voter's leader lease for only this fraction of it. */
const SURE_SHARE = 0.75;

/**
 * Tracks which voters have a valid promise to follow this gateway. A voter follows one gateway at a
 * time and leading takes a majority, so two gateways never lead at once.
 */
export class VoterPromiseTracker {
  readonly #ids: readonly string[];
  readonly #sureMs: number;
  readonly #now: () => number;
  /** by voter: when the gateway sent the latest lease request that the voter granted */
  readonly #askedAt = new Map<string, number>();

  /** `followMs`: how long a voter's promise to accept this gateway as leader lasts. */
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

  /** Discards all voters' leader leases. A voter counts again once it has renewed its lease. */
  forget(): void {
    this.#askedAt.clear();
  }

  /** The voters whose promise to accept this gateway as leader has certainly not expired. */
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
