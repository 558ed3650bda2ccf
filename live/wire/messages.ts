import type { GpuWork, KeptGpus } from '../../core/gpus/kept.ts';
import type { Message } from '../../core/raft/index.ts';
import type { Grant, GrantWish, HostEnvironment } from '../grants/grant.ts';
import type { Delta, KernelMeta, LogEntry, Unreplicated } from '../log/entries.ts';
import type { PinFields } from '../log/pins.ts';
import type { AppliedEntry, DecidedCell, HistoryReport, OpenCell } from '../log/summaries.ts';
import type { ForkAnswer, ForkRequest } from './fork.ts';
import type { PortStep } from './forward.ts';
import type { LeadershipRequest } from './leadership.ts';
import type { UnfitGpu } from './unfit-gpu.ts';

export type { AppliedEntry, DecidedCell, OpenCell };

/**
 * Version of the protocol between gateway and agents, and among agents. A message is a JSON head,
 * whose `t` names its kind, followed by binary frames for some kinds. Every link begins with a
 * hello that carries this version. A newer version is refused with an explanation.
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
  /**
   * Starts a replica. `members` are the initial members, or the current ones if `joins`. Answered
   * once the Raft member exists; `replica-ready` or `replica-failed` follows for its process.
   */
  | {
      t: 'start-replica';
      meta: KernelMeta;
      member: number;
      members: readonly MemberAddress[];
      joins: boolean;
      /** The member must already exist on the host: an empty log must not replace its own. */
      wakes?: boolean;
      /** Start the process at low priority, as for a standby. */
      niced: boolean;
      /** Name of the prewarmed process to use, or ''. */
      pooled: string;
    }
  /** Ends the process and keeps the log; see `Replica.rest`. */
  | { t: 'rest-replica'; kernel: string; member: number; force?: boolean }
  /**
   * Saves the log's current state to the store. Answered by SaveAnswer once the log records the
   * save. Fails with the store's error, or if the host has no store.
   */
  | { t: 'save-replica'; kernel: string; member: number }
  /** Answered by StateReport (by nothing in 0.2) once all changes are logged and verified. */
  | { t: 'flush-replica'; kernel: string; member: number }
  /** Gives the new kernel `to` this kernel's blobs on `hosts`. Answered by ForkedState. */
  | ({
      t: 'fork-replica';
      kernel: string;
      member: number;
      to: string;
      hosts: readonly string[];
    } & ForkSource)
  /** Ends the process and Raft member and deletes their files. `closed`: the kernel has ended. */
  | { t: 'stop-replica'; kernel: string; member: number; closed?: true }
  /** Answered when committed or refused. The agent forwards the entries to the Raft leader. */
  | { t: 'propose'; kernel: string; entries: readonly LogEntry[] }
  /**
   * Adds `member` as learner, waits until it has caught up, promotes it, then removes `replaces`.
   */
  | { t: 'change-members'; kernel: string; add?: MemberAddress; remove?: number }
  /**
   * Rebuilds the kernel from this host's copy of the log alone, as a Raft group whose only member
   * is `as`. Answered once that member exists.
   */
  | { t: 'recover-replica'; kernel: string; member: number; as: number }
  /**
   * Recreates a kernel whose logs are gone from the store, as a group of one member. Answered by
   * RestoreAnswer once the member exists; `replica-ready` or `replica-failed` follows.
   */
  | ({ t: 'restore-replica'; pooled: string } & Beginning)
  /** Answered by StoredKernel, or nothing when the store has no such kernel. */
  | { t: 'stored-kernel'; kernel: string }
  /** Answered by WorkspaceSight: whether the host sees this marker file of `nbos doctor`. */
  | { t: 'see-workspace'; mark: string }
  /** Sends interrupt_request on the control channel, then SIGINT if there is no reply. */
  | { t: 'interrupt'; kernel: string; member: number }
  /**
   * Only for agents with `suspends` in their hello. Answered by SuspendAnswer; see
   * `park-execution`.
   */
  | { t: 'suspend-cell'; kernel: string; member: number; attempt: number; mostMb: number }
  /** Answered by ResumeAnswer once the cell has its GPUs back and is running. */
  | { t: 'resume-cell'; kernel: string; member: number; attempt: number }
  | { t: 'start-pooled'; pooled: string; spec: string; argv: readonly string[] }
  | { t: 'stop-pooled'; pooled: string }
  /** Resends the kernel's outputs from number `from` on, as `output` notices. */
  | { t: 'resend-outputs'; kernel: string; from: number }
  /** Answered by PortAnswer. */
  | { t: 'forward-port'; kernel: string; request: PortStep }
  | { t: 'report' }
  /** Answered by the names of the unassigned prewarmed processes. */
  | { t: 'list-pooled' }
  | { t: 'fault'; fault: AgentFault };

