import { campaignForTransfer, isInLeaderLease, onVoteReply, onVoteRequest } from './election.ts';
import { onAppend, onHeartbeat, onSnapshot, rejectStaleLeader } from './follower.ts';
import { LOG_FORMAT, NO_MEMBER } from './log/entry.ts';
import type { RaftMemberState } from './member.ts';
import type { MessageOf, MessageType, RaftMessage } from './messages.ts';
import { unquiesce } from './quiescence.ts';
import { onAppendReply, onHeartbeatReply } from './replication.ts';
import { becomeFollower } from './role-transitions.ts';

/**
 * The result of handling a message. Any result other than `taken` says why the message was
 * rejected.
 */
export type StepOutcome =
  | 'taken'
  /** the message is addressed to another member, or names this member as its sender */
  | 'not-for-me'
  /**
   * the message is from an earlier term; an outdated leader or candidate is told the current term
   */
  | 'stale-term'
  /** a vote request that was ignored, because this member has recently heard from its leader */
  | 'lease'
  /** the message holds entries or a snapshot in a format that this build cannot read */
  | 'newer-format'
  /** the message refers to entries beyond the end of this member's log */
  | 'senseless';

type Handlers = {
  readonly [Type in MessageType]: (m: RaftMemberState, message: MessageOf<Type>) => unknown;
};

const HANDLERS: Handlers = {
  append: onAppend,
  'append-reply': (m, reply) => m.role !== 'leader' || onAppendReply(m, reply),
  heartbeat: onHeartbeat,
  'heartbeat-reply': (m, reply) => m.role !== 'leader' || onHeartbeatReply(m, reply),
  vote: onVoteRequest,
  'vote-reply': onVoteReply,
  snapshot: onSnapshot,
  'timeout-now': (m) => m.role === 'leader' || !m.mayCampaign || campaignForTransfer(m),
};

export const LEADER_MESSAGE_TYPES: ReadonlySet<MessageType> = new Set([
  'append',
  'heartbeat',
  'snapshot',
]);
/** Handles a message: compares terms first, then dispatches by type. */
export function stepRaftMember(m: RaftMemberState, message: RaftMessage): StepOutcome {
  if (message.to !== m.id || message.from === m.id) return 'not-for-me';
  if (isNewer(message)) return 'newer-format';
  const outcome = settleTerm(m, message);
  if (outcome !== 'taken') return outcome;
  if (message.type !== 'heartbeat-reply') unquiesce(m);
  const handler = HANDLERS[message.type] as (m: RaftMemberState, message: RaftMessage) => unknown;
  return handler(m, message) === false ? 'senseless' : 'taken';
}

/**
 * Compares the message's term with this member's, and steps down for a newer term where required
 * (section 5.1). Returns 'taken' if the message should be processed further.
 */
function settleTerm(m: RaftMemberState, message: RaftMessage): StepOutcome {
  const { type, from, term } = message;
  if (term > m.term) {
    if (type === 'vote') {
      unquiesce(m);
      if (!message.transfer && isInLeaderLease(m)) return 'lease';
      if (message.pre) return 'taken';
    }
    // A granted pre-vote carries a term that has not started, so do not adopt it.
    if (type === 'vote-reply' && message.pre && message.granted) return 'taken';
    becomeFollower(m, term, LEADER_MESSAGE_TYPES.has(type) ? from : NO_MEMBER);
    return 'taken';
  }
  if (term === m.term) return 'taken';
  if (LEADER_MESSAGE_TYPES.has(type)) rejectStaleLeader(m, from);
  if (type === 'vote') {
    const { pre } = message;
    m.send({ type: 'vote-reply', from: m.id, to: from, term: m.term, pre, granted: false });
  }
  return 'stale-term';
}

function isNewer(message: RaftMessage): boolean {
  if (message.type === 'append') return message.entries.some(({ v }) => v > LOG_FORMAT);
  return message.type === 'snapshot' && message.snapshot.v > LOG_FORMAT;
}
