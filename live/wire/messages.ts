import type { GpuWork, KeptGpus } from '../../core/gpus/kept.ts';
import type { Message } from '../../core/raft/index.ts';
import type { Grant, GrantWish, HostEnvironment } from '../grants/grant.ts';
import type { Delta, KernelMeta, LogEntry, StartOffer, Unreplicated } from '../log/entries.ts';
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
      /**
       * Wakes a replica that must already be on the host. If the replica is missing, the request
       * fails instead of creating an empty Raft log under the same member id.
       */
      wakes?: boolean;
      /** Start the process at low priority, as for a standby. */
      niced: boolean;
      /** Name of the prewarmed process to use, or ''. */
      pooled: string;
    }
  /** Ends the replica's kernel process, but keeps its Raft log; see `Replica.rest`. */
  | { t: 'rest-replica'; kernel: string; member: number; force?: boolean }
  /**
   * Saves the log's current state to the store. Answered by SaveAnswer once the log records the
   * save. Fails with the store's error, or if the host has no store.
   */
  | { t: 'save-replica'; kernel: string; member: number }
  /**
   * Waits until all changes to the kernel's variables are in the Raft log and verified. Answered by
   * StateReport, or by an empty answer from agents of version 0.2.
   */
  | { t: 'flush-replica'; kernel: string; member: number }
  /**
   * Forks a kernel: makes its blobs (files of saved variables) available to the new kernel `to` on
   * each of `hosts`. Answered by ForkedState.
   */
  | ({
      t: 'fork-replica';
      kernel: string;
      member: number;
      to: string;
      hosts: readonly string[];
    } & ForkSource)
  /** Ends the process and Raft member and deletes their files. `closed`: the kernel has ended. */
  | { t: 'stop-replica'; kernel: string; member: number; closed?: true }
  /** Proposes log entries through the kernel's Raft leader. Answered when committed or refused. */
  | { t: 'propose'; kernel: string; entries: readonly LogEntry[] }
  /**
   * Changes a kernel's Raft group: adds `add` as a learner, waits until it has caught up, promotes
   * it to a voter, then removes the member `remove`.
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
  /** Looks a kernel up in the store. Answered by StoredKernel, or nothing if it is not there. */
  | { t: 'stored-kernel'; kernel: string }
  /**
   * Asks whether the host's workspace contains `mark`, a test file that `nbos doctor` has created.
   * Answered by WorkspaceSight.
   */
  | { t: 'see-workspace'; mark: string }
  /** Sends interrupt_request on the control channel, then SIGINT if there is no reply. */
  | { t: 'interrupt'; kernel: string; member: number }
  /**
   * Suspends a running cell to free its GPUs, unless it uses more than `mostMb` of GPU memory. Only
   * for agents with `suspends` in their hello. Answered by SuspendAnswer.
   */
  | { t: 'suspend-cell'; kernel: string; member: number; attempt: number; mostMb: number }
  /** Answered by ResumeAnswer once the cell has its GPUs back and is running. */
  | { t: 'resume-cell'; kernel: string; member: number; attempt: number }
  | { t: 'start-pooled'; pooled: string; spec: string; argv: readonly string[] }
  | { t: 'stop-pooled'; pooled: string }
  /** Resends the kernel's outputs from number `from` on, as `output` notices. */
  | { t: 'resend-outputs'; kernel: string; from: number }
  /** One operation on a connection that is forwarded to a kernel's port. Answered by PortAnswer. */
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

/**
 * The answer to `suspend-cell`: the suspended cell's GPUs, or why suspension was refused. `usedMb`
 * is the GPU memory in use, excluding CUDA contexts; absent if CUDA has not started.
 */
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
  /** Highest index that the kernel's lost Raft log is known to have reached. */
  beyond: number;
  /** Log index of the kernel's last restart (RESET entry). State saved before it is obsolete. */
  after: number;
  /** Start with empty state, whatever the store has. */
  empty: boolean;
  /** The store has snapshots that the user named with `%keep`. They survive even an empty start. */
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
    /** The kernel was running on hosts when this entry was written. Those hosts may be gone now. */
    wasAwake?: boolean;
  };

