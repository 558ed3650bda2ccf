import { assert } from '../errors.ts';
import { LOG_FORMAT, type MemberId, NO_MEMBER } from './log/entry.ts';
import { type RaftMemberState, syncFollowerProgress } from './member.ts';

/**
 * Role transitions, one function each (section 5.1, figure 4). No other file changes the role, term
 * or leader.
 */

export function becomeFollower(m: RaftMemberState, term: number, leader: MemberId): void {
  assert(term >= m.term, 'terms never fall');
  enter(m, term);
  m.role = 'follower';
  m.leader = leader;
}

/**
 * Starts a pre-vote, a trial election. The member keeps its term and vote, because a pre-vote is
 * not binding (thesis, section 9.6).
 */
export function becomePreCandidate(m: RaftMemberState): void {
  assert(m.role !== 'leader', 'a leader does not campaign');
  m.role = 'pre-candidate';
  m.leader = NO_MEMBER;
  m.votes.clear();
  drawElectionTimeout(m);
}

export function becomeCandidate(m: RaftMemberState): void {
  assert(m.role !== 'leader', 'a leader does not campaign');
  enter(m, m.term + 1);
  m.role = 'candidate';
  m.leader = NO_MEMBER;
  m.vote = m.id;
}

/** Starts the term with an empty entry, so that earlier entries can be committed (section 8). */
export function becomeLeader(m: RaftMemberState): void {
  assert(m.role === 'candidate', 'only a candidate becomes leader');
  enter(m, m.term);
  m.role = 'leader';
  m.leader = m.id;
  m.heartbeatDue = true;
  syncFollowerProgress(m);
  const index = m.log.last + 1;
  m.log.append([{ v: LOG_FORMAT, term: m.term, index, kind: 'empty', data: '' }]);
}

/** Records the leader that just sent a message. The term and vote do not change. */
export function followLeader(m: RaftMemberState, leader: MemberId): void {
  assert(m.role !== 'leader', 'a term has one leader (section 5.2)');
  if (m.role !== 'follower') becomeFollower(m, m.term, leader);
  m.leader = leader;
  m.electionElapsed = 0;
}

/** Votes for another member, at most once per term. */
export function giveVote(m: RaftMemberState, candidate: MemberId): void {
  assert(m.vote === NO_MEMBER || m.vote === candidate, 'one vote a term (section 5.2)');
  m.vote = candidate;
  m.electionElapsed = 0;
}

export function forgetLeader(m: RaftMemberState): void {
  if (m.role !== 'leader') m.leader = NO_MEMBER;
}

/** Moves to `term` and resets all role-specific state. */
function enter(m: RaftMemberState, term: number): void {
  if (term !== m.term) {
    m.term = term;
    m.vote = NO_MEMBER;
  }
  m.electionElapsed = 0;
  m.heartbeatElapsed = 0;
  drawElectionTimeout(m);
  m.votes.clear();
  m.progress.clear();
  m.transferee = NO_MEMBER;
  m.uncommittedBytes = 0;
  m.round = 0;
  m.heartbeatDue = false;
  for (const { id } of m.waitingReads) m.lostReads.push(id);
  m.waitingReads = [];
  m.resting = false;
  m.idleTicks = 0;
}

/**
 * Picks a random election timeout in [electionTicks, 2 × electionTicks), to make split votes rare
 * (section 5.2).
 */
function drawElectionTimeout(m: RaftMemberState): void {
  const { electionTicks } = m.limits;
  const drawn = m.random();
  assert(drawn >= 0 && drawn < 1, 'random() gives 0 ≤ x < 1');
  m.electionTimeout = electionTicks + Math.floor(drawn * electionTicks);
}
