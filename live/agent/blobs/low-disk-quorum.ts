/** Decides, for one replication, whether hosts that are short of disk must take a copy too. */
export class LowDiskQuorumPolicy {
  readonly #dispensable: number;
  readonly #doubted = new Set<string>();
  readonly #isNeeded = Promise.withResolvers<boolean>();

  /** `dispensable`: the number of hosts that the quorum can do without. */
  constructor(dispensable: number) {
    this.#dispensable = dispensable;
  }

  /** Call when the quorum has all blobs. */
  met(): void {
    this.#isNeeded.resolve(false);
  }

  /** Call when a copy to the host has failed, even if it is tried again. */
  doubt(host: string): void {
    if (this.#doubted.add(host).size > this.#dispensable) this.#isNeeded.resolve(true);
  }

  /** Resolves true if the quorum may fail without this host, and false once it is met. */
  includes(host: string): Promise<boolean> {
    this.doubt(host);
    return this.#isNeeded.promise;
  }
}
