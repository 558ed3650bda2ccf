import { NO_MEMBER } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { VoteReply, VoteRequest } from './messages.ts';
import { tallyVotes } from './quorum.ts';
import {
  becomeCandidate,
  becomeFollower,
  becomeLeader,
  becomePreCandidate,
  giveVote,
} from './role-transitions.ts';

/** Advances the election timer, and campaigns when it expires. */
export function tickElection(m: RaftMemberState): void {
  // On a disk that is slower than the timeout, each election would end before its first vote.
  if (m.role === 'candidate' && !m.votes.has(m.id)) return;
  m.electionElapsed++;
  if (m.electionElapsed < m.electionTimeout || !m.mayCampaign) return;
  campaign(m);
}

/** Starts an election, with a pre-vote first if `preVote` is enabled. */
export function campaign(m: RaftMemberState): void {
  m.electionElapsed = 0;
  if (m.limits.preVote) askForVotes(m, true, false);
  else askForVotes(m, false, false);
}

/**
 * Starts an election at the leader's request. Skips the pre-vote, and asks members to vote even if
 * they have recently heard from the leader.
 */
export function campaignForTransfer(m: RaftMemberState): void {
  m.electionElapsed = 0;
  askForVotes(m, false, true);
}

function askForVotes(m: RaftMemberState, pre: boolean, transfer: boolean): void {
  if (pre) becomePreCandidate(m);
  else becomeCandidate(m);
  // A candidate's vote for itself counts only once it is on disk. Its pre-vote counts immediately.
  if (pre) m.votes.set(m.id, true);
  if (pre && decide(m)) return;
  const term = pre ? m.term + 1 : m.term;
  const { last: lastIndex, lastTerm } = m.log;
  for (const to of m.config.voters) {
    if (to === m.id) continue;
    m.send({ type: 'vote', from: m.id, to, term, pre, lastIndex, lastTerm, transfer });
  }
}

/** Counts the candidate's own vote, now that it is on disk. */
export function onOwnVoteDurable(m: RaftMemberState): void {
  if (m.role !== 'candidate' || m.votes.has(m.id)) return;
  m.votes.set(m.id, true);
  decide(m);
}

/**
 * Counts the votes, and changes role if the election is won or lost. Returns false if still open.
 */
function decide(m: RaftMemberState): boolean {
  switch (tallyVotes(m.config, m.votes)) {
    case 'won':
      if (m.role === 'pre-candidate') askForVotes(m, false, false);
      else becomeLeader(m);
      return true;
    case 'lost':
      becomeFollower(m, m.term, NO_MEMBER);
      return true;
    case 'open':
      return false;
  }
}

/** Whether the leader was heard from so recently that this member ignores vote requests. */
export function isInLeaderLease(m: RaftMemberState): boolean {
  return (
    m.limits.checkQuorum && m.leader !== NO_MEMBER && m.electionElapsed < m.limits.electionTicks
  );
}

export function onVoteRequest(m: RaftMemberState, { from, term, pre, ...asks }: VoteRequest): void {
  const free =
    m.vote === from || (m.vote === NO_MEMBER && m.leader === NO_MEMBER) || (pre && term > m.term);
  const granted = free && m.log.isCurrent(asks.lastIndex, asks.lastTerm);
  if (granted && !pre) giveVote(m, from);
  // A reply that grants the vote carries the candidate's term; a refusal carries this member's
  // term.
  m.send({
    type: 'vote-reply',
    from: m.id,
    to: from,
    term: granted ? term : m.term,
    pre,
    granted,
  });
}

export function onVoteReply(m: RaftMemberState, { from, term, pre, granted }: VoteReply): void {
  if (m.role !== (pre ? 'pre-candidate' : 'candidate')) return;
  if (granted && term !== (pre ? m.term + 1 : m.term)) return;
  if (!m.votes.has(from)) m.votes.set(from, granted);
  decide(m);
}
