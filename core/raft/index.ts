// Raft as a state machine without I/O. Start with RaftNode (node.ts) and its contract, Ready
// (ready.ts). "Section" refers to the Raft paper, and "thesis" to Ongaro's dissertation.

export type { ConfigChange, Configuration } from './log/configuration.ts';
export { allMemberIds, configurationOf, isMember, isVoter } from './log/configuration.ts';
export type {
  EntryKind,
  HardState,
  MemberId,
  Payload,
  RaftEntry,
  RaftSnapshot,
} from './log/entry.ts';
export { entryBytes, LOG_FORMAT, NO_HARD_STATE, NO_MEMBER, payloadBytes } from './log/entry.ts';
export { MemoryStorage } from './log/memory-storage.ts';
export type { RaftStorage } from './log/storage.ts';
export type { MessageOf, MessageType, RaftMessage } from './messages.ts';
export { isMessage } from './messages.ts';
export { RaftNode } from './node.ts';
export type { RaftLimits, RaftOptions } from './options.ts';
export { DEFAULT_LIMITS } from './options.ts';
export type {
  ProposalAccepted,
  ProposalRefusal,
  ProposalRefused,
  ProposalResult,
} from './proposals.ts';
export { PROPOSAL_REFUSALS } from './proposals.ts';
export type { GrantedReadIndex, RaftRoleStatus, Ready, Role } from './ready.ts';
export type { FollowerReplicationStatus, RaftStatus } from './status.ts';
export type { StepOutcome } from './step.ts';
