/** What becomes of an output that arrives: taken in order, held for a gap before it, or known. */
export type Arrival = 'next' | 'gap' | 'known';

/**
 * Numbers of outputs by the replica that sends them. Outputs are numbered by kernel, but an
 * executor whose predecessor was lost cannot know how far that one got, so each replica's are
 * followed alone.
 */
export class OutputStreams {
  readonly #next = new Map<number, number>();
  readonly #first = new Map<number, number>();
  /** last number of any replica that clients have */
  last = -1;

  /** `after`: of this replica nothing lies between it and this output; other replicas' may. */
  arrive(member: number, seq: number, after: number): Arrival {
    if (seq < this.first(member)) return 'known';
    const next = this.#next.get(member);
    if (next !== undefined && after >= next) return 'gap';
    if (next !== undefined && seq < next) return 'known';
    this.#next.set(member, seq + 1);
    this.last = seq;
    return 'next';
  }

  /** Next number expected of the replica; undefined before its first. */
  expected(member: number): number | undefined {
    return this.#next.get(member);
  }

  /** From here on its outputs are new. */
  expect(member: number, seq: number): void {
    this.#next.set(member, seq);
  }

  /**
   * The replica becomes the executor, and numbers its outputs from `first` on. Clients have lower
   * numbers already, or are not to see them: they are what a standby printed.
   */
  begin(member: number, first: number): void {
    this.#next.delete(member);
    this.#first.set(member, first);
  }

  /** Outputs of the replica before this number are known, or are not to be shown. */
  first(member: number): number {
    return this.#first.get(member) ?? 0;
  }

  forget(member: number): void {
    this.#first.delete(member);
    this.#next.delete(member);
  }
}
