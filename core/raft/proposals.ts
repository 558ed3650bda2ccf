import { applyConfigChange, type ConfigChange } from './log/configuration.ts';
import {
  ENTRY_OVERHEAD_BYTES,
  LOG_FORMAT,
  NO_MEMBER,
  type Payload,
  payloadBytes,
  type RaftEntry,
} from './log/entry.ts';
import { type RaftMemberState, syncFollowerProgress } from './member.ts';

/** Reasons for refusing a request. A refused request changes nothing. */
export const PROPOSAL_REFUSALS = {
  'not-leader': 'Another member leads, or none: see the status for whom to ask.',
  'not-ready': 'This leader has not committed an entry of its term yet; ask again.',
  transferring: 'Leadership is being transferred; ask the next leader.',
  'too-large': 'A payload is above maxEntryBytes, or there is none.',
  overloaded: 'Too much waits to be committed or confirmed; ask again later.',
  'change-pending': 'The latest change of members is not committed yet; ask again.',
  'learner-behind': 'The learner lacks more entries than promoteLag; ask again later.',
  'already-member': 'The member to add is there already.',
  'not-a-learner': 'Only a learner can be promoted.',
  'not-a-voter': 'Only another voter can be demoted or take over.',
  'not-a-member': 'No member has that id.',
  'last-voter': 'A group without voters can decide nothing any more.',
  'too-many-members': 'The group is at maxMembers.',
} as const;

export type ProposalRefusal = keyof typeof PROPOSAL_REFUSALS;

/**
 * The log positions of accepted proposals. They are committed once entries with this `term` are
 * handed out at these indexes, and lost if entries of another term are handed out instead.
 */
export interface ProposalAccepted {
  readonly ok: true;
  readonly term: number;
  readonly first: number;
  readonly last: number;
}

export interface ProposalRefused {
  readonly ok: false;
  readonly reason: ProposalRefusal;
}

/**
 * The result of proposing log entries: their positions in the log, or the reason for refusing them.
 */
export type ProposalResult = ProposalAccepted | ProposalRefused;

/** Appends payloads as consecutive entries, all or none. */
export function propose(m: RaftMemberState, payloads: readonly Payload[]): ProposalResult {
  let bytes = 0;
  for (const data of payloads) {
    if (payloadBytes(data) > m.limits.maxEntryBytes) return refused('too-large');
    bytes += payloadBytes(data) + ENTRY_OVERHEAD_BYTES;
  }
  if (bytes === 0) return refused('too-large');
  const refusal = cannotPropose(m, bytes);
  if (refusal !== undefined) return refused(refusal);
  const first = m.log.last + 1;
  const entries = payloads.map(
    (data, at): RaftEntry => ({
      v: LOG_FORMAT,
      term: m.term,
      index: first + at,
      kind: 'data',
      data,
    }),
  );
  return accept(m, entries, bytes);
}

/** Appends a membership change. It takes effect on each member as soon as it is in its log. */
export function proposeChange(
  m: RaftMemberState,
  change: ConfigChange,
  data: Payload,
): ProposalResult {
  if (payloadBytes(data) > m.limits.maxEntryBytes) return refused('too-large');
  const bytes = payloadBytes(data) + ENTRY_OVERHEAD_BYTES;
  const refusal = cannotPropose(m, bytes) ?? cannotChange(m, change);
  if (refusal !== undefined) return refused(refusal);
  const config = applyConfigChange(m.config, change, m.limits.maxMembers);
  if (typeof config === 'string') return refused(config);
  const index = m.log.last + 1;
  const entry: RaftEntry = { v: LOG_FORMAT, term: m.term, index, kind: 'config', data, config };
  const answer = accept(m, [entry], bytes);
  syncFollowerProgress(m);
  return answer;
}

function cannotPropose(m: RaftMemberState, bytes: number): ProposalRefusal | undefined {
  if (m.role !== 'leader') return 'not-leader';
  if (m.transferee !== NO_MEMBER) return 'transferring';
  const waiting = m.uncommittedBytes;
  return waiting > 0 && waiting + bytes > m.limits.maxUncommittedBytes ? 'overloaded' : undefined;
}

/**
 * Allows one change at a time, and only after this leader has committed an entry of its own term.
 * Otherwise a change left by an earlier leader could produce majorities that do not overlap.
 */
function cannotChange(m: RaftMemberState, change: ConfigChange): ProposalRefusal | undefined {
  if (m.configPending) return 'change-pending';
  if (m.log.term(m.log.committed) !== m.term) return 'not-ready';
  const progress = m.progress.get(change.member);
  if (change.kind !== 'promote' || progress === undefined) return undefined;
  return progress.match + m.limits.promoteLag < m.log.last ? 'learner-behind' : undefined;
}

function accept(
  m: RaftMemberState,
  entries: readonly RaftEntry[],
  bytes: number,
): ProposalAccepted {
  const first = m.log.last + 1;
  m.log.append(entries);
  m.uncommittedBytes += bytes;
  return { ok: true, term: m.term, first, last: m.log.last };
}

function refused(reason: ProposalRefusal): ProposalRefused {
  return { ok: false, reason };
}
