import type { RaftLimits, RaftRoleStatus } from '../../../core/raft/index.ts';
import { limitDefaultsOf } from '../../protocol/limit-definitions.ts';
import type { LogEntry } from '../../protocol/log/entries.ts';
import type { PeerTransport, RaftLogStore } from '../interfaces.ts';

/** The subset of pino's logger that is needed here. */
export interface Logger {
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

const LOG = {
  /** Timeout of committing a log entry. */
  commitMs: 10_000,
  /** Timeout of committing an entry forwarded by another host. */
  forwardedMs: 5_000,
  /** Timeout for a new replica to catch up with the log. */
  catchUpMs: 60_000,
  /** Time without a commit after which a log has lost its quorum. */
  lostQuorumMs: 5_000,
  /** Raft election timeout, in ticks of tickMs. */
  electionTicks: 10,
  /** Entries after which a log is compacted. */
  snapshotEntries: 256,
  /** Size of entries after which a log is compacted. */
  snapshotBytes: 16_777_216,
  /** Largest log entry. */
  mostEntryBytes: 16_777_216,
  /** Entries that compaction keeps for lagging replicas. */
  keptEntries: 64,
} as const;

const DEFAULTS = limitDefaultsOf(LOG);
/** Timeouts and size limits of a kernel's Raft log. */
export type RaftGroupLimits = typeof DEFAULTS & { readonly raft: Partial<RaftLimits> };

/** The default limits of a kernel's log, overridden by `given`. */
export function resolveRaftGroupLimits(given: Partial<typeof DEFAULTS> = {}): RaftGroupLimits {
  const limits = { ...DEFAULTS, ...given };
  const raft = {
    electionTicks: limits.electionTicks,
    heartbeatTicks: 2,
    lazyCommit: true,
    restAfterTicks: 2 * limits.electionTicks,
    maxEntryBytes: limits.mostEntryBytes,
    maxMessageBytes: 4_194_304,
    maxApplyBytes: 1_048_576,
  };
  return { ...limits, raft };
}

export const RAFT_GROUP_LIMITS = resolveRaftGroupLimits();

/** The state machine that a Group drives. The group's loop makes all calls, in log order. */
export interface GroupStateMachine {
  apply(index: number, entry: LogEntry): void;
  /** Returns the state that results from all applied log entries, as serializable data. */
  snapshot(): unknown;
  /** Restores the result of `snapshot` from any member. Undefined means the initial state. */
  restore(state: unknown): void;
  onRole(status: RaftRoleStatus): void;
  /** Proposals have been pending for `lostQuorumMs` without any commit. */
  onLostQuorum(): void;
  /** The group has stopped for good. */
  onFailed(error: unknown): void;
}

/** Dependencies and limits of one kernel's Raft member on this host. */
export interface RaftGroupOptions {
  readonly kernel: string;
  readonly store: RaftLogStore;
  readonly peers: PeerTransport;
  /** Returns a random number in [0, 1), for Raft's election timeouts. */
  readonly random: () => number;
  /** Monotonic clock, in ms. */
  readonly now: () => number;
  readonly log: Logger;
  readonly limits: RaftGroupLimits;
}
