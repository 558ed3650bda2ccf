import { NbosError } from '../errors.ts';
import type { MemberId } from './log/entry.ts';
import type { RaftStorage } from './log/storage.ts';

/**
 * Timeouts and limits of a Raft member. Times are in ticks, whose length the caller chooses. Sizes
 * are in bytes, as counted by `payloadBytes`.
 */
export interface RaftLimits {
  /** a follower waits this long for a leader, and up to twice as long, before it campaigns */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** hold a pre-vote first, so that a partitioned member cannot disrupt the group (thesis, 9.6) */
  readonly preVote: boolean;
  /**
   * A leader that has not heard from a majority for electionTicks steps down, and a member that has
   * heard from its leader within electionTicks ignores vote requests (thesis, 6.2 and 4.2.3).
   */
  readonly checkQuorum: boolean;
  /**
   * Followers learn of a commit with the next append or heartbeat, not by an extra append. This
   * halves the messages and adds at most heartbeatTicks of delay. `announceCommit` overrides it.
   */
  readonly lazyCommit: boolean;
  /**
   * number of idle ticks after which a group stops its heartbeats and election timers; 0 for never
   */
  readonly restAfterTicks: number;
  /** maximum size of one entry's payload; a larger proposal is refused */
  readonly maxEntryBytes: number;
  /**
   * maximum total size of the entries in one append message; a single larger entry is still sent
   */
  readonly maxMessageBytes: number;
  /** maximum number of unacknowledged append messages to one member */
  readonly maxInflight: number;
  /** total size of unacknowledged appends to one member at which sending pauses */
  readonly maxInflightBytes: number;
  /**
   * maximum total size of the proposals not yet handed to the state machine; further ones are
   * refused
   */
  readonly maxUncommittedBytes: number;
  /**
   * maximum total size of the committed entries that one call of `ready` returns; a single larger
   * entry is still returned
   */
  readonly maxApplyBytes: number;
  /**
   * maximum number of messages queued between calls of `ready`; more are dropped, which Raft
   * tolerates
   */
  readonly maxOutbox: number;
  /** maximum number of reads that wait for confirmation by a majority; more are refused */
  readonly maxReads: number;
  readonly maxMembers: number;
  /** timeout for the acknowledgement of a snapshot, which is then sent again if needed */
  readonly snapshotTicks: number;
  /** a learner is promoted only if it is at most this many entries behind */
  readonly promoteLag: number;
}

export const DEFAULT_LIMITS: RaftLimits = {
  electionTicks: 10,
  heartbeatTicks: 1,
  preVote: true,
  checkQuorum: true,
  lazyCommit: false,
  restAfterTicks: 0,
  maxEntryBytes: 1_048_576,
  maxMessageBytes: 1_048_576,
  maxInflight: 64,
  maxInflightBytes: 16_777_216,
  maxUncommittedBytes: 67_108_864,
  maxApplyBytes: 16_777_216,
  maxOutbox: 4_096,
  maxReads: 1_024,
  maxMembers: 16,
  snapshotTicks: 100,
  promoteLag: 64,
};

/** Constructor options of a RaftNode. Omitted limits come from DEFAULT_LIMITS. */
export interface RaftOptions extends Partial<RaftLimits> {
  readonly id: MemberId;
  readonly storage: RaftStorage;
  /** random source, 0 ≤ x < 1, for election timeouts */
  readonly random: () => number;
  /**
   * Last index that the state machine has durably applied; later entries are handed out. Defaults
   * to the index of the stored snapshot, for a state machine that is rebuilt from it.
   */
  readonly applied?: number;
}

/** Applies defaults and validates. Throws `config-bad-value` for the first invalid option. */
export function resolveRaftLimits(options: RaftOptions): RaftLimits {
  const limits = { ...DEFAULT_LIMITS };
  for (const name of Object.keys(DEFAULT_LIMITS) as (keyof RaftLimits)[]) {
    const given = options[name];
    if (given !== undefined) Object.assign(limits, { [name]: given });
    const value = limits[name];
    if (typeof value === 'boolean') continue;
    const min = name === 'restAfterTicks' || name === 'promoteLag' ? 0 : 1;
    if (!Number.isSafeInteger(value) || value < min) refuse(name, `${min} or more`, value);
  }
  if (!Number.isSafeInteger(options.id) || options.id < 1) refuse('id', '1 or more', options.id);
  if (limits.heartbeatTicks >= limits.electionTicks)
    refuse('heartbeatTicks', 'less than electionTicks', limits.heartbeatTicks);
  return limits;
}

function refuse(name: string, expected: string, value: unknown): never {
  throw new NbosError(
    'config-bad-value',
    `raft option ${name} is ${value}, expected an integer of ${expected}`,
  );
}
