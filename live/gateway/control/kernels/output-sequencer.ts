/** An arriving output is the next in order, must wait for a gap before it, or is a duplicate. */
export type OutputArrivalOrder = 'next' | 'gap' | 'known';

/**
 * Tracks output sequence numbers for each replica. Outputs are numbered per kernel, but a new
 * executor cannot know how far a lost predecessor got, so each replica is tracked separately.
 */
export class OutputSequencer {
  readonly #next = new Map<number, number>();
  readonly #first = new Map<number, number>();
  /** sequence number of the last output delivered, from any replica; -1 before the first */
  last = -1;

  /**
   * Classifies a replica's output number `seq`, and records it if it is next in order. `after` is
   * the number of that replica's previous output. Numbers in between belong to other replicas.
   */
  arrive(member: number, seq: number, after: number): OutputArrivalOrder {
    if (seq < this.first(member)) return 'known';
    const next = this.#next.get(member);
    if (next !== undefined && after >= next) return 'gap';
    if (next !== undefined && seq < next) return 'known';
    this.#next.set(member, seq + 1);
    this.last = seq;
    return 'next';
  }

  /** The sequence number expected of the replica's next output; undefined before its first. */
  expected(member: number): number | undefined {
    return this.#next.get(member);
  }

  /** Sets the sequence number expected of the replica's next output. */
  expect(member: number, seq: number): void {
    this.#next.set(member, seq);
  }

  /**
   * Records that the replica now runs the kernel's cells, and numbers its outputs from `first` on.
   * Outputs with lower numbers are dropped: they were delivered already, or were printed while it
   * was a standby.
   */
  begin(member: number, first: number): void {
    this.#next.delete(member);
    this.#first.set(member, first);
  }

  /**
   * The lowest output sequence number accepted from the replica. Earlier outputs were already
   * delivered, or are not to be shown.
   */
  first(member: number): number {
    return this.#first.get(member) ?? 0;
  }

  forget(member: number): void {
    this.#first.delete(member);
    this.#next.delete(member);
  }
}
