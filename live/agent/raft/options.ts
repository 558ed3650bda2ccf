import type { RaftLimits, RoleStatus } from '../../../core/raft/index.ts';
import { defaultsOf, optionsOf } from '../../limits.ts';
import type { LogEntry } from '../../log/entries.ts';
import type { LogStore, Peers } from '../ports.ts';

/** Where background work says what went wrong; pino fits. */
export interface Logger {
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

const LOG = {
  commitMs: [10_000, "an entry of a kernel's log must be committed within so long"],
  forwardedMs: [5_000, '… and an entry that another host has passed on within so long'],
  catchUpMs: [60_000, "a new replica must have caught up with its kernel's log within so long"],
  lostQuorumMs: [5_000, 'a log that can commit nothing for so long counts as without a majority'],
  electionTicks: [10, 'ticks (tickMs) without a leader until an election begins', { min: 4 }],
  snapshotEntries: [256, 'a log is compacted after so many entries'],
  snapshotBytes: [16_777_216, '… or after so many bytes of entries'],
  mostEntryBytes: [16_777_216, 'a larger entry is refused', { min: 2 ** 22, max: 2 ** 26 }],
  keptEntries: [64, 'entries that compaction keeps for replicas that lag a little'],
  commitTicks: [4, 'ticks until a commit index is written when nothing else is to be written'],
} as const;

const DEFAULTS = defaultsOf(LOG);
export type GroupLimits = typeof DEFAULTS & { readonly raft: Partial<RaftLimits> };
export const GROUP_OPTIONS = optionsOf('kernel', LOG);

/** The limits of a kernel's log: the defaults, but for those that are given. */
export function groupLimits(given: Partial<typeof DEFAULTS> = {}): GroupLimits {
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

export const GROUP_LIMITS = groupLimits();

/** What a group is run for. All calls are made from the group's loop, in the order of the log. */
export interface GroupMachine {
  apply(index: number, entry: LogEntry): void;
  /** Plain data of everything applied so far. */
  snapshot(): unknown;
  /** Goes on from what `snapshot` gave on some member; undefined for the beginning. */
  restore(state: unknown): void;
  onRole(status: RoleStatus): void;
  /** Nothing could be committed for `lostQuorumMs` while something was asked. */
  onLostQuorum(): void;
  /** The group has stopped for good. */
  onFailed(error: unknown): void;
}

export interface GroupOptions {
  readonly kernel: string;
  readonly store: LogStore;
  readonly peers: Peers;
  /** 0 ≤ x < 1 */
  readonly random: () => number;
  /** ms that never run backwards */
  readonly now: () => number;
  readonly log: Logger;
  readonly limits: GroupLimits;
}
