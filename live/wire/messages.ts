import type { CardWork, KeptCards } from '../../core/cards/kept.ts';
import type { Message } from '../../core/raft/index.ts';
import type { Grant, GrantWish, HostEnvironment } from '../grants/grant.ts';
import type { KernelMeta, LogEntry, Unreplicated } from '../log/entries.ts';
import type { AppliedEntry, DecidedCell, OpenCell } from '../log/summaries.ts';
import type { LeadershipRequest } from './leadership.ts';
import type { UnfitGpu } from './unfit-gpu.ts';

export type { AppliedEntry, DecidedCell, OpenCell };

/**
 * Everything said between gateway and agents and among agents. A message is a JSON head, `t` names
 * its kind, followed by binary frames where the kind has them. Every link begins with `hello`,
 * which carries the format's version; a newer one is refused with a message.
 */
export const WIRE_FORMAT = 1;

/** A replica's Raft member and the host it is on. */
export interface MemberAddress {
  member: number;
  host: string;
}

// Gateway → agent: requests, each answered by {ok: true, …} or {ok: false, code, message}.

export type GatewayRequest =
  | LeadershipRequest
  /** `members`: all first members with their hosts, or the current ones when `joins`. Answered once
   * the Raft member exists; `replica-ready` or `replica-failed` follows when its process is usable.
   * */
  | {
      t: 'start-replica';
      meta: KernelMeta;
      member: number;
      members: readonly MemberAddress[];
      joins: boolean;
      /** The member must be on the host already: an empty log must not take the place of its own. */
      wakes?: boolean;
      /** a standby's process starts with less priority */
      niced: boolean;
      /** pooled process to take, or '' */
      pooled: string;
    }
  /** Ends the process and keeps the log; see `Replica.rest`. */
  | { t: 'rest-replica'; kernel: string; member: number; force?: boolean }
  /**
   * Answered once all that its log holds now is in the store, and the log says so: SaveAnswer.
   * Rejects as the store says, and when there is none.
   */
  | { t: 'save-replica'; kernel: string; member: number }
  /** Answered once the log has what the executor holds on its cards; see `Replica.flush`. */
  | { t: 'flush-replica'; kernel: string; member: number }
  /**
   * Ends process and Raft member, and removes its files; `closed`: the kernel is no more at all.
   */
  | { t: 'stop-replica'; kernel: string; member: number; closed?: true }
  /** Answered when committed (or refused); forwarded to the leader by the agent asked. */
  | { t: 'propose'; kernel: string; entries: readonly LogEntry[] }
  /**
   * Adds `member` as learner, waits until it has caught up, promotes it, then removes `replaces`.
   */
  | { t: 'change-members'; kernel: string; add?: MemberAddress; remove?: number }
  /**
   * What this host has of the log is all of it from now on, in a group of one member numbered `as`.
   * Answered once that member exists.
   */
  | { t: 'recover-replica'; kernel: string; member: number; as: number }
  /**
   * Begins a kernel anew, whose logs are gone, as a group of this one member: with what the store
   * has of it, see Beginning. Answered by RestoreAnswer once the member exists; `replica-ready` or
   * `replica-failed` follows.
   */
  | ({ t: 'restore-replica'; pooled: string } & Beginning)
  /** Answered by StoredKernel, or nothing when the store has no such kernel. */
  | { t: 'stored-kernel'; kernel: string }
  /** Answered by WorkspaceSight: whether a file of that name, a mark of `nbos doctor`, is seen. */
  | { t: 'see-workspace'; mark: string }
  /** interrupt_request on control, SIGINT when it is not answered. */
  | { t: 'interrupt'; kernel: string; member: number }
  /** Only to agents whose hello `suspends`. Answered by SuspendAnswer; see `park-execution`. */
  | { t: 'suspend-cell'; kernel: string; member: number; attempt: number; mostMb: number }
  /** Answered by ResumeAnswer once the cell has its cards back, and its code runs. */
  | { t: 'resume-cell'; kernel: string; member: number; attempt: number }
  | { t: 'start-pooled'; pooled: string; spec: string; argv: readonly string[] }
  | { t: 'stop-pooled'; pooled: string }
  /** Sends again the outputs of the kernel numbered `from` and later, as `output`. */
  | { t: 'resend-outputs'; kernel: string; from: number }
  | { t: 'report' }
  /** Answered by the names of the processes that wait for a kernel. */
  | { t: 'list-pooled' }
  | { t: 'fault'; fault: AgentFault };

