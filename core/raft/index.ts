// Raft as a state machine without I/O. Start with RaftNode (node.ts) and its contract, Ready
// (ready.ts). "Section" refers to the Raft paper, and "thesis" to Ongaro's dissertation.

export type { ConfigChange, Configuration } from './configuration.ts';
export { configurationOf, isMember, isVoter, membersOf } from './configuration.ts';
export type { Entry, EntryKind, HardState, MemberId, Payload, Snapshot } from './entry.ts';
export { entryBytes, LOG_FORMAT, NO_HARD_STATE, NOBODY, payloadBytes } from './entry.ts';
export { MemoryStorage } from './memory-storage.ts';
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
export type { RaftStorage } from './storage.ts';
