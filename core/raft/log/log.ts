import { assert } from '../../errors.ts';
import { MembershipHistory } from './config-history.ts';
import {
  assertLogFormatSupported,
  entriesWithinBytes,
  type RaftEntry,
  type RaftSnapshot,
} from './entry.ts';
import type { RaftStorage } from './storage.ts';
import { UnstableLog } from './unstable.ts';

/** The index and term of an entry at which a leader's and a follower's logs may match. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

/**
 * A member's whole log: the entries in storage, followed by those that are not durable yet.
 * Invariants: handed ≤ committed ≤ last, and entries up to `committed` are never truncated.
 */
export class RaftLog {
  readonly #storage: RaftStorage;
  readonly #unstable: UnstableLog;
  readonly configs = new MembershipHistory();
  committed: number;
  /** index of the last committed entry that was given to the application to apply */
  handed: number;

  /**
   * Opens the log in `storage`. `committed` is the stored commit index, and `applied` is the index
   * of the last entry that the state machine has applied.
   */
  constructor(storage: RaftStorage, committed: number, applied: number) {
    this.#storage = storage;
    this.#unstable = new UnstableLog(storage.lastIndex() + 1);
    const snapshot = storage.snapshot();
    assertLogFormatSupported(snapshot.v, 'the snapshot');
    assert(applied >= snapshot.index, 'the state machine is at least as new as the snapshot');
    this.committed = Math.max(committed, snapshot.index, applied);
    assert(this.committed <= storage.lastIndex(), 'the log holds all that it committed');
    this.handed = applied;
    this.configs.reset(snapshot.index, snapshot.config);
    this.#readConfigs(snapshot.index + 1);
  }

  /** Scans the stored entries for configurations, in chunks because the log may be long. */
  #readConfigs(from: number): void {
    let next = from;
    while (next <= this.#storage.lastIndex()) {
      const entries = this.#storage.entries(next, this.#storage.lastIndex() + 1, 1_048_576);
      for (const entry of entries) assertLogFormatSupported(entry.v, `log entry ${entry.index}`);
      this.configs.add(entries);
      next += entries.length;
    }
  }

  get first(): number {
    return this.#unstable.snapshot !== undefined
      ? this.#unstable.snapshot.index + 1
      : this.#storage.firstIndex();
  }

  get last(): number {
    return this.#unstable.last;
  }

  get lastTerm(): number {
    return this.term(this.last)!;
  }

  /** Index of the last durable entry. */
  get stable(): number {
    return this.#unstable.offset - 1;
  }

  get unstableSnapshot(): RaftSnapshot | undefined {
    return this.#unstable.snapshot;
  }

  get unstableEntries(): readonly RaftEntry[] {
    return this.#unstable.entries;
  }

  /**
   * The term of the entry at `index`; undefined if that entry is compacted away or not yet
   * appended.
   */
  term(index: number): number | undefined {
    if (index > this.last || index < this.first - 1) return undefined;
    const unstable = this.#unstable.term(index);
    if (unstable !== undefined) return unstable;
    return index < this.#unstable.offset ? this.#storage.term(index) : undefined;
  }

  has(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** Whether a candidate's log is at least as up to date as this one (section 5.4.1). */
  isCurrent(lastIndex: number, lastTerm: number): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.last);
  }

  /** Entries with from ≤ index ≤ to, which must exist. Limited to `maxBytes`, but at least one. */
  slice(from: number, to: number, maxBytes: number): readonly RaftEntry[] {
    if (from > to) return [];
    assert(from >= this.first && to <= this.last, 'the entries asked for are there');
    const { offset, entries } = this.#unstable;
    if (from >= offset)
      return entriesWithinBytes(entries.slice(from - offset, to + 1 - offset), maxBytes);
    const stored = this.#storage.entries(from, Math.min(to + 1, offset), maxBytes);
    if (to < offset || from + stored.length < offset) return stored;
    return entriesWithinBytes([...stored, ...entries.slice(0, to + 1 - offset)], maxBytes);
  }

  /** Appends the leader's own new entries. */
  append(entries: readonly RaftEntry[]): void {
    assert(entries[0]!.index === this.last + 1, 'a leader only appends (section 5.3)');
    this.#unstable.append(entries);
    this.configs.add(entries);
  }

  /**
   * Appends a leader's entries after `prevIndex`, if the logs match there. Truncates only at the
   * first conflict, because a delayed message may hold fewer entries than this log (section 5.3).
   * Returns the last index known to match, or undefined if the logs differ at `prevIndex`.
   */
  tryAppend(
    prevIndex: number,
    prevTerm: number,
    entries: readonly RaftEntry[],
  ): number | undefined {
    if (!this.has(prevIndex, prevTerm)) return undefined;
    const at = entries.findIndex((entry) => !this.has(entry.index, entry.term));
    if (at >= 0) {
      const fresh = entries.slice(at);
      assert(fresh[0]!.index > this.committed, 'a committed entry is never cut (section 5.4)');
      this.configs.cutFrom(fresh[0]!.index);
      this.#unstable.append(fresh);
      this.configs.add(fresh);
    }
    return prevIndex + entries.length;
  }

  /**
   * The last position at or before `index` whose term is at most `term`. Given the other log's term
   * at `index`, this skips whole terms that cannot match.
   */
  conflictHint(index: number, term: number): LogPosition {
    for (let at = Math.min(index, this.last); at >= this.first - 1; at--) {
      const found = this.term(at)!;
      if (found <= term) return { index: at, term: found };
    }
    return { index: this.first - 1, term: 0 };
  }

  /** Raises the commit index. Returns false if it was already that high. */
  commitTo(index: number): boolean {
    if (index <= this.committed) return false;
    assert(index <= this.last, 'only what is in the log can be committed');
    this.committed = index;
    return true;
  }

  /** The next committed entries to apply. Empty while a snapshot waits to be installed. */
  nextCommitted(maxBytes: number): readonly RaftEntry[] {
    if (this.#unstable.snapshot !== undefined) return [];
    return this.slice(this.handed + 1, this.committed, maxBytes);
  }

  get hasNextCommitted(): boolean {
    return this.#unstable.snapshot === undefined && this.handed < this.committed;
  }

  restore(snapshot: RaftSnapshot): void {
    assert(snapshot.index > this.committed, 'a snapshot never takes back what is committed');
    this.#unstable.restore(snapshot);
    this.committed = snapshot.index;
    this.configs.reset(snapshot.index, snapshot.config);
  }

  stableTo(index: number, term: number): void {
    this.#unstable.stableTo(index, term);
  }

  snapshotStable(snapshot: RaftSnapshot): void {
    this.handed = Math.max(this.handed, snapshot.index);
    this.#unstable.snapshotStable(snapshot);
  }

  /** The latest snapshot, for members that need compacted entries. */
  get snapshot(): RaftSnapshot {
    return this.#unstable.snapshot ?? this.#storage.snapshot();
  }
}