/** `usedMb`: GPU memory without contexts; left out where CUDA has not started. */
export type SuspendAnswer = { usedMb?: number | undefined } & (
  | { devices: readonly number[] }
  | { refused: 'busy' | 'large' | 'unparkable' }
);

export interface ResumeAnswer {
  /** false: the cell has ended, or was asked to suspend meanwhile */
  isResumed: boolean;
  cards?: CardWork | undefined;
}

/** How a kernel is to begin anew. */
export interface Beginning {
  meta: KernelMeta;
  member: number;
  /** highest index of the lost log that anybody knows of */
  beyond: number;
  /** index of its last RESET: what was saved before it is not the kernel's any more */
  after: number;
  /** with empty state, whatever the store has */
  empty: boolean;
  /** the kernel was moved to the store: finding nothing there is an error */
  isStored?: boolean;
  /** cells that have not started and will be asked for again */
  waiting: readonly number[];
}

/** What became of it. */
export interface Begun {
  /** index of the lost log at which its table was saved, -1 when the state is empty */
  index: number;
  /** name of the store, '' for none */
  store: string;
}

export interface RestoreAnswer extends Begun {
  report: KernelReport;
}

/** What is known of a kernel for sure, also of one that only the store knows. */
export type StoredKernel = Pick<
  KernelReport,
  'meta' | 'applied' | 'epoch' | 'executor' | 'nextCell' | 'nextAttempt' | 'count'
> &
  Partial<
    Pick<
      KernelReport,
      'members' | 'unreplicated' | 'pinned' | 'stateBytes' | 'resetAt' | 'activeAt'
    >
  > & {
    /** it was restarted while it was in the store only */
    beginsEmpty?: boolean;
  };

/** Whether a host sees a file in the folder that its kernels work in; unknown: it is not there. */
export interface WorkspaceSight {
  sees: 'yes' | 'no' | 'unknown';
}

export type AgentFault =
  | { kind: 'kill-replica'; kernel: string; member: number }
  | { kind: 'fail-next'; kernel: string }
  | { kind: 'yield-next'; kernel: string; times: number }
  | { kind: 'disconnect'; forMs: number }
  | { kind: 'slow'; delayMs: number; forMs: number }
  | { kind: 'disk-full'; forMs: number };

// Gateway → agent, without an answer.