export type ForkSource = Pick<ForkRequest, 'at' | 'force'>;

/** A fork's variables, and the execution count that it continues from. */
export interface ForkedState extends Pick<ForkAnswer, 'when' | 'notes'> {
  delta: Delta;
  count: number;
}

/** `usedMb`: GPU memory without contexts; left out where CUDA has not started. */
export type SuspendAnswer = { usedMb?: number | undefined } & (
  | { devices: readonly number[] }
  | { refused: 'busy' | 'large' | 'unparkable'; reason?: string }
);

export interface ResumeAnswer {
  /** false: the cell has ended, or was asked to suspend meanwhile */
  isResumed: boolean;
  cards?: GpuWork | undefined;
}

/** Parameters for recreating a kernel's log from the store. */
export interface Beginning {
  meta: KernelMeta;
  member: number;
  /** Highest known index of the lost log. */
  beyond: number;
  /** Index of the last RESET. State saved before it is obsolete. */
  after: number;
  /** Start with empty state, whatever the store has. */
  empty: boolean;
  /** The store has states named by `%keep`, which even an empty kernel keeps. */
  hasNamedStates?: boolean | undefined;
  /** The kernel was archived, so finding nothing in the store is an error. */
  isStored?: boolean;
  /** Cells that have not started and that the gateway will start later. */
  waiting: readonly number[];
}

/** Where the state of a restored kernel came from. */
export interface Begun {
  /** Index of the lost log at which the state was saved, or -1 if the state is empty. */
  index: number;
  /** name of the store, '' for none */
  store: string;
}

export interface RestoreAnswer extends Begun {
  report: KernelReport;
}

/** The facts about a kernel that are known even when only the store has it. */
export type StoredKernel = Pick<
  KernelReport,
  'meta' | 'applied' | 'epoch' | 'executor' | 'nextCell' | 'nextAttempt' | 'count'
> &
  Partial<
    Pick<
      KernelReport,
      | 'members'
      | 'unreplicated'
      | 'pinned'
      | 'pinKinds'
      | 'stateBytes'
      | 'historyBytes'
      | 'hasNamedStates'
      | 'resetAt'
      | 'activeAt'
    >
  > & {
    /** The kernel was restarted while archived, so its saved state must not be restored. */
    beginsEmpty?: boolean;
    /** The kernel was on hosts, which may have ended since. */
    wasAwake?: boolean;
  };

