import { assert } from '../errors.ts';
import { allMemberIds, type Configuration, isVoter } from './log/configuration.ts';
import { type HardState, type MemberId, NO_MEMBER } from './log/entry.ts';
import { RaftLog } from './log/log.ts';
import type { RaftMessage } from './messages.ts';
import { type RaftLimits, type RaftOptions, resolveRaftLimits } from './options.ts';
import { FollowerProgress } from './progress.ts';
import type { GrantedReadIndex, Role } from './ready.ts';

export interface WaitingRead extends GrantedReadIndex {
  /** sequence number of the heartbeat that a majority must answer before the read is allowed */
  readonly round: number;
}

/**
 * All state of one Raft member; internal to this folder. After construction, only
 * role-transitions.ts writes the role, term, vote and leader.
 */
export class RaftMemberState {
  readonly id: MemberId;
  readonly limits: RaftLimits;
  readonly random: () => number;
  readonly log: RaftLog;

  role: Role = 'follower';
  term: number;
  vote: MemberId;
  leader: MemberId = NO_MEMBER;

  /** ticks since the leader was heard from; on a leader, ticks since the last quorum check */
  electionElapsed = 0;
  /**
   * ticks without a leader after which this member campaigns; randomized for each term and campaign
   */
  electionTimeout = 0;
  heartbeatElapsed = 0;

  /** candidate only: the votes received, by voter */
  readonly votes = new Map<MemberId, boolean>();

  /** leader only: replication progress of each other member of the latest configuration */
  readonly progress = new Map<MemberId, FollowerProgress>();
  /** leader only: the target of a leadership transfer */
  transferee: MemberId = NO_MEMBER;
  transferTicks = 0;
  /**
   * leader only: total size of the proposed entries that the application has not yet been given to
   * apply
   */
  uncommittedBytes = 0;
  /** leader only: sequence number of the latest heartbeat broadcast in this term */
  round = 0;
  /**
   * leader only: true if the next call of `RaftNode.ready` must send heartbeats to the other
   * members
   */
  heartbeatDue = false;
  /**
   * leader only: true if the next call of `RaftNode.ready` must send followers the commit index,
   * even though the option `lazyCommit` would put that off
   */
  commitDue = false;

  waitingReads: WaitingRead[] = [];
  grantedReads: GrantedReadIndex[] = [];
  lostReads: number[] = [];

  /**
   * true while the group is idle; this member then ignores ticks until the next message or request
   */
  resting = false;
  idleTicks = 0;

  outbox: RaftMessage[] = [];
  droppedMessages = 0;

  constructor(options: RaftOptions) {
    this.limits = resolveRaftLimits(options);
    this.id = options.id;
    this.random = options.random;
    const { term, vote, commit } = options.storage.hardState();
    const snapshot = options.storage.snapshot();
    // A member that starts from another member's snapshot has no hard state yet.
    this.term = Math.max(term, snapshot.term);
    this.vote = this.term === term ? vote : NO_MEMBER;
    this.log = new RaftLog(options.storage, commit, options.applied ?? snapshot.index);
    assert(this.log.lastTerm <= this.term, 'entries and their term are written together');
  }

  /** The newest configuration in the log, committed or not. */
  get config(): Configuration {
    return this.log.configs.latest;
  }

  get configPending(): boolean {
    return this.log.configs.latestIndex > this.log.committed;
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  /**
   * True for voters, including one whose removal is not committed yet: its log may be the only one
   * that can still commit the removal (thesis, section 4.2.2).
   */
  get mayCampaign(): boolean {
    if (isVoter(this.config, this.id)) return true;
    const settled = this.log.configs.at(this.log.committed);
    return this.configPending && settled !== undefined && isVoter(settled, this.id);
  }

  send(message: RaftMessage): void {
    if (this.outbox.length < this.limits.maxOutbox) this.outbox.push(message);
    else this.droppedMessages++;
  }
}

/** Updates the leader's replication records, so that there is one for each other current member. */
export function syncFollowerProgress(m: RaftMemberState): void {
  const members = allMemberIds(m.config);
  const { maxInflight, maxInflightBytes } = m.limits;
  for (const id of m.progress.keys()) if (!members.includes(id)) m.progress.delete(id);
  for (const id of members) {
    if (id === m.id || m.progress.has(id)) continue;
    m.progress.set(id, new FollowerProgress(m.log.last + 1, maxInflight, maxInflightBytes));
  }
  if (!m.progress.has(m.transferee)) m.transferee = NO_MEMBER;
}