export type GatewayNotice =
  /**
   * First word to an agent that said hello: who else there is. Sent again when that changes.
   * `revoked`: public keys of hosts that were shut out for good. `grants`: it answers `want-grant`.
   */
  | { t: 'hosts'; hosts: readonly HostAddress[]; revoked?: readonly string[]; grants?: true }
  /** The answer to `want-grant`, with one of `grant` and `refusal`. It may hold secrets. */
  | { t: 'grant'; id: number; grant?: Grant; refusal?: string }
  /** What the host pulls and prewarms; after each hello, and when it changes. */
  | { t: 'environments'; all: readonly HostEnvironment[] }
  /**
   * A client's message for the kernel's process. Frames: header, parent, metadata, content,
   * buffers…
   */
  | { t: 'to-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  /**
   * All clients have outputs up to this number; the agent may forget those of ended cells. The
   * replies of cells that the log decided up to index `replied` have left.
   */
  | { t: 'outputs-seen'; kernel: string; upTo: number; replied?: number }
  /** `moves`: kernels are on their way from this host, which is to end, to others */
  | { t: 'gateway-beat'; at: number; moves?: boolean };

export interface HostAddress {
  host: string;
  /** tcp endpoint of its peer socket */
  peer: string;
  /** its CURVE public key, Z85 */
  key: string;
}

// Agent → gateway.

/** What was said in one turn of the agent's loop, in order; none of it has frames. */
export interface ManyNotices {
  t: 'many';
  notices: readonly AgentNotice[];
}

/** So many bytes of outputs were sent before this message. The gateway sends it back as it is. */
export type OutputMark = { t: 'output-mark'; bytes: number };

/** How an agent and its machine are. */
export interface HostVitals {
  /** where its logs and files are; -1: not known */
  diskFreeBytes: number;
  /** longest sync of the logs since the last word, ms */
  syncMs: number;
  /** the latest that a timer of its loop was since the last word, ms */
  loopLateMs: number;
  /** of the agent's process alone */
  memoryBytes: number;
  /** replicas that stopped, as on a full disk */
  stopped: number;
  /** how often this agent has found that the store lost something of a kernel */
  storeLosses?: number;
  /** as in the hello; an agent may find this out only with its first container */
  unguardedGpus?: string;
}

export type AgentNotice =
  | AgentHello
  | {
      t: 'agent-beat';
      at: number;
      positions: readonly KernelPosition[];
      vitals?: HostVitals;
      /** left out: all are well */
      unfitGpus?: readonly UnfitGpu[];
      /** the agent was asked to end: its kernels are to go elsewhere */
      leaves?: true;
    }
  | { t: 'replica-ready'; kernel: string; member: number; pid: number }
  | { t: 'replica-failed'; kernel: string; member: number; code: string; message: string }
  /** Its process is gone; the agent starts it again and `replica-ready` follows. */
  | { t: 'process-died'; kernel: string; member: number; exit: string }
  /** A process is about to start. Repeated until `grant` comes. */
  | { t: 'want-grant'; id: number; wish: GrantWish }
  | { t: 'pooled-ready'; pooled: string }
  | { t: 'pooled-failed'; pooled: string; message: string }
  /**
   * An entry was applied; see Teller for who says so. SUBMIT and START usually travel in the answer
   * to their proposal, so a cell costs one message of this kind: its END.
   */
  | { t: 'applied'; kernel: string; member: number; index: number; entry: AppliedEntry }
  /**
   * The target could not take it: no GPU, or told to. Nothing of it ran. Told by every member once
   * the YIELD is committed; the first one counts. `gpus`: the cell needs so many.
   */
  | { t: 'yielded'; kernel: string; cell: number; attempt: number; member: number; gpus?: number }
  /**
   * A message on iopub, in order, each once. `seq` counts per kernel across cells and executors; of
   * this replica nothing lies between it and `after`. `cell` is -1 when its parent is not a cell's
   * request. Frames as of `to-kernel`.
   */
  | {
      t: 'output';
      kernel: string;
      member: number;
      seq: number;
      after: number;
      cell: number;
      attempt: number;
    }
  /** An answer on shell or control, or a question on stdin. */
  | { t: 'from-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  | { t: 'lost-quorum'; kernel: string; member: number }
  | {
      t: 'kernel-state';
      kernel: string;
      unreplicated: readonly Unreplicated[];
      pinned: readonly string[];
      stateBytes: number;
      savedMs: number;
    };

export interface AgentHello {
  t: 'hello';
  v: number;
  host: string;
  pid: number;
  peer: string;
  key: string;
  /** that it holds `key`; see keyProof */
  proof?: string;
  /** it may turn to another gateway */
  hasOtherGateways?: boolean;
  /** it asks for grants, and which accounts it can run kernels as; agents of 0.1 do not */
  grants?: 'any-account' | 'own-account';
  /** it can suspend a running cell */
  suspends?: boolean;
  /** folder that its kernels work in, where that must be looked at */
  workspace?: string;
  /** the URL of its store as `sharedUrl` gives it, or 'none'; agents of 0.1 leave it out */
  store?: string;
  gpus: number;
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
  /** why nothing keeps kernels from its GPUs, where something could */
  unguardedGpus?: string;
  kernels: readonly KernelReport[];
  pooled: readonly string[];
}

export type ProcessState = 'starting' | 'ready' | 'behind' | 'dead' | 'resting';

export interface KernelPosition {
  kernel: string;
  member: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate';
  applied: number;
  /**
   * of the process: starting, ready (usable and in step), behind (being brought in step), dead;
   * resting: there is to be none until the gateway asks for it
   */
  process: ProcessState;
  pid: number;
  /** what the process is doing while it is slow to load variables, for people */
  loading?: string;
  /**
   * where the kernel's state in the store stands; only of the leader, and where there is a store
   */
  store?: { saved: boolean; since: number; bytes: number };
  /** the GPUs that its running cell holds have done nothing for so long; left out: they work */
  gpuIdleMs?: number;
  /** of the whole GPUs that its running cell holds, as the driver told a few seconds ago */
  gpuMemory?: { usedMb: number; totalMb: number };
  /** what the process keeps of the host's GPUs; left out until CUDA has started in it */
  kept?: KeptCards;
  /** its cell stands still, and holds no GPUs */
  isSuspended?: boolean;
}

/** How the agent has checked the store's copy. Agents of 0.1 answer nothing, and check nothing. */
export interface SaveAnswer {
  checked: 'listed' | 'read-back';
}

/** All that an agent knows of a kernel: from these a gateway without any memory goes on. */
export interface KernelReport extends KernelPosition {
  meta: KernelMeta;
  members: readonly MemberAddress[];
  leader: number;
  epoch: number;
  /** member of the last START, 0 before the first */
  executor: number;
  nextCell: number;
  nextAttempt: number;
  /** last execution count given */
  count: number;
  /** index of its last RESET, where there was one */
  resetAt?: number;
  /** when its last cell was started, ms since the epoch */
  activeAt?: number;
  /** accepted and undecided, oldest first */
  open: readonly OpenCell[];
  /** the latest decided ones, for clients that missed the reply; at most 64 */
  decided: readonly DecidedCell[];
  outputs: { first: number; next: number; seen: number; replied?: number };
  unreplicated: readonly Unreplicated[];
  pinned: readonly string[];
  stateBytes: number;
}

// Agent ↔ agent.

export type PeerMessage =
  /** `proof`: that it holds `key`, as of AgentHello */
  | { t: 'peer-hello'; v: number; host: string; key?: string; proof?: string }
  /** `gatewayMs`: since the sender heard the gateway; left out when it never has */
  | {
      t: 'peer-beat';
      at: number;
      echo: number;
      resting: readonly string[];
      gatewayMs?: number;
      takesLarge?: boolean;
    }
  /** Messages of several Raft groups in one frame's worth; payload bytes follow as frames. */
  | { t: 'raft'; groups: readonly { kernel: string; messages: readonly Message[] }[] }
  | { t: 'forward'; id: number; kernel: string; entries: readonly LogEntry[] }
  /** The same with one frame for each entry, which the receiver can parse in pieces. */
  | { t: 'forward-large'; id: number; kernel: string }
  /** `leader`: the host it knows of, '' for none */
  | { t: 'forwarded'; id: number; ok: boolean; code: string; leader: string }
  /**
   * Which of these does the other side not have? What it has it keeps for a while. `folder` has
   * them as files: who is on the same disk links them in instead of having them sent.
   */
  | { t: 'offer-blobs'; id: number; kernel: string; hashes: readonly string[]; folder?: string }
  /** `far`: none of the files in `folder` could be reached */
  | { t: 'wanted-blobs'; id: number; missing: readonly string[]; far?: boolean }
  /** One frame: the chunk at `offset`. */
  | { t: 'blob'; kernel: string; hash: string; offset: number; total: number }
  /** The chunk is written, the next may come: at most a window of them is on the way. */
  | { t: 'blob-ack'; kernel: string; hash: string; offset: number }
  | { t: 'blob-stored'; kernel: string; hash: string; ok: boolean; message: string }
  /** Answered by chunks, or `blob-stored` with ok false when it is not there. */
  | { t: 'want-blob'; kernel: string; hash: string };
