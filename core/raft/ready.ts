import type { HardState, MemberId, RaftEntry, RaftSnapshot } from './log/entry.ts';
import type { RaftMessage } from './messages.ts';

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/** A read that may be answered from the state machine once entry `index` is applied to it. */
export interface GrantedReadIndex {
  readonly id: number;
  readonly index: number;
}

/**
 * Everything a member wants done since the last Ready. Whoever runs it must, in this order:
 *
 * 1. send `early` (at any time before or during 2);
 * 2. make durable, in one atomic write: `snapshot` (it replaces the whole log), `entries` (they
 *    replace those at and after the first of them), `hardState`. The write must be synced when
 *    `mustSync`; after it, the storage given to the member must show it;
 * 3. send `messages`: votes and acknowledgements are promises about what 2 wrote;
 * 4. install `snapshot` in the state machine, then apply `committed` in order. This may go on after
 *    5, as long as the order is kept; after a crash, entries are handed out again from the applied
 *    index that the member is started with;
 * 5. call `advance`. No other Ready is given before.
 *
 * Messages may be lost, doubled, delayed and reordered. `step`, `tick` and proposals are allowed
 * between `ready` and `advance`; a failed write must end the member, never be skipped.
 */
export interface Ready {
  /** role, leader and term, if any of them changed; informational, not to be persisted */
  readonly status: RaftRoleStatus | undefined;
  /** the term, vote and commit index to persist; undefined if none changed since the last Ready */
  readonly hardState: HardState | undefined;
  readonly snapshot: RaftSnapshot | undefined;
  readonly entries: readonly RaftEntry[];
  /**
   * true if the write must be synced to disk, because the term, vote, entries or snapshot changed
   */
  readonly mustSync: boolean;
  /** a leader's messages that need not wait for its disk write (thesis, section 10.2.1) */
  readonly early: readonly RaftMessage[];
  readonly messages: readonly RaftMessage[];
  readonly committed: readonly RaftEntry[];
  /** reads that may be answered once their index is applied, in the order they were asked */
  readonly reads: readonly GrantedReadIndex[];
  /**
   * ids of the read requests that were not confirmed before this member lost the leadership; the
   * caller should retry them on the new leader
   */
  readonly lostReads: readonly number[];
}

export interface RaftRoleStatus {
  readonly role: Role;
  readonly term: number;
  /** id of the current leader; NOBODY if this member knows of none */
  readonly leader: MemberId;
}
