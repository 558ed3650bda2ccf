import { assert } from '../errors.ts';
import { campaign, onOwnVoteDurable, tickElection } from './election.ts';
import type { ConfigChange, Configuration } from './log/configuration.ts';
import {
  type HardState,
  LOG_FORMAT,
  type MemberId,
  NO_MEMBER,
  type Payload,
  type RaftEntry,
  type RaftSnapshot,
  totalEntryBytes,
} from './log/entry.ts';
import { RaftMemberState } from './member.ts';
import type { MessageType, RaftMessage } from './messages.ts';
import type { RaftOptions } from './options.ts';
import { type ProposalRefusal, type ProposalResult, propose, proposeChange } from './proposals.ts';
import { tickIdleLeader, unquiesce } from './quiescence.ts';
import { confirmReads, requestReadIndex } from './reads.ts';
import type { RaftRoleStatus, Ready, Role } from './ready.ts';
import {
  maybeCommit,
  onSnapshotReport,
  onUnreachable,
  replicate,
  sendHeartbeats,
  tickLeader,
} from './replication.ts';
import { becomeFollower, forgetLeader } from './role-transitions.ts';
import { type RaftStatus, raftStatusOf, roleStatusOf } from './status.ts';
import { LEADER_MESSAGE_TYPES, type StepOutcome, stepRaftMember } from './step.ts';
import { startTransfer } from './transfer.ts';

/** Messages that a leader may send before its own disk write completes. See Ready. */
const EARLY: ReadonlySet<MessageType> = new Set<MessageType>([
  ...LEADER_MESSAGE_TYPES,
  'timeout-now',
]);

/**
 * One member of one Raft group, as a state machine without I/O. The caller feeds it time (`tick`),
 * messages (`step`) and requests (`propose`, `read`, …), and collects the resulting work from
 * `ready`.
 */
export class RaftNode {
  readonly #m: RaftMemberState;
  #durable: HardState;
  #shown: RaftRoleStatus;
  #out: Ready | undefined;

