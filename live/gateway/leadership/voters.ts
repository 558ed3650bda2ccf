/** How much earlier than its voters a gateway counts their word as over. */
const SURE_SHARE = 0.75;

/**
 * Which voters follow this gateway, and until when that is sure. A voter follows one gateway at a
 * time and more than half are needed to lead, so two gateways never lead at once.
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

  /** What a host answered to a question that was asked at `askedAt`. */
  answered(host: string, follows: boolean, askedAt: number): void {
    if (!this.#ids.includes(host)) return;
    if (follows) this.#askedAt.set(host, askedAt);
    else this.#askedAt.delete(host);
  }

  /** Voters count again once they have renewed their promises. */
  forget(): void {
    this.#askedAt.clear();
  }

  /** Those that follow this gateway for sure. */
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
