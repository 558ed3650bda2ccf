import type { Configuration } from './log/configuration.ts';
import type { MemberId } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { ProgressState } from './progress.ts';
import type { RaftRoleStatus } from './ready.ts';

/** A read-only summary of a member's state, returned by `RaftNode.status`. */
export interface RaftStatus extends RaftRoleStatus {
  readonly id: MemberId;
  readonly vote: MemberId;
  readonly first: number;
  readonly last: number;
  readonly committed: number;
  readonly handed: number;
  readonly config: Configuration;
  readonly configPending: boolean;
  /** target of a leadership transfer in progress, or NOBODY */
  readonly transferee: MemberId;
  readonly resting: boolean;
  readonly droppedMessages: number;
  /** leader only: replication progress of the other members */
  readonly members: readonly FollowerReplicationStatus[];
}

export interface FollowerReplicationStatus {
  readonly id: MemberId;
  readonly state: ProgressState;
  readonly match: number;
  readonly active: boolean;
}

export function roleStatusOf({ role, term, leader }: RaftMemberState): RaftRoleStatus {
  return { role, term, leader };
}

export function raftStatusOf(m: RaftMemberState): RaftStatus {
  const { first, last, committed, handed } = m.log;
  const { id, vote, config, configPending, transferee, resting, droppedMessages } = m;
  const members = [...m.progress].map(([member, { state, match, active }]) => ({
    id: member,
    state,
    match,
    active,
  }));
  const own = { id, vote, config, configPending, transferee, resting, droppedMessages, members };
  return { ...roleStatusOf(m), ...own, first, last, committed, handed };
}
