import { assert, NbosError } from '../../errors.ts';
import type { Ready } from '../ready.ts';
import type { Configuration } from './configuration.ts';
import {
  entryBytes,
  type HardState,
  LOG_FORMAT,
  NO_HARD_STATE,
  type RaftEntry,
  type RaftSnapshot,
} from './entry.ts';
import type { RaftStorage } from './storage.ts';

/** An in-memory log: the whole storage in tests, and the read cache of a durable storage. */
export class MemoryStorage implements RaftStorage {
  #hardState: HardState = NO_HARD_STATE;
  #snapshot: RaftSnapshot;
  /** term of the log entry just before the first entry that this storage still holds */
  #termBefore: number;
  #first: number;
  #entries: RaftEntry[] = [];

  /** Starts from `snapshot`, with no entries after it. */
  constructor(snapshot: RaftSnapshot) {
    this.#snapshot = snapshot;
    this.#first = snapshot.index + 1;
    this.#termBefore = snapshot.term;
  }

  /** Storage for a founding member of a group. All founders must use the same `config`. */
  static forGroup(config: Configuration, data = ''): MemoryStorage {
    return new MemoryStorage({ v: LOG_FORMAT, index: 0, term: 0, config, data });
  }

  hardState(): HardState {
    return this.#hardState;
  }

  snapshot(): RaftSnapshot {
    return this.#snapshot;
  }

  firstIndex(): number {
    return this.#first;
  }

  lastIndex(): number {
    return this.#first + this.#entries.length - 1;
  }

  term(index: number): number | undefined {
    if (index === this.#first - 1) return this.#termBefore;
    return this.#entries[index - this.#first]?.term;
  }

  entries(from: number, to: number, maxBytes: number): readonly RaftEntry[] {
    assert(from >= this.#first && to <= this.lastIndex() + 1, 'the entries asked for are there');
    const found: RaftEntry[] = [];
    let bytes = 0;
    for (let index = from; index < to; index++) {
      const entry = this.#entries[index - this.#first]!;
      bytes += entryBytes(entry);
      if (bytes > maxBytes && found.length > 0) break;
      found.push(entry);
    }
    return found;
  }

  /**
   * Stores the snapshot, entries and hard state from one result of `RaftNode.ready`, in that order.
   */
  write({ hardState, snapshot, entries }: Ready): void {
    if (snapshot !== undefined) this.restore(snapshot);
    this.append(entries);
    if (hardState !== undefined) this.#hardState = hardState;
  }

  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  /** Appends entries, replacing any existing ones from the first new index on. */
  append(entries: readonly RaftEntry[]): void {
    const from = entries[0]?.index;
    if (from === undefined) return;
    assert(from >= this.#first && from <= this.lastIndex() + 1, 'a log has no holes');
    this.#entries.length = from - this.#first;
    for (const entry of entries) this.#entries.push(entry);
  }

  /** Replaces everything by a snapshot that the leader sent. */
  restore(snapshot: RaftSnapshot): void {
    this.#snapshot = snapshot;
    this.#first = snapshot.index + 1;
    this.#termBefore = snapshot.term;
    this.#entries = [];
  }

  /** Stores a snapshot of the member's own state, unless the current one is at least as new. */
  keep(snapshot: RaftSnapshot): void {
    if (snapshot.index <= this.#snapshot.index) return;
    assert(snapshot.index <= this.lastIndex(), 'a snapshot is of entries that are in the log');
    this.#snapshot = snapshot;
  }

  /** Drops the entries up to and including `index`. The snapshot must cover them. */
  compact(index: number): void {
    if (index < this.#first) return;
    if (index > this.#snapshot.index)
      throw new NbosError(
        'event-invalid',
        `entry ${index} cannot be dropped: the snapshot ends at ${this.#snapshot.index}`,
        'Keep a snapshot of at least that index first.',
      );
    this.#termBefore = this.term(index)!;
    this.#entries = this.#entries.slice(index + 1 - this.#first);
    this.#first = index + 1;
  }
}
