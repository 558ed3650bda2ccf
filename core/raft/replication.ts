import { isVoter } from './log/configuration.ts';
import {
  assertLogFormatSupported,
  type MemberId,
  NO_MEMBER,
  totalEntryBytes,
} from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { AppendEntriesReply, HeartbeatReply } from './messages.ts';
import type { FollowerProgress } from './progress.ts';
import { reachedByQuorum } from './quorum.ts';
import { confirmReads } from './reads.ts';
import { becomeFollower } from './role-transitions.ts';
import { sendTimeoutNow } from './transfer.ts';

/** Queues appends for all members that are behind, batching the pending proposals. */
export function replicate(m: RaftMemberState): void {
  for (const [to, progress] of m.progress) {
    let sends = 0;
    while (sendAppend(m, to, progress, progress.state === 'probe')) {
      if (++sends > m.limits.maxInflight) break;
    }
  }
}

/** Queues one append, or a snapshot in its place; true when more may follow at once. */
function sendAppend(
  m: RaftMemberState,
  to: MemberId,
  progress: FollowerProgress,
  evenEmpty: boolean,
): boolean {
  if (progress.paused) return false;
  const { log, term } = m;
  const prevIndex = progress.next - 1;
  const prevTerm = log.term(prevIndex);
  if (prevTerm === undefined) {
    sendSnapshot(m, to, progress);
    return false;
  }
  const entries = log.slice(progress.next, log.last, m.limits.maxMessageBytes);
  const commit = log.committed;
  const news = (!m.limits.lazyCommit || m.commitDue) && progress.sentCommit < commit;
  if (entries.length === 0 && !evenEmpty && !news) return false;
  m.send({ type: 'append', from: m.id, to, term, prevIndex, prevTerm, entries, commit });
  progress.sentCommit = commit;
  progress.sent(prevIndex + entries.length, totalEntryBytes(entries));
  return entries.length > 0 && progress.next <= log.last;
}

/** Snapshots are large, so they are sent only to members that have responded recently. */
function sendSnapshot(m: RaftMemberState, to: MemberId, progress: FollowerProgress): void {
  if (!progress.active) return;
  const { snapshot } = m.log;
  assertLogFormatSupported(snapshot.v, 'the snapshot to send');
  progress.becomeSnapshot(snapshot.index);
  m.send({ type: 'snapshot', from: m.id, to, term: m.term, snapshot });
}

export function sendHeartbeats(m: RaftMemberState, rest: boolean): void {
  m.heartbeatDue = false;
  m.heartbeatElapsed = 0;
  m.round++;
  const { round, term } = m;
  for (const [to, { match }] of m.progress) {
    const commit = Math.min(match, m.log.committed);
    m.send({ type: 'heartbeat', from: m.id, to, term, commit, round, rest });
  }
}

/** Advances the leader's heartbeat, snapshot, transfer and quorum-check timers. */
export function tickLeader(m: RaftMemberState): void {
  m.heartbeatElapsed++;
  if (m.heartbeatElapsed >= m.limits.heartbeatTicks) m.heartbeatDue = true;
  for (const progress of m.progress.values()) {
    if (progress.state === 'snapshot' && ++progress.snapshotTicks >= m.limits.snapshotTicks)
      progress.becomeProbe();
  }
  if (m.transferee !== NO_MEMBER && ++m.transferTicks >= m.limits.electionTicks)
    m.transferee = NO_MEMBER;
  if (++m.electionElapsed < m.limits.electionTicks) return;
  m.electionElapsed = 0;
  if (m.limits.checkQuorum) checkQuorum(m);
}

function checkQuorum(m: RaftMemberState): void {
  const reached = reachedByQuorum(m.config, (id) =>
    id === m.id || m.progress.get(id)?.active ? 1 : 0,
  );
  for (const progress of m.progress.values()) progress.active = false;
  if (reached === 0) becomeFollower(m, m.term, NO_MEMBER);
}

/**
 * Handles a follower's reply to an append. Returns false if the reply is impossible, because it
 * acknowledges entries beyond the end of the leader's log.
 */
export function onAppendReply(m: RaftMemberState, reply: AppendEntriesReply): boolean {
  const progress = m.progress.get(reply.from);
  if (progress === undefined) return true;
  progress.active = true;
  if (!reply.ok) {
    onRefusal(m, progress, reply);
    return true;
  }
  if (reply.index > m.log.last) return false;
  if (progress.acknowledged(reply.index) || progress.state === 'probe') {
    if (progress.state === 'replicate') progress.inflights.freeTo(reply.index);
    else if (progress.match + 1 >= m.log.first) progress.becomeReplicate();
    maybeCommit(m);
    if (m.transferee === reply.from) sendTimeoutNow(m, reply.from, progress);
  }
  return true;
}

function onRefusal(
  m: RaftMemberState,
  progress: FollowerProgress,
  reply: AppendEntriesReply,
): void {
  const { hintIndex, hintTerm } = reply;
  // If the follower's hint points into compacted entries, terms cannot be compared. Use the hint
  // unchanged; the follower will then get a snapshot.
  const known = hintIndex >= m.log.first - 1;
  const hint = known ? m.log.conflictHint(hintIndex, hintTerm).index : hintIndex;
  if (!progress.refused(reply.index, hint)) return;
  if (progress.state === 'replicate') progress.becomeProbe();
}

export function onHeartbeatReply(m: RaftMemberState, { from, round }: HeartbeatReply): void {
  const progress = m.progress.get(from);
  if (progress === undefined || round > m.round) return;
  progress.active = true;
  progress.probing = false;
  progress.round = Math.max(progress.round, round);
  // Appends or their replies may have been lost: free a slot and send one more append.
  if (progress.state === 'replicate') {
    if (progress.inflights.full) progress.inflights.freeFirst();
    if (progress.match < m.log.last) sendAppend(m, from, progress, true);
  }
  confirmReads(m);
}

/** Handles the transport's report on a snapshot. Without a report, the snapshot times out. */
export function onSnapshotReport(m: RaftMemberState, to: MemberId, delivered: boolean): void {
  const progress = m.progress.get(to);
  if (progress?.state !== 'snapshot') return;
  if (delivered) progress.becomeProbeAfterSnapshot();
  else progress.becomeProbe();
  // Wait for a reply before the next append: right after a failure it would fail again.
  progress.probing = true;
}

/**
 * Handles a failed send to a member: assumes that the appends in flight were lost, and goes back to
 * sending one append at a time.
 */
export function onUnreachable(m: RaftMemberState, to: MemberId): void {
  const progress = m.progress.get(to);
  if (progress?.state === 'replicate') progress.becomeProbe();
}

/**
 * Commits the highest index that is durable on a majority, if its entry is from this term. Older
 * entries are committed only indirectly, since a later leader could still overwrite them (section
 * 5.4.2, figure 8).
 */
export function maybeCommit(m: RaftMemberState): void {
  const index = reachedByQuorum(m.config, (id) =>
    id === m.id ? m.log.stable : (m.progress.get(id)?.match ?? 0),
  );
  if (index <= m.log.committed || m.log.term(index) !== m.term) return;
  m.log.commitTo(index);
  if (!m.configPending && !isVoter(m.config, m.id)) resign(m);
}

/** Steps down once the leader's own removal or demotion is committed (thesis, section 4.2.2). */
function resign(m: RaftMemberState): void {
  sendHeartbeats(m, false);
  replicate(m);
  for (const id of m.config.voters) {
    const progress = m.progress.get(id);
    if (progress !== undefined && sendTimeoutNow(m, id, progress)) break;
  }
  becomeFollower(m, m.term, NO_MEMBER);
}