/** Whether a host sees a marker file in its workspace. `unknown`: it has no such directory. */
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
   * Lists all hosts. Sent first after a hello, and again on every change. `revoked`: revoked public
   * keys. `grants`: this gateway answers `want-grant`.
   */
  | { t: 'hosts'; hosts: readonly HostAddress[]; revoked?: readonly string[]; grants?: true }
  /** The answer to `want-grant`, with one of `grant` and `refusal`. It may hold secrets. */
  | { t: 'grant'; id: number; grant?: Grant; refusal?: string }
  /** The environments to pull and prewarm. Sent after each hello and on every change. */
  | { t: 'environments'; all: readonly HostEnvironment[] }
  /**
   * A client's message for the kernel's process. Frames: header, parent, metadata, content,
   * buffers…
   */
  | { t: 'to-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  /**
   * All clients have the outputs up to `upTo`, so the agent may discard those of ended cells. The
   * gateway has sent the replies of cells decided up to log index `replied`.
   */
  | { t: 'outputs-seen'; kernel: string; upTo: number; replied?: number }
  /** Heartbeat. `moves`: kernels are migrating away from this host, which is shutting down. */
  | { t: 'gateway-beat'; at: number; moves?: boolean };

export interface HostAddress {
  host: string;
  /** tcp endpoint of its peer socket */
  peer: string;
  /** its CURVE public key, Z85 */
  key: string;
}

// Agent → gateway.

/** The notices of one event loop iteration, in order. None of them has frames. */
export interface ManyNotices {
  t: 'many';
  notices: readonly AgentNotice[];
}

/** Flow control marker: the output bytes sent so far. The gateway echoes it unchanged. */
export type OutputMark = { t: 'output-mark'; bytes: number };

/** Health metrics of an agent and its machine. */
export interface HostVitals {
  /** Free space on the disk with the logs and blobs, or -1 if unknown. */
  diskFreeBytes: number;
  /** Longest disk sync of the logs since the last report. */
  syncMs: number;
  /** Longest event loop delay since the last report. */
  loopLateMs: number;
  /** Resident memory of the agent's own process. */
  memoryBytes: number;
  /** Number of replicas stopped by a failure, such as a full disk. */
  stopped: number;
  /** How often this agent has found that the store lost kernel state. */
  storeLosses?: number;
  /** Whether this host can reach the standby gateway. Absent with a single gateway. */
  reachesStandby?: boolean;
  /** As in AgentHello. An agent may learn this only when it starts its first container. */
  unguardedGpus?: string;
}

export type AgentNotice =
  | AgentHello
  | {
      t: 'agent-beat';
      at: number;
      positions: readonly KernelPosition[];
      vitals?: HostVitals;
      /** Absent when all GPUs are healthy. */
      unfitGpus?: readonly UnfitGpu[];
      /** The agent is shutting down and wants its kernels moved to other hosts. */
      leaves?: true;
      /** The host is taken away when `at` reaches this value. */
      timeLimitMs?: number;
    }
  | { t: 'replica-ready'; kernel: string; member: number; pid: number }
  | { t: 'replica-failed'; kernel: string; member: number; code: string; message: string }
  /** The replica's process has died. The agent restarts it, and `replica-ready` follows. */
  | { t: 'process-died'; kernel: string; member: number; exit: string }
  /** A process is about to start. Repeated until `grant` comes. */
  | { t: 'want-grant'; id: number; wish: GrantWish }
  | { t: 'pooled-ready'; pooled: string }
  | { t: 'pooled-failed'; pooled: string; message: string }
  /**
   * An entry was applied; Teller decides which member reports it. SUBMIT and START usually travel
   * in the answer to their proposal, so a cell costs one message of this kind, for its END.
   */
  | { t: 'applied'; kernel: string; member: number; index: number; entry: AppliedEntry }
  /**
   * The executor gave the cell back without running any of it, for example for lack of a GPU. Every
   * member sends this once the YIELD commits; the first counts. `gpus`: how many GPUs the cell
   * needs.
   */
  | { t: 'yielded'; kernel: string; cell: number; attempt: number; member: number; gpus?: number }
  /**
   * An iopub message, sent once and in order. `seq` counts per kernel, across cells and executors.
   * This replica has no output between `after` and `seq`. `cell` is -1 if the parent is not a
   * cell's request. Frames as for `to-kernel`.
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
  /** A reply on shell or control, or an input request on stdin. */
  | { t: 'from-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  | { t: 'lost-quorum'; kernel: string; member: number }
  | ({ t: 'kernel-state'; kernel: string; savedMs: number } & StateReport);

/** `skipped`: nothing has failed, but some units could not be compared. */
export type Verification = 'pending' | 'passed' | 'skipped' | 'failed';

/** How much of a kernel's state is saved. Only the executor knows the last three fields. */
export interface StateReport extends PinFields, HistoryReport {
  unreplicated: readonly Unreplicated[];
  stateBytes: number;
  /** a saved variable that the process could not load, with the error */
  unloaded?: string | undefined;
  /** Absent when verification is off, and from agents of 0.2. */
  verification?: Verification | undefined;
  /** The process has imported libraries whose replication is untested. */
  hasUntested?: boolean | undefined;
}

/** An agent's first message on each connection: its identity, capacity and kernels. */
export interface AgentHello {
  t: 'hello';
  v: number;
  host: string;
  pid: number;
  peer: string;
  key: string;
  /** Proof that the agent holds `key`; see keyProof. */
  proof?: string;
  /** The agent may fail over to another gateway. */
  hasOtherGateways?: boolean;
  /** The agent asks for grants, and can run kernels as these accounts. Absent in 0.1. */
  grants?: 'any-account' | 'own-account';
  /** False if its kernels are plain processes. Agents before 0.3.0 leave it out. */
  hasContainers?: boolean | undefined;
  /** The agent can suspend a running cell. */
  suspends?: boolean;
  /** The kernels' workspace directory, if the gateway should compare it across hosts. */
  workspace?: string;
  /** URL of the agent's store from `sharedUrl`, or 'none'. Absent in 0.1. */
  store?: string;
  gpus: number;
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
  /** Why this host cannot enforce GPU leases. */
  unguardedGpus?: string;
  kernels: readonly KernelReport[];
  pooled: readonly string[];
}

export type ProcessState = 'starting' | 'ready' | 'behind' | 'dead' | 'resting';

/** A replica's status, as sent in heartbeats. */
export interface KernelPosition {
  kernel: string;
  member: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate';
  applied: number;
  /**
   * `ready`: usable and up to date. `behind`: loading newer state. `resting`: no process runs until
   * the gateway asks for one.
   */
  process: ProcessState;
  pid: number;
  /** Text for users on what the process is doing during a slow load of variables. */
  loading?: string;
  /** Text for users on why the process does not start. The log works, and the agent retries. */
  startFailure?: string;
  /** Progress of saving to the store. Only from the leader, and only if there is a store. */
  store?: { saved: boolean; since: number; bytes: number };
  /** How long the running cell's GPUs have been idle. Absent while they are busy. */
  gpuIdleMs?: number;
  /** Memory of the running cell's unshared GPUs, as the driver reported it seconds ago. */
  gpuMemory?: { usedMb: number; totalMb: number };
  /** The GPUs on which the process keeps state. Absent until CUDA has started in it. */
  kept?: KeptGpus;
  /** The running cell is suspended and holds no GPUs. */
  isSuspended?: boolean;
  /** total time for which its running cell has been suspended; left out by agents of 0.2.0 */
  suspendedMs?: number;
  /** the part of `suspendedMs` that belongs to the current suspension */
  suspensionMs?: number;
}

/** How the agent has checked the store's copy. Agents of 0.1 answer nothing, and check nothing. */
export interface SaveAnswer {
  checked: 'listed' | 'read-back';
}

/** All that an agent knows of a kernel. A restarted gateway rebuilds its state from these. */
export interface KernelReport extends KernelPosition, StateReport {
  meta: KernelMeta;
  members: readonly MemberAddress[];
  leader: number;
  epoch: number;
  /** member of the last START, 0 before the first */
  executor: number;
  nextCell: number;
  nextAttempt: number;
  /** Latest execution count. */
  count: number;
  /** index of its last RESET, where there was one */
  resetAt?: number;
  /** when its last cell was started, ms since the epoch */
  activeAt?: number;
  /** Accepted cells without an END or ABORT yet, oldest first. */
  open: readonly OpenCell[];
  /** The latest decided cells, at most 64, for clients that missed the reply. */
  decided: readonly DecidedCell[];
  outputs: { first: number; next: number; seen: number; replied?: number };
}

// Agent ↔ agent.

/** Asks a standby for fingerprints of these units, as its log has them at `index` or later. */
export interface DescribeRequest {
  kernel: string;
  index: number;
  ids: readonly string[];
  /** A migration or hibernation is waiting, so even a spare standby loads the units. */
  isUrgent: boolean;
}

export type PeerMessage =
  /** `proof` shows that the sender holds `key`, as in AgentHello. */
  | { t: 'peer-hello'; v: number; host: string; key?: string; proof?: string }
  /** Heartbeat. `gatewayMs`: time since the sender heard from the gateway; absent if never. */
  | {
      t: 'peer-beat';
      at: number;
      echo: number;
      resting: readonly string[];
      gatewayMs?: number;
      takesLarge?: boolean;
      describes?: boolean;
    }
  /** A batch of messages for several Raft groups. Payloads follow as frames. */
  | { t: 'raft'; groups: readonly { kernel: string; messages: readonly Message[] }[] }
  | { t: 'forward'; id: number; kernel: string; entries: readonly LogEntry[] }
  /** Like `forward`, with one frame per entry, which the receiver can parse incrementally. */
  | { t: 'forward-large'; id: number; kernel: string }
  /** `leader`: host of the leader as far as the sender knows, or ''. */
  | { t: 'forwarded'; id: number; ok: boolean; code: string; leader: string }
  /** Only for agents with `describes` in their heartbeats. */
  | ({ t: 'describe'; id: number } & DescribeRequest)
  /** One frame with the fingerprints, or none when no process there can load the units. */
  | { t: 'described'; id: number }
  /**
   * Asks which of these blobs the receiver lacks; it keeps the others for a while. A receiver on
   * the same disk hard-links the missing ones from `folder` instead of having them sent. For a
   * fork, it first hard-links those that it has of the kernel `origin`.
   */
  | {
      t: 'offer-blobs';
      id: number;
      kernel: string;
      hashes: readonly string[];
      folder?: string;
      origin?: string;
    }
  /** `far`: the sender could not reach any of the files in `folder`. */
  | { t: 'wanted-blobs'; id: number; missing: readonly string[]; far?: boolean }
  /** One frame: the chunk at `offset`. */
  | { t: 'blob'; kernel: string; hash: string; offset: number; total: number }
  /** Acknowledges a written chunk. Only a window of chunks may be unacknowledged. */
  | { t: 'blob-ack'; kernel: string; hash: string; offset: number }
  | { t: 'blob-stored'; kernel: string; hash: string; ok: boolean; message: string }
  /** Answered by chunks, or `blob-stored` with ok false when it is not there. */
  | { t: 'want-blob'; kernel: string; hash: string };