/**
 * Whether a host sees the test file that `nbos doctor` created in the workspace. `unknown`: the
 * host has no workspace directory.
 */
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
  /**
   * The answer to `want-grant`: either the rights and secrets for a new kernel process (`grant`),
   * or the reason why the process may not start (`refusal`).
   */
  | { t: 'grant'; id: number; grant?: Grant; refusal?: string }
  /** The environments to pull and prewarm. Sent after each hello and on every change. */
  | { t: 'environments'; all: readonly HostEnvironment[] }
  /**
   * A client's message for the kernel's process. Frames: header, parent, metadata, content,
   * buffers…
   */
  | { t: 'to-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  /**
   * All clients have the outputs up to number `upTo`, so the agent may discard those of ended
   * cells. The gateway has sent the replies of all cells that ended up to log index `replied`.
   */
  | { t: 'outputs-seen'; kernel: string; upTo: number; replied?: number }
  /** Only for agents with `takesOffers` in their hello. Replaces the kernel's previous offer. */
  | ({ t: 'offer-start'; kernel: string } & StartOffer)
  /** Heartbeat. `moves`: kernels are migrating away from this host, which is shutting down. */
  | { t: 'gateway-beat'; at: number; moves?: boolean };

export interface HostAddress {
  host: string;
  /** TCP endpoint on which the host listens for other agents */
  peer: string;
  /** the host's CURVE public key, encoded in Z85 */
  key: string;
}

// Agent → gateway.

/**
 * A batch of an agent's notices from one event loop iteration, in order. None has binary frames.
 */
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
  /**
   * Why this host cannot enforce GPU leases. Repeated after the hello, because an agent may learn
   * the reason only when it starts its first container.
   */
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
      /**
       * The host's time limit: it is taken away when the agent's clock, `at`, reaches this value.
       */
      timeLimitMs?: number;
    }
  | { t: 'replica-ready'; kernel: string; member: number; pid: number }
  | { t: 'replica-failed'; kernel: string; member: number; code: string; message: string }
  /** The replica's process has died. The agent restarts it, and `replica-ready` follows. */
  | { t: 'process-died'; kernel: string; member: number; exit: string }
  /**
   * Asks for the rights and secrets of a kernel process about to start. Repeated until answered.
   */
  | { t: 'want-grant'; id: number; wish: GrantWish }
  | { t: 'pooled-ready'; pooled: string }
  | { t: 'pooled-failed'; pooled: string; message: string }
  /**
   * Reports that a Raft log entry was applied, normally from the leader (see Teller). Reports of a
   * cell's SUBMIT and START entries usually travel in the answer to their proposal, so only the END
   * entry needs a separate message.
   */
  | { t: 'applied'; kernel: string; member: number; index: number; entry: AppliedEntry }
  /**
   * The replica chosen to run a cell declined before running any code, for example for lack of a
   * GPU. Every replica sends this once the YIELD entry commits, and the gateway uses the first.
   * `gpus`: how many GPUs the cell needs.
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

/**
 * The result of comparing a kernel's variables with a copy loaded in another process. `skipped`: no
 * comparison failed, but some values could not be compared.
 */
export type Verification = 'pending' | 'passed' | 'skipped' | 'failed';

/**
 * How much of a kernel's state is saved. Only the replica that runs the cells knows `unloaded`,
 * `verification` and `hasUntested`.
 */