  /** Starts as a follower from the stored state. Throws on bad options and newer formats. */
  constructor(options: RaftOptions) {
    this.#m = new RaftMemberState(options);
    this.#durable = this.#m.hardState;
    becomeFollower(this.#m, this.#m.term, NO_MEMBER);
    this.#shown = roleStatusOf(this.#m);
  }

  get id(): MemberId {
    return this.#m.id;
  }

  get role(): Role {
    return this.#m.role;
  }

  get term(): number {
    return this.#m.term;
  }

  /** The leader as far as this member knows; NOBODY if unknown. */
  get leader(): MemberId {
    return this.#m.leader;
  }

  /** Index of the first entry that is not compacted away. */
  get first(): number {
    return this.#m.log.first;
  }

  /** Index of the last entry, durable or not. */
  get last(): number {
    return this.#m.log.last;
  }

  get committed(): number {
    return this.#m.log.committed;
  }

  /** The newest configuration in the log, on which this member acts. */
  get config(): Configuration {
    return this.#m.config;
  }

  /** Whether `config` is not known to be committed yet. */
  get configPending(): boolean {
    return this.#m.configPending;
  }

  /** True while the group is idle. The caller may skip ticks until the next message or request. */
  get resting(): boolean {
    return this.#m.resting;
  }

  /**
   * True while the caller processes a batch of work: after `ready` returned it, and until
   * `advance`.
   */
  get busy(): boolean {
    return this.#out !== undefined;
  }

  /** Advances the logical clock by one tick. */
  tick(): void {
    const m = this.#m;
    if (m.resting) return;
    if (m.role === 'leader') {
      tickLeader(m);
      tickIdleLeader(m);
    } else {
      tickElection(m);
    }
  }

  /** Handles a message from another member. Validate network input with `isMessage` first. */
  step(message: RaftMessage): StepOutcome {
    return stepRaftMember(this.#m, message);
  }

  /**
   * Appends the payloads to the leader's log, all or none. Accepted entries are not committed yet,
   * and may still be lost (see `ProposalAccepted`).
   */
  propose(payloads: readonly Payload[]): ProposalResult {
    return this.#request(() => propose(this.#m, payloads));
  }

  /** Proposes one membership change. `data` is stored with it, to describe the member. */
  proposeChange(change: ConfigChange, data: Payload = ''): ProposalResult {
    return this.#request(() => proposeChange(this.#m, change, data));
  }

  /**
   * Requests a linearizable read. A later result of `ready` lists `id` in `reads` once the read is
   * safe, or in `lostReads` if this member lost the leadership first.
   */
  read(id: number): ProposalRefusal | undefined {
    return this.#request(() => requestReadIndex(this.#m, id));
  }

  /** Starts a leadership transfer to another voter. The status shows whether it succeeded. */
  transferTo(target: MemberId): ProposalRefusal | undefined {
    return this.#request(() => startTransfer(this.#m, target));
  }

  /** Starts an election now, as if the election timeout had expired. */
  campaign(): void {
    this.#request(() => {
      if (this.#m.role !== 'leader' && this.#m.mayCampaign) campaign(this.#m);
    });
  }

  /**
   * Restarts the timers of a member that stopped them because its group was idle. Call this when a
   * host of the group may have been lost, so that a missing leader is noticed.
   */
  wake(): void {
    unquiesce(this.#m);
  }

  /**
   * Call this when the leader is known to be gone. This member then answers vote requests at once,
   * even though it has recently heard from that leader.
   */
  forgetLeader(): void {
    this.#request(() => forgetLeader(this.#m));
  }

  /** Reports that a message to `member` could not be sent. */
  reportUnreachable(member: MemberId): void {
    onUnreachable(this.#m, member);
  }

  /** Reports whether a snapshot was delivered to `member`. */
  reportSnapshot(member: MemberId, delivered: boolean): void {
    onSnapshotReport(this.#m, member, delivered);
  }

  #request<Result>(serve: () => Result): Result {
    unquiesce(this.#m);
    return serve();
  }

  /**
   * Returns the next batch of entries to store, messages to send and entries to apply, or undefined
   * if there is nothing to do. `Ready` describes how the caller must process the batch.
   */
  ready(): Ready | undefined {
    assert(this.#out === undefined, 'a Ready is advanced before the next is asked for');
    const m = this.#m;
    this.#flush();
    const hardState = m.hardState;
    const { term, vote } = this.#durable;
    const promised = hardState.term === term && hardState.vote === vote;
    const changedState = !promised || hardState.commit !== this.#durable.commit;
    const { unstableEntries, unstableSnapshot } = m.log;
    assert(promised || m.role !== 'leader', 'the term and vote of a leader are on disk');
    const early = m.role === 'leader' ? m.outbox.filter(isEarly) : [];
    const ready: Ready = {
      status: this.#changedStatus(),
      hardState: changedState ? hardState : undefined,
      snapshot: unstableSnapshot,
      entries: [...unstableEntries],
      mustSync: !promised || unstableEntries.length > 0 || unstableSnapshot !== undefined,
      early,
      messages: early.length === 0 ? m.outbox : m.outbox.filter((message) => !isEarly(message)),
      committed: m.log.nextCommitted(m.limits.maxApplyBytes),
      reads: m.grantedReads,
      lostReads: m.lostReads,
    };
    if (isEmpty(ready)) return undefined;
    this.#take(ready);
    return ready;
  }

  #flush(): void {
    const m = this.#m;
    if (m.role !== 'leader') return;
    if (m.heartbeatDue) {
      sendHeartbeats(m, false);
      confirmReads(m);
    }
    replicate(m);
    m.commitDue = false;
  }

  #take(ready: Ready): void {
    const m = this.#m;
    this.#out = ready;
    this.#durable = ready.hardState ?? this.#durable;
    this.#shown = ready.status ?? this.#shown;
    m.outbox = [];
    m.grantedReads = [];
    m.lostReads = [];
    const last = ready.committed.at(-1);
    if (last === undefined) return;
    m.log.handed = last.index;
    m.uncommittedBytes = Math.max(0, m.uncommittedBytes - totalEntryBytes(ready.committed));
  }

  /**
   * Makes the next call of `ready` send the commit index to followers, even if the option
   * `lazyCommit` would put that off until the next append or heartbeat.
   */
  announceCommit(): void {
    this.#m.commitDue = true;
  }

  /**
   * Reports that the caller has stored the entries and sent the messages that `ready` last
   * returned.
   */
  advance(): void {
    const ready = this.#out;
    assert(ready !== undefined, 'there is a Ready to advance');
    this.#out = undefined;
    const m = this.#m;
    const last = ready.entries.at(-1);
    if (last !== undefined) m.log.stableTo(last.index, last.term);
    if (ready.snapshot !== undefined) m.log.snapshotStable(ready.snapshot);
    const { term, vote } = this.#durable;
    if (term === m.term && vote === m.id) onOwnVoteDurable(m);
    if (m.role === 'leader') maybeCommit(m);
  }

  /**
   * Builds a snapshot from `data`, the state machine's state after entry `index`. Once the storage
   * has the snapshot, the log may be compacted up to `index`. Returns undefined if that entry is
   * already compacted away or replaced by a snapshot from the leader, or if this member does not
   * know the group's voters at that entry.
   */
  snapshotAt(index: number, data: Payload): RaftSnapshot | undefined {
    const { log } = this.#m;
    if (index < log.first) return undefined;
    assert(index <= log.handed, 'only what was handed out can have been applied');
    const term = log.term(index);
    const config = log.configs.at(index);
    // A new member does not know the membership before the entry that added it.
    if (term === undefined || config === undefined || config.voters.length === 0) return undefined;
    log.configs.compact(index);
    return { v: LOG_FORMAT, index, term, config, data };
  }

  status(): RaftStatus {
    return raftStatusOf(this.#m);
  }

  /**
   * The term of the log entry at `index`, durable or not; undefined if the log has no such entry.
   */
  termAt(index: number): number | undefined {
    return this.#m.log.term(index);
  }

  /** The log entries with from ≤ index ≤ to, durable or not. All of them must exist. */
  entriesAt(from: number, to: number): readonly RaftEntry[] {
    return this.#m.log.slice(from, to, Number.POSITIVE_INFINITY);
  }

  #changedStatus(): RaftRoleStatus | undefined {
    const now = roleStatusOf(this.#m);
    const { role, term, leader } = this.#shown;
    const same = now.role === role && now.term === term && now.leader === leader;
    return same ? undefined : now;
  }
}

function isEarly({ type }: RaftMessage): boolean {
  return EARLY.has(type);
}

function isEmpty(ready: Ready): boolean {
  const { status, hardState, snapshot } = ready;
  if (status !== undefined || hardState !== undefined || snapshot !== undefined) return false;
  const { entries, early, messages, committed, reads, lostReads } = ready;
  const lists = [entries, early, messages, committed, reads, lostReads];
  return lists.every(({ length }) => length === 0);
}
