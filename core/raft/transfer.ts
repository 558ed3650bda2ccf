import { isVoter } from './log/configuration.ts';
import { type MemberId, NO_MEMBER } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { FollowerProgress } from './progress.ts';
import type { ProposalRefusal } from './proposals.ts';

/**
 * Starts a leadership transfer. Proposals are refused while `target` catches up and is told to
 * campaign. The transfer is abandoned after electionTicks (thesis, 3.10).
 */
export function startTransfer(m: RaftMemberState, target: MemberId): ProposalRefusal | undefined {
  if (m.role !== 'leader') return 'not-leader';
  if (target === m.id || !isVoter(m.config, target)) return 'not-a-voter';
  if (m.transferee !== NO_MEMBER) return 'transferring';
  m.transferee = target;
  m.transferTicks = 0;
  sendTimeoutNow(m, target, m.progress.get(target)!);
  return undefined;
}

/** Tells a member to campaign, if it has the leader's whole log. */
export function sendTimeoutNow(
  m: RaftMemberState,
  to: MemberId,
  progress: FollowerProgress,
): boolean {
  if (progress.match !== m.log.last) return false;
  m.send({ type: 'timeout-now', from: m.id, to, term: m.term });
  return true;
}
