import type { HardState, RaftEntry, RaftSnapshot } from './entry.ts';

/**
 * Read access to a member's durable log. The library never writes: the caller persists each Ready
 * and makes it visible here before `advance`. Reads are synchronous, so a database-backed
 * implementation keeps the entries since its last compaction in memory (MemoryStorage) and writes
 * through.
 */
export interface RaftStorage {
  hardState(): HardState;
  /** The newest snapshot. For a new group it has index 0 and the initial members. */
  snapshot(): RaftSnapshot;
  /**
   * Index of the first log entry that is not compacted away; at most the snapshot's index plus 1.
   */
  firstIndex(): number;
  /** Index of the last entry; firstIndex - 1 when there is none. */
  lastIndex(): number;
  /** Term of entry `index`, from firstIndex - 1 to lastIndex; undefined outside. */
  term(index: number): number | undefined;
  /** Entries with from ≤ index < to, which must exist. Limited to `maxBytes`, but at least one. */
  entries(from: number, to: number, maxBytes: number): readonly RaftEntry[];
}
