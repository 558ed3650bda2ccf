import { NbosError } from '../../errors.ts';
import { type Configuration, type MemberId, NO_MEMBER } from './configuration.ts';

export { type MemberId, NO_MEMBER } from './configuration.ts';

/** Application data, opaque to Raft. */
export type Payload = string | Uint8Array;

/** The newest format of entries and snapshots that this build reads, and the one it writes. */
export const LOG_FORMAT = 1;

export type EntryKind = 'data' | 'config' | 'empty';

/** An entry of the replicated log. Immutable, because logs share entry objects. */
export interface RaftEntry {
  /** format version, LOG_FORMAT when written by this build */
  readonly v: number;
  readonly term: number;
  /** position in the log, from 1 */
  readonly index: number;
  /** a new leader starts its term with `empty`; only `data` entries concern the state machine */
  readonly kind: EntryKind;
  /**
   * the application data of the entry; in a `config` entry, the data attached to the membership
   * change
   */
  readonly data: Payload;
  /** the full membership from this entry on; present only with kind `config` */
  readonly config?: Configuration;
}

/** The state machine after entry `index`. Replaces all entries up to and including that one. */
export interface RaftSnapshot {
  readonly v: number;
  readonly index: number;
  readonly term: number;
  readonly config: Configuration;
  readonly data: Payload;
}

/** The state that must survive a crash, besides the entries (section 5, figure 2). */
export interface HardState {
  readonly term: number;
  /** whom this member voted for in `term`, NOBODY for none */
  readonly vote: MemberId;
  /** a lower bound on the commit index; losing an update to it is harmless */
  readonly commit: number;
}

export const NO_HARD_STATE: HardState = { term: 0, vote: NO_MEMBER, commit: 0 };

/** Fixed size charged per entry, so that empty payloads also count against limits. */
export const ENTRY_OVERHEAD_BYTES = 32;

/**
 * A payload's size for checking limits. Strings count in UTF-16 units, which is cheap to compute
 * and equals their bytes for ASCII.
 */
export function payloadBytes(data: Payload): number {
  return data.length;
}

export function entryBytes(entry: RaftEntry): number {
  return ENTRY_OVERHEAD_BYTES + entry.data.length;
}

export function totalEntryBytes(entries: readonly RaftEntry[]): number {
  let sum = 0;
  for (const entry of entries) sum += entryBytes(entry);
  return sum;
}

/** The longest prefix of `entries` that fits in `maxBytes`, but always at least one entry. */
export function entriesWithinBytes(
  entries: readonly RaftEntry[],
  maxBytes: number,
): readonly RaftEntry[] {
  let sum = 0;
  for (let at = 0; at < entries.length; at++) {
    sum += entryBytes(entries[at]!);
    if (sum > maxBytes && at > 0) return entries.slice(0, at);
  }
  return entries;
}

/** Rejects data written by a newer build: misreading it would be worse than not starting. */
export function assertLogFormatSupported(v: number, what: string): void {
  if (v <= LOG_FORMAT) return;
  throw new NbosError(
    'format-version',
    `${what} has format version ${v}; this build reads up to ${LOG_FORMAT}`,
    'Start the newer version again, or upgrade this one.',
  );
}
