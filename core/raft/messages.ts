import { isConfiguration } from './log/configuration.ts';
import type { MemberId, RaftEntry, RaftSnapshot } from './log/entry.ts';

interface Envelope {
  readonly from: MemberId;
  readonly to: MemberId;
  /**
   * the sender's term; in a pre-vote request or approval, the term that the candidate would start
   */
  readonly term: number;
}

/** AppendEntries (section 5.3). Without entries, it probes whether the logs match. */
export interface AppendEntries extends Envelope {
  readonly type: 'append';
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly RaftEntry[];
  readonly commit: number;
}

export interface AppendEntriesReply extends Envelope {
  readonly type: 'append-reply';
  readonly ok: boolean;
  /**
   * if `ok`, the last index at which the follower's log is known to match the leader's; otherwise
   * the `prevIndex` of the rejected append
   */
  readonly index: number;
  /** on rejection: the last index at which the follower's log may match the leader's */
  readonly hintIndex: number;
  /** on rejection: the term of the follower's log entry at `hintIndex` */
  readonly hintTerm: number;
}

export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat';
  /** the leader's commit index, capped at the last entry that the receiver is known to have */
  readonly commit: number;
  /**
   * Sequence number of this heartbeat within the term. The reply echoes the number, which tells the
   * leader that the follower was reachable after this heartbeat was sent.
   */
  readonly round: number;
  /**
   * true if the Raft group is idle, so that the follower may stop its election timer until the next
   * message or request
   */
  readonly rest: boolean;
}

export interface HeartbeatReply extends Envelope {
  readonly type: 'heartbeat-reply';
  readonly round: number;
}

export interface VoteRequest extends Envelope {
  readonly type: 'vote';
  /**
   * true for a pre-vote, which only asks whether the receiver would give its vote (thesis, section
   * 9.6)
   */
  readonly pre: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /**
   * true if the leader requested this election, so that members vote even if they have recently
   * heard from that leader
   */
  readonly transfer: boolean;
}

export interface VoteReply extends Envelope {
  readonly type: 'vote-reply';
  readonly pre: boolean;
  readonly granted: boolean;
}

export interface InstallSnapshot extends Envelope {
  readonly type: 'snapshot';
  readonly snapshot: RaftSnapshot;
}

/** The leader asks the receiver to campaign at once (thesis, section 3.10). */
export interface TimeoutNow extends Envelope {
  readonly type: 'timeout-now';
}

/** Every message that Raft members exchange. */
export type RaftMessage =
  | AppendEntries
  | AppendEntriesReply
  | Heartbeat
  | HeartbeatReply
  | VoteRequest
  | VoteReply
  | InstallSnapshot
  | TimeoutNow;

export type MessageType = RaftMessage['type'];
export type MessageOf<Type extends MessageType> = Extract<RaftMessage, { type: Type }>;

type Fields = Readonly<Record<string, unknown>>;

const BODIES: { readonly [Type in MessageType]: (m: Fields) => boolean } = {
  append: (m) =>
    isIndex(m['prevIndex']) && isIndex(m['prevTerm']) && isIndex(m['commit']) && areEntries(m),
  'append-reply': (m) =>
    typeof m['ok'] === 'boolean' &&
    isIndex(m['index']) &&
    isIndex(m['hintIndex']) &&
    isIndex(m['hintTerm']),
  heartbeat: (m) => isIndex(m['commit']) && isIndex(m['round']) && typeof m['rest'] === 'boolean',
  'heartbeat-reply': (m) => isIndex(m['round']),
  vote: (m) =>
    typeof m['pre'] === 'boolean' &&
    typeof m['transfer'] === 'boolean' &&
    isIndex(m['lastIndex']) &&
    isIndex(m['lastTerm']),
  'vote-reply': (m) => typeof m['pre'] === 'boolean' && typeof m['granted'] === 'boolean',
  snapshot: (m) => isSnapshot(m['snapshot']) && m['snapshot'].term <= (m['term'] as number),
  'timeout-now': () => true,
};

/**
 * Validates a message from the network: its shape, and the order of its entries. Payload contents
 * and format versions are not checked.
 */
export function isMessage(value: unknown): value is RaftMessage {
  if (typeof value !== 'object' || value === null) return false;
  const m = value as Fields;
  if (!isMemberId(m['from']) || !isMemberId(m['to']) || !isIndex(m['term'])) return false;
  const type = m['type'];
  if (typeof type !== 'string' || !Object.hasOwn(BODIES, type)) return false;
  return BODIES[type as MessageType](m);
}

/** Entries must follow `prevIndex` without gaps, and terms must not decrease (section 5.3). */
function areEntries(m: Fields): boolean {
  const { entries } = m;
  if (!Array.isArray(entries)) return false;
  let index = m['prevIndex'] as number;
  let term = m['prevTerm'] as number;
  for (const each of entries as unknown[]) {
    if (typeof each !== 'object' || each === null) return false;
    const entry = each as Fields;
    if (entry['index'] !== ++index || !isIndex(entry['term']) || entry['term'] < term) return false;
    if (!isIndex(entry['v']) || !isPayload(entry['data'])) return false;
    if (!isKnownKind(entry)) return false;
    term = entry['term'];
  }
  return term <= (m['term'] as number);
}

function isKnownKind(entry: Fields): boolean {
  if (entry['kind'] === 'config') return isConfiguration(entry['config']);
  return (entry['kind'] === 'data' || entry['kind'] === 'empty') && entry['config'] === undefined;
}

function isSnapshot(value: unknown): value is RaftSnapshot {
  if (typeof value !== 'object' || value === null) return false;
  const snapshot = value as Fields;
  return (
    isIndex(snapshot['v']) &&
    isIndex(snapshot['index']) &&
    isIndex(snapshot['term']) &&
    isConfiguration(snapshot['config']) &&
    isPayload(snapshot['data'])
  );
}

/** Upper limit for indexes and terms, well below where increments lose precision. */
const MAX = 2 ** 52;

function isIndex(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) < MAX;
}

function isMemberId(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 1;
}

function isPayload(value: unknown): boolean {
  return typeof value === 'string' || value instanceof Uint8Array;
}
