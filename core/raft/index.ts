// Raft as a state machine without I/O. Start with RaftNode (node.ts) and its contract, Ready
// (ready.ts). "Section" refers to the Raft paper, and "thesis" to Ongaro's dissertation.

export type { ConfigChange, Configuration } from './log/configuration.ts';
export { configurationOf, isMember, isVoter, membersOf } from './log/configuration.ts';
export type { Entry, EntryKind, HardState, MemberId, Payload, Snapshot } from './log/entry.ts';
export { entryBytes, LOG_FORMAT, NO_HARD_STATE, NOBODY, payloadBytes } from './log/entry.ts';
export { MemoryStorage } from './log/memory-storage.ts';
export type { RaftStorage } from './log/storage.ts';
export type { Message, MessageOf, MessageType } from './messages.ts';
export { isMessage } from './messages.ts';
export { RaftNode } from './node.ts';
export type { RaftLimits, RaftOptions } from './options.ts';
export { DEFAULT_LIMITS } from './options.ts';
export type { Accepted, Answer, Refusal, Refused } from './proposals.ts';
export { REFUSALS } from './proposals.ts';
export type { ReadGrant, Ready, Role, RoleStatus } from './ready.ts';
export type { MemberStatus, RaftStatus } from './status.ts';
export type { StepOutcome } from './step.ts';
