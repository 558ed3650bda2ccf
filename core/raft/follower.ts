import { type MemberId, NO_MEMBER } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { AppendEntries, Heartbeat, InstallSnapshot } from './messages.ts';
import { mayQuiesce } from './quiescence.ts';
import { followLeader } from './role-transitions.ts';

/** Handles an append from the leader of the current term. */

export function onAppend(m: RaftMemberState, append: AppendEntries): void {
  followLeader(m, append.from);
  const { prevIndex, prevTerm, entries, commit } = append;
  // A stale append: this log already matches the leader's up to the commit index.
  if (prevIndex < m.log.committed) {
    acknowledge(m, append.from, m.log.committed);
    return;
  }
  const last = m.log.tryAppend(prevIndex, prevTerm, entries);
  if (last === undefined) {
    const hint = m.log.conflictHint(prevIndex, prevTerm);
    refuse(m, append.from, prevIndex, hint.index, hint.term);
    return;
  }
  m.log.commitTo(Math.min(commit, last));
  acknowledge(m, append.from, last);
}

/**
 * Handles the leader's heartbeat. Returns false if its commit index is beyond the end of this log,
 * which means that the disk has lost acknowledged entries.
 */
export function onHeartbeat(m: RaftMemberState, { from, commit, round, rest }: Heartbeat): boolean {
  followLeader(m, from);
  if (commit > m.log.last) return false;
  m.log.commitTo(commit);
  if (rest && mayQuiesce(m, commit)) m.resting = true;
  m.send({ type: 'heartbeat-reply', from: m.id, to: from, term: m.term, round });
  return true;
}

export function onSnapshot(m: RaftMemberState, { from, snapshot }: InstallSnapshot): void {
  followLeader(m, from);
  const { log } = m;
  if (snapshot.index > log.committed) {
    // If the log already has the snapshot's last entry, only the commit index must advance.
    if (log.has(snapshot.index, snapshot.term)) log.commitTo(snapshot.index);
    else log.restore(snapshot);
  }
  acknowledge(m, from, log.committed);
}

/** Rejects a message from a stale leader, which learns the current term from the reply. */
export function rejectStaleLeader(m: RaftMemberState, from: MemberId): void {
  refuse(m, from, 0, 0, 0);
}

function acknowledge(m: RaftMemberState, to: MemberId, index: number): void {
  const { id: from, term } = m;
  m.send({ type: 'append-reply', from, to, term, ok: true, index, hintIndex: 0, hintTerm: 0 });
}

function refuse(
  m: RaftMemberState,
  to: MemberId,
  index: number,
  hintIndex: number,
  hintTerm: number,
): void {
  const { id: from, term } = m;
  if (to === NO_MEMBER) return;
  m.send({ type: 'append-reply', from, to, term, ok: false, index, hintIndex, hintTerm });
}
