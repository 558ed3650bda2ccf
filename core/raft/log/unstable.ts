import { assert } from '../../errors.ts';
import type { RaftEntry, RaftSnapshot } from './entry.ts';

/** The tail of the log that is not durable yet, and a snapshot that waits to be written. */
export class UnstableLog {
  /** index of the first entry that is not durable yet; all earlier entries are in the storage */
  offset: number;
  entries: RaftEntry[] = [];
  snapshot: RaftSnapshot | undefined;

  constructor(offset: number) {
    this.offset = offset;
  }

  /** Index of the last entry; `offset - 1` if there are no unstable entries. */
  get last(): number {
    return this.offset + this.entries.length - 1;
  }

  /**
   * The term at `index`, if that is an unwritten entry or the pending snapshot's last; else
   * undefined.
   */
  term(index: number): number | undefined {
    if (this.snapshot?.index === index) return this.snapshot.term;
    return this.entries[index - this.offset]?.term;
  }

  /** Appends entries, replacing any from the first new index on, even those in storage. */
  append(entries: readonly RaftEntry[]): void {
    const from = entries[0]!.index;
    assert(from <= this.last + 1, 'a log has no holes');
    if (from <= this.offset) {
      this.offset = from;
      this.entries = [...entries];
      return;
    }
    this.entries.length = from - this.offset;
    for (const entry of entries) this.entries.push(entry);
  }

  /**
   * Marks the entries up to `index` as durable. Does nothing if the entry there no longer has
   * `term`, which means that the log was overwritten during the write.
   */
  stableTo(index: number, term: number): void {
    if (index < this.offset || this.entries[index - this.offset]?.term !== term) return;
    this.entries = this.entries.slice(index + 1 - this.offset);
    this.offset = index + 1;
  }

  snapshotStable(snapshot: RaftSnapshot): void {
    if (this.snapshot === snapshot) this.snapshot = undefined;
  }

  restore(snapshot: RaftSnapshot): void {
    this.snapshot = snapshot;
    this.offset = snapshot.index + 1;
    this.entries = [];
  }
}