export interface StateReport extends PinFields, HistoryReport {
  unreplicated: readonly Unreplicated[];
  stateBytes: number;
  /** a saved variable that the process could not load, with the error */
  unloaded?: string | undefined;
  /** Result of checking the saved variables. Absent if checks are off, and in version 0.2. */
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
  /**
   * Present if the agent asks the gateway for each kernel process's rights. Says whether it can run
   * kernels as any Unix account or only as its own. Absent in version 0.1.
   */
  grants?: 'any-account' | 'own-account';
  /** False if the host runs kernels as plain processes. Absent before version 0.3.0. */
  hasContainers?: boolean | undefined;
  /** The agent can suspend a running cell. */
  suspends?: boolean;
  /** The agent understands `offer-start`. */
  takesOffers?: boolean;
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
  /**
   * Text for users on why the kernel process does not start. The replica's Raft log still works,
   * and the agent retries the start.
   */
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
  /** Total time for which the running cell has been suspended. Absent in version 0.2.0. */
  suspendedMs?: number;
  /** the part of `suspendedMs` that belongs to the current suspension */
  suspensionMs?: number;
}

/**
 * The answer to `save-replica`: whether the agent verified the saved state by listing its objects
 * or by reading them back. Agents of version 0.1 verify nothing, and send an empty answer.
 */
export interface SaveAnswer {
  checked: 'listed' | 'read-back';
}

/** All that an agent knows of a kernel. A restarted gateway rebuilds its state from these. */
export interface KernelReport extends KernelPosition, StateReport {
  meta: KernelMeta;
  members: readonly MemberAddress[];
  leader: number;
  epoch: number;
  /** Raft member id of the replica that started the latest cell; 0 before the first cell. */
  executor: number;
  nextCell: number;
  nextAttempt: number;
  /** Latest execution count. */
  count: number;
  /** Log index of the kernel's last restart (RESET entry); absent if there was none. */
  resetAt?: number;
  /** When the kernel's latest cell started, in ms since the epoch. */
  activeAt?: number;
  /** Cells that are in the Raft log but have neither ended nor been aborted, oldest first. */
  open: readonly OpenCell[];
  /** The latest cells that ended or were aborted, at most 64, for clients that missed the reply. */
  decided: readonly DecidedCell[];
  outputs: { first: number; next: number; seen: number; replied?: number };
}

// Agent ↔ agent.

/**
 * Asks a standby replica for fingerprints of the units (groups of saved values) in `ids`, as of log
 * index `index` or later, so that the saved copies can be verified.
 */
export interface DescribeRequest {
  kernel: string;
  index: number;
  ids: readonly string[];
  /** A migration or hibernation awaits the result, so even a spare standby must load the values. */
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
  /**
   * Forwards log entries to the Raft leader, one per frame, so that it can parse them one by one.
   */
  | { t: 'forward-large'; id: number; kernel: string }
  /** The result of forwarding log entries. `leader`: the Raft leader's host if known, else ''. */
  | { t: 'forwarded'; id: number; ok: boolean; code: string; leader: string }
  /** Requests fingerprints of saved values. Only for agents whose heartbeats have `describes`. */
  | ({ t: 'describe'; id: number } & DescribeRequest)
  /**
   * The answer to `describe`: one frame with the fingerprints, or no frame if no process on the
   * answering host can load the saved values.
   */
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
  /**
   * The answer to `offer-blobs`: the hashes that this host lacks. `far`: this host could not reach
   * any file in the offered `folder`, so hard-linking is not possible.
   */
  | { t: 'wanted-blobs'; id: number; missing: readonly string[]; far?: boolean }
  /** Carries one chunk of a blob in a binary frame, starting at byte `offset` of `total` bytes. */
  | { t: 'blob'; kernel: string; hash: string; offset: number; total: number }
  /** Acknowledges a written chunk. Only a window of chunks may be unacknowledged. */
  | { t: 'blob-ack'; kernel: string; hash: string; offset: number }
  | { t: 'blob-stored'; kernel: string; hash: string; ok: boolean; message: string }
  /**
   * Requests a blob. Answered by `blob` chunks, or by `blob-stored` with ok false if it is missing.
   */
  | { t: 'want-blob'; kernel: string; hash: string };
