import type { RaftMemberState } from './member.ts';
import type { ProposalRefusal } from './proposals.ts';
import { reachedByQuorum } from './quorum.ts';

/**
 * ReadIndex (thesis, section 6.4): a linearizable read at the current commit index, without a log
 * entry. The read is granted once a quorum has answered a later heartbeat, which proves that this
 * member was still the leader. It does not rely on clocks.
 */
export function requestReadIndex(m: RaftMemberState, id: number): ProposalRefusal | undefined {
  if (m.role !== 'leader') return 'not-leader';
  // Before its first commit a leader does not know what its predecessors committed.
  if (m.log.term(m.log.committed) !== m.term) return 'not-ready';
  if (m.waitingReads.length >= m.limits.maxReads) return 'overloaded';
  m.waitingReads.push({ id, index: m.log.committed, round: m.round + 1 });
  m.heartbeatDue = true;
  return undefined;
}

/**
 * Releases the waiting reads for which a majority has answered a heartbeat sent after the request.
 */
export function confirmReads(m: RaftMemberState): void {
  if (m.waitingReads.length === 0) return;
  const round = reachedByQuorum(m.config, (id) =>
    id === m.id ? m.round : (m.progress.get(id)?.round ?? 0),
  );
  let granted = 0;
  while (granted < m.waitingReads.length && m.waitingReads[granted]!.round <= round) {
    const { id, index } = m.waitingReads[granted++]!;
    m.grantedReads.push({ id, index });
  }
  if (granted > 0) m.waitingReads.splice(0, granted);
}
