import { NO_MEMBER } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import { sendHeartbeats } from './replication.ts';

/**
 * Resting (quiescence): a group whose members have all committed the whole log stops ticking, so
 * that thousands of idle groups cost nothing. Any message or request wakes a member. A resting
 * group cannot detect a lost leader, so the caller must watch the hosts and call `unquiesce`.
 */

/** Counts the leader's idle ticks. After `restAfterTicks`, tells the group to stop its timers. */
export function tickIdleLeader(m: RaftMemberState): void {
  const { restAfterTicks } = m.limits;
  if (restAfterTicks === 0 || m.role !== 'leader') return;
  if (!isIdle(m)) m.idleTicks = 0;
  else if (++m.idleTicks >= restAfterTicks) {
    sendHeartbeats(m, true);
    m.resting = true;
  }
}

function isIdle(m: RaftMemberState): boolean {
  const { log } = m;
  if (log.stable !== log.last || log.handed !== log.last) return false;
  if (m.waitingReads.length > 0 || m.transferee !== NO_MEMBER) return false;
  for (const { state, match } of m.progress.values())
    if (state !== 'replicate' || match !== log.last) return false;
  return true;
}

/**
 * Whether this follower may stop ticking: its log ends at the leader's last index, all committed.
 */
export function mayQuiesce(m: RaftMemberState, leaderLast: number): boolean {
  return m.log.last === leaderLast && m.log.committed === leaderLast;
}

/** Resumes ticking with a fresh election timer. A leader sends a heartbeat immediately. */
export function unquiesce(m: RaftMemberState): void {
  m.idleTicks = 0;
  if (!m.resting) return;
  m.resting = false;
  m.electionElapsed = 0;
  if (m.role === 'leader') m.heartbeatDue = true;
}
