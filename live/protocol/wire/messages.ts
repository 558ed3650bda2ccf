import type { RaftMessage } from '../../../core/raft/index.ts';
import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { GpuHandoverReport, IdleGpuState } from '../../../core/state/idle-gpu-state.ts';
import type { HostWaitCause } from '../../../core/status/wait-causes.ts';
import type { HostSetupReport } from '../grants/host-accounts-and-pythons.ts';
import type {
  GrantRequest,
  HostPrewarmEnvironment,
  KernelRightsAndSecrets,
} from '../grants/kernel-rights-and-secrets.ts';
import type {
  Delta,
  KernelMeta,
  LogEntry,
  StateUnit,
  UnreplicatedVariable,
} from '../log/entries.ts';
import type {
  AppliedEntrySummary,
  EndedCellSummary,
  UndoHistorySizeReport,
  UnfinishedCellSummary,
} from '../log/entry-and-cell-summaries.ts';
import type { PinFields } from '../log/reasons-to-keep-process.ts';
import type { StateMetadata } from '../log/undo-history-format.ts';
import type { BetweenCellGpuReason } from './between-cell-gpu.ts';
import type { ForkAnswer, ForkRequest } from './fork.ts';
import type {
  LeadershipRequest,
  LeaderVoteAnswer,
  SealedGatewayState,
} from './gateway-leadership.ts';
import type { HostGpuMemoryReport } from './gpu-memory.ts';
import type { HelperProcessFacts } from './helper-process-report.ts';
import type { PortForwardAnswer, PortForwardOperation } from './port-forward.ts';
import type { UnfitGpu } from './unfit-gpu.ts';
import type { UserLimits, UserResourceUsage } from './user-resource-usage.ts';

export type { AppliedEntrySummary, EndedCellSummary, UnfinishedCellSummary };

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

/** A request from the gateway to a host's agent. `t` names the operation. */
export type GatewayRequest =
  | LeadershipRequest
  /**
   * Starts a replica of a kernel. `members` lists the Raft group's initial members, or its current
   * members if the replica `joins` an existing group. Answered once the Raft member exists; a later
   * `replica-ready` or `replica-failed` message tells whether the kernel process has started.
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
      /** Start the kernel process at low CPU priority, as for a replica that runs no cells. */
      niced: boolean;
      /** Name of the prewarmed process to use, or ''. */
      pooled: string;
    }
  /** Ends the replica's kernel process, but keeps its Raft log; see `Replica.rest`. */
  | {
      t: 'rest-replica';
      kernel: string;
      member: number;
      force?: boolean;
      keepLevel?: number;
      /** The user has shut the kernel down, so its exit handlers run. */
      isClosed?: true;
    }
  /** Moves an idle process's memory to swap. Only for agents that report `swapFreeMb`. */
  | { t: 'page-out'; kernel: string; member: number }
  /**
   * Saves the log's current state to the store. Answered once the log records the
   * save. Fails with the store's error, or if the host has no store.
   */
  | { t: 'save-replica'; kernel: string; member: number }
  /** Waits until all changes to the kernel's variables are in the Raft log and verified. */
  | { t: 'flush-replica'; kernel: string; member: number; releasesLeftovers?: boolean }
  /**
   * Forks a kernel: makes its blobs (files of saved variables) available to the new kernel `to` on
   * each of `hosts`.
   */
  | ({
      t: 'fork-replica';
      kernel: string;
      member: number;
      to: string;
      hosts: readonly string[];
    } & ForkPointOptions)
  /** Gives a replica another notebook's variables, for the `%restore` in the cell that it runs next. */
  | {
      t: 'lend-variables';
      kernel: string;
      member: number;
      cell: number;
      state: OtherNotebookVariables;
    }
  /**
   * Stops a replica's kernel process and Raft member, and deletes their files. `closed` is set if
   * the whole kernel has ended, not just this replica. The only log of a kernel that goes on
   * becomes a kernel of its own if the store lacks a part of it, or if the gateway never used it
   * (`isUnknown`). So does a log with changes that a `recovered` kernel lacks.
   */
  | {
      t: 'stop-replica';
      kernel: string;
      member: number;
      closed?: true;
      isUnknown?: true;
      recovered?: KernelMeta['recovered'];
    }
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
   * Restores a kernel from the object store after its Raft logs are gone, as a Raft group of one
   * member. Answered once the member exists; `replica-ready` or `replica-failed` follows.
   */
  | ({ t: 'restore-replica'; pooled: string } & LogRestoreParameters)
  /** Looks a kernel up in the store. */
  | { t: 'stored-kernel'; kernel: string }
  /** Asks whether the host's workspace contains `mark`, a test file of `nbos doctor`. */
  | { t: 'see-workspace'; mark: string }
  /** Only for agents with `describesSetup` in their hello. */
  | { t: 'describe-setup' }
  /**
   * Asks for new lines of the agent's log. `received` is `next` of the previous answer, or ''. Only
   * for agents with `offersLog` in their hello.
   */
  | { t: 'read-log'; received: string }
  /** Sends interrupt_request on the control channel, then SIGINT if there is no reply. */
  | { t: 'interrupt'; kernel: string; member: number }
  /**
   * Suspends a running cell to free its GPUs, unless it uses more than `mostMb` of GPU memory. Only
   * for agents with `suspends` in their hello.
   */
  | { t: 'suspend-cell'; kernel: string; member: number; attempt: number; mostMb: number }
  /** Resumes a suspended cell. Answered once the cell has its GPUs back and runs. */
  | { t: 'resume-cell'; kernel: string; member: number; attempt: number; claim?: MemoryClaim }
  /**
   * Replaces an idle process as soon as no state would be lost, so that the next cell can use
   * another GPU. Answers whether the process was replaced. Only for agents that send a `gpuReport`.
   */
  | { t: 'vacate-gpu'; kernel: string; member: number }
  | { t: 'start-pooled'; pooled: string; spec: string; argv: readonly string[] }
  | { t: 'stop-pooled'; pooled: string }
  /** Resends the kernel's outputs from number `from` on, and then an open `input()` prompt. */
  | { t: 'resend-outputs'; kernel: string; from: number }
  /** One operation on a connection that is forwarded to a kernel's port. */
  | { t: 'forward-port'; kernel: string; request: PortForwardOperation }
  | { t: 'report' }
  /** Asks for the names of the host's prewarmed processes that are not assigned to a kernel. */
  | { t: 'list-pooled' }
  | { t: 'fault'; fault: AgentFault };

/** The answer to each request that has one. Other requests only succeed or fail. */
interface Answers {
  follow: LeaderVoteAnswer;
  'kept-state': SealedGatewayState | undefined;
  /** undefined from agents of version 0.1 */
  'save-replica': SaveCheckAnswer | undefined;
  /** undefined from agents of version 0.2 */
  'flush-replica': SavedStateReport | undefined;
  /** a report if the process stays because of `keepLevel` */
  'rest-replica': SavedStateReport | undefined;
  /** the MB that have left RAM */
  'page-out': number;
  'fork-replica': ForkedState;
  'lend-variables': undefined;
  'restore-replica': RestoreAnswer;
  /** undefined if the store lacks the kernel */
  'stored-kernel': StoredKernelSummary | undefined;
  'see-workspace': WorkspaceProbeAnswer;
  'describe-setup': HostSetupReport;
  'read-log': LogLines;
  'suspend-cell': SuspendAnswer;
  'resume-cell': ResumeAnswer;
  'vacate-gpu': boolean;
  'forward-port': PortForwardAnswer;
  report: readonly KernelReport[];
  'list-pooled': readonly string[];
}

export type RequestKind = GatewayRequest['t'];
export type RequestOf<Kind extends RequestKind> = GatewayRequest & { t: Kind };
export type AnswerTo<Kind extends RequestKind> = (Answers &
  Record<Exclude<RequestKind, keyof Answers>, void>)[Kind];

export type ForkPointOptions = Pick<ForkRequest, 'at' | 'force'>;

/** A fork's variables, and the execution count that it continues from. */
export interface ForkedState extends Pick<ForkAnswer, 'when' | 'lastCell' | 'notes'> {
  delta: Delta;
  count: number;
  /** What the state lacks, and why. Agents up to 0.8.0 omit it. */
  condition?: StateMetadata;
  /** The execution count of the cell that the original is running. */
  runningCell?: number | undefined;
}

/** Another notebook's variables. Their blobs are on the hosts of the kernel that borrows them. */
export interface OtherNotebookVariables extends Pick<ForkedState, 'when' | 'runningCell'> {
  units: readonly StateUnit[];
  condition: StateMetadata;
}

/**
 * The answer to `suspend-cell`: the suspended cell's GPUs, or why suspension was refused. `usedMb`
 * is the GPU memory in use, excluding CUDA contexts; absent if CUDA has not started.
 */
export type SuspendAnswer = { usedMb?: number | undefined } & (
  | { devices: readonly number[] }
  | { refused: 'busy' | 'large' | 'unparkable'; reason?: string }
);

/** The agent's answer to a request to resume a suspended cell. */
export interface ResumeAnswer {
  /**
   * Whether the cell runs again. False if it has ended, or was asked to suspend again meanwhile.
   */
  isResumed: boolean;
  /** Neighbours keep the memory that the cell needs on its shared GPU, so it stays suspended. */
  lacksRoom?: true;
  cards?: GpuHandoverReport | undefined;
}

/** Parameters for recreating a kernel's log from the store. */
export interface LogRestoreParameters {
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
  /** The kernel was archived to the object store, so finding no saved state there is an error. */
  isStored?: boolean;
  /** Cells that have not started and that the gateway will start later. */
  waiting: readonly number[];
}

/** Where the state of a restored kernel came from. */
export interface RestoreOrigin {
  /**
   * Index in the kernel's previous Raft log at which the restored state was saved, or -1 if the
   * kernel starts with empty state.
   */
  index: number;
  /** name of the object store from which the kernel was restored; '' for none */
  store: string;
  /** The store's newest snapshot is damaged, so the state comes from an older one. */
  isFallback?: true;
}

export interface RestoreAnswer extends RestoreOrigin {
  report: KernelReport;
}

/** The facts about a kernel that are known even when only the store has it. */
export type StoredKernelSummary = Pick<
  KernelReport,
  'meta' | 'applied' | 'epoch' | 'executor' | 'nextCell' | 'nextIndex' | 'nextAttempt' | 'count'
> &
  Partial<
    Pick<
      KernelReport,
      | 'members'
      | 'unreplicated'
      | keyof PinFields
      | 'stateBytes'
      | 'historyBytes'
      | 'hasNamedStates'
      | 'unnamedBytes'
      | 'resetAt'
      | 'activeAt'
    >
  > & {
    /** The kernel was restarted while archived, so its saved state must not be restored. */
    beginsEmpty?: boolean;
    /**
     * True if the kernel still had replicas on hosts when this description of it was written. Those
     * hosts may be gone now.
     */
    wasAwake?: boolean;
  };

/** Names of the marker files that test whether hosts share a workspace. Others are refused. */
export const WORKSPACE_MARKER_PATTERN = /^\.nbos-doctor-[0-9a-f]{12}$/;

/**
 * Whether a host sees the test file that `nbos doctor` created in the workspace. `unknown`: the
 * host has no workspace directory.
 */
export interface WorkspaceProbeAnswer {
  sees: 'yes' | 'no' | 'unknown';
}

/** A fault that the gateway asks an agent to inject, to test recovery. */
export type AgentFault =
  | { kind: 'kill-replica'; kernel: string; member: number }
  | { kind: 'fail-next'; kernel: string }
  | { kind: 'yield-next'; kernel: string; times: number }
  | { kind: 'disconnect'; forMs: number }
  | { kind: 'slow'; delayMs: number; forMs: number }
  | { kind: 'disk-full'; forMs: number };

// Gateway → agent, without an answer.

/** Values of the options that hosts read, by name. */
export type HostOptionValues = Readonly<Record<string, number>>;

/** A one-way message from the gateway to a host's agent. */
export type GatewayNotification =
  /**
   * Lists all hosts and the `revoked` public keys. Sent first when an agent connects, and again on
   * every change. `grants` means that the agent can ask this gateway for a kernel process's rights
   * and secrets, with `want-grant`. `options` are the site's options for hosts.
   */
  | {
      t: 'hosts';
      hosts: readonly HostAddress[];
      revoked?: readonly string[];
      grants?: true;
      options?: HostOptionValues;
    }
  /**
   * The answer to `want-grant`: either the rights and secrets for a new kernel process (`grant`),
   * or the reason why the process may not start (`refusal`).
   */
  | { t: 'grant'; id: number; grant?: KernelRightsAndSecrets; refusal?: string }
  /**
   * Lists the kernel environments for which the host should pull images and start processes in
   * advance. Sent when the agent connects, and on every change.
   */
  | { t: 'environments'; all: readonly HostPrewarmEnvironment[] }
  /** Sets a user's limits on a host that has reported that user's load. */
  | { t: 'user-limits'; user: string; limits: UserLimits }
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
  /**
   * The gateway's heartbeat. `moves` tells a host that is shutting down that its kernels are being
   * migrated to other hosts.
   */
  | { t: 'gateway-beat'; at: number; moves?: boolean };

/** The address and public key with which other agents connect to a host. */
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
export interface NotificationBatch {
  t: 'many';
  notices: readonly AgentNotification[];
}

/**
 * Flow control for cell output: the agent sends the number of output bytes that it has sent so far,
 * and the gateway acknowledges them by echoing this message.
 */
export type OutputFlowMark = { t: 'output-mark'; bytes: number };

/** The memory that a host's kernels draw on: the machine's, or a cgroup's if that has less left. */
export interface HostMemoryReport {
  /** The users who have processes. Absent unless the host gives each user a cgroup. */
  users?: readonly UserResourceUsage[];
  /** Identifies the machine or cgroup. Hosts that share its memory report the same value. */
  pool: string;
  totalMb: number;
  /** Includes caches that the operating system can reclaim. */
  availableMb: number;
  /** The swap that kernels can still be paged out to. Absent if the agent pages none out. */
  swapFreeMb?: number;
  /** Why the agent pages no kernel out, although the machine has swap. */
  whyNoSwap?: 'containers' | 'unprivileged';
}

/** The most bytes of an agent's log in one answer. */
export const MAX_LOG_ANSWER_BYTES = 1 << 17;

/** Whole lines of an agent's log. */
export interface LogLines {
  text: string;
  /** The position after these lines. Only the agent interprets it. */
  next: string;
  /** Lines were skipped, because their file is gone or one exceeds `MAX_LOG_ANSWER_BYTES`. */
  hasGap?: true;
}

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
   * Why this host cannot keep kernels from using GPUs not assigned to them. Sent in heartbeats as
   * well as on connecting, because an agent may learn the reason only when it starts its first
   * container.
   */
  unguardedGpus?: string;
}

/** A one-way message from a host's agent to the gateway. */
export type AgentNotification =
  | AgentHello
  | {
      t: 'agent-beat';
      at: number;
      positions: readonly ReplicaHeartbeat[];
      vitals?: HostVitals;
      /** Sent about once a second, on Linux. */
      memory?: HostMemoryReport;
      /** The host's GPUs that should get no new cells. Absent when all GPUs are healthy. */
      unfitGpus?: readonly UnfitGpu[];
      /** Sent by hosts with real GPUs. */
      gpuReport?: HostGpuMemoryReport;
      /** the GPU driver's error while the agent cannot query it; absent before 0.8.0 */
      driverError?: string;
      /** The hosts from which this one gets no messages. Absent if none. */
      unheard?: readonly string[];
      /** The agent is shutting down and wants its kernels moved to other hosts. */
      leaves?: true;
      /**
       * When the cluster will lose this host because its allotted time ends, on the same clock as
       * this heartbeat's timestamp `at`.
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
  | { t: 'want-grant'; id: number; wish: GrantRequest }
  | { t: 'pooled-ready'; pooled: string }
  | { t: 'pooled-failed'; pooled: string; message: string }
  /**
   * Reports that a Raft log entry was applied, normally from the leader (see Teller). Reports of a
   * cell's SUBMIT and START entries usually travel in the answer to their proposal, so only the END
   * entry needs a separate message.
   */
  | { t: 'applied'; kernel: string; member: number; index: number; entry: AppliedEntrySummary }
  /**
   * The replica chosen to run a cell declined before running any code, for example for lack of a
   * GPU. Every replica sends this once the YIELD entry commits, and the gateway uses the first.
   * `gpus`: how many GPUs the cell needs.
   */
  | {
      t: 'yielded';
      kernel: string;
      cell: number;
      attempt: number;
      member: number;
      gpus?: number;
      why?: string;
    }
  /**
   * Carries one Jupyter iopub message in binary frames, sent once and in order. `seq` numbers the
   * kernel's outputs across all cells and replicas; this replica has no output numbered between
   * `after` and `seq`. `cell` is -1 if the output does not answer a cell's request.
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
  /**
   * Carries a kernel's message for a client: a reply on Jupyter's shell or control channel, or an
   * input request on the stdin channel.
   */
  | { t: 'from-kernel'; kernel: string; member: number; channel: 'shell' | 'control' | 'stdin' }
  | { t: 'lost-quorum'; kernel: string; member: number }
  | ({ t: 'kernel-state'; kernel: string; savedMs: number } & SavedStateReport);

/**
 * The result of comparing a kernel's variables with a copy loaded in another process. `skipped`: no
 * comparison failed, but some values could not be compared.
 */
export type VerificationStatus = 'pending' | 'passed' | 'skipped' | 'failed';

/**
 * How much of a kernel's state is saved. Only the replica that runs the cells knows `unloaded`,
 * `verification` and the facts about its process.
 */
export interface SavedStateReport extends PinFields, UndoHistorySizeReport, HelperProcessFacts {
  unreplicated: readonly UnreplicatedVariable[];
  stateBytes: number;
  /** a saved variable that the process could not load, with the error */
  unloaded?: string | undefined;
  /** Result of checking the saved variables. Absent if checks are off, and in version 0.2. */
  verification?: VerificationStatus | undefined;
  /** A verification is due, and waits until a second process fits into memory. */
  verificationLacksMemory?: true | undefined;
  /** The process has leftovers that no longer keep it. They are not among the pins. */
  hasIdleLeftovers?: true | undefined;
  /** The agent that ran the last cell has been restarted since. */
  isAfterRestart?: true | undefined;
}

/** An agent's first message on each connection: its identity, capacity and kernels. */
export interface AgentHello {
  t: 'hello';
  v: number;
  host: string;
  pid: number;
  peer: string;
  key: string;
  /** Proof that the agent has the secret key that matches its public `key`; see keyProof. */
  proof?: string;
  /** The agent may fail over to another gateway. */
  hasOtherGateways?: boolean;
  /**
   * Present if the agent asks the gateway for each kernel process's rights. Says whether it can run
   * kernels as any Unix account or only as its own.
   */
  grants?: 'any-account' | 'own-account';
  /** False if the host runs kernels as plain processes. */
  hasContainers?: boolean | undefined;
  /** The Docker network of kernels, if containers can reach each other on it. */
  openNetwork?: string | undefined;
  /** Always true. The gateway refuses an agent without it as too old. */
  knowsAskedGpus?: boolean;
  /** The agent answers `describe-setup`. Absent with containers. */
  describesSetup?: boolean;
  /** The agent answers `read-log`. Only joined hosts with a log file do. */
  offersLog?: boolean;
  /** As in a heartbeat, so that a new gateway knows the GPUs before it takes over their cells. */
  gpuReport?: HostGpuMemoryReport;
  /** The kernels' workspace directory, if the gateway should compare it across hosts. */
  workspace?: string;
  /** URL of the agent's object store without secrets, or 'none'. */
  store?: string;
  gpus: number;
  /** No real GPU is behind the host's GPUs. */
  hasSimulatedGpus?: boolean;
  /** See `HostStatus`. Absent without real GPUs. */
  gpuModels?: readonly string[];
  /** Each real GPU, in the host's order. */
  gpuList?: readonly { model: string; memoryMb: number }[];
  cpuMillis: number;
  memoryMb: number;
  vramMb: number;
  /** The measured size, whereas the figures above are nominal. */
  machine?: { cpus: number; memoryMb: number };
  /** Why this host cannot keep kernels from using GPUs not assigned to them. Absent if it can. */
  unguardedGpus?: string;
  kernels: readonly KernelReport[];
  /** Kernels whose log is on this host and cannot be read now. Absent before version 0.9.0. */
  unreadLogs?: readonly string[];
  pooled: readonly string[];
}

export type ReplicaProcessState = 'starting' | 'ready' | 'behind' | 'dead' | 'resting';

/** A replica's status, as sent in heartbeats. */
export interface ReplicaHeartbeat {
  kernel: string;
  member: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate';
  applied: number;
  /**
   * State of the replica's kernel process. `ready`: usable and up to date. `behind`: loading newer
   * variables. `resting`: no process runs until the gateway asks for one.
   */
  process: ReplicaProcessState;
  pid: number;
  /** The memory that ending the process would free. Absent if the agent cannot measure it. */
  memoryMb?: number;
  /** The expected size of a second process that verifies the variables. Sent with `memoryMb`. */
  verifyMb?: number;
  /** The kernel's variables are being verified now, possibly in a second process on this host. */
  isVerifying?: true;
  /** Text for users on what the process is doing during a slow load or handover of GPUs. */
  loading?: string;
  /** The cause that `loading` words, during a slow handover. */
  handover?: HostWaitCause;
  /**
   * Text for users on why the kernel process does not start. The replica's Raft log still works,
   * and the agent retries the start.
   */
  startFailure?: string;
  /**
   * Progress of saving the kernel to the object store: whether all is saved, and if not, since when
   * and how many bytes remain. Sent only by the Raft leader, and only if there is a store.
   */
  store?: { saved: boolean; since: number; bytes: number };
  /** Log index of the store's newest copy. Sent with `store`. */
  storedIndex?: number;
  /** How long the running cell's GPUs have been idle. Absent while they are busy. */
  gpuIdleMs?: number;
  /**
   * Used and total memory of the GPUs that the running cell holds exclusively. The driver's reading
   * may be a few seconds old.
   */
  gpuMemory?: { usedMb: number; totalMb: number };
  /** The GPUs on which the process keeps state. Absent until CUDA has started in it. */
  kept?: IdleGpuState;
  /** The running cell was started with a claim on a shared GPU. */
  hasClaim?: boolean;
  /** The number of the running cell, if it has run out of memory beside other kernels. */
  exhaustedCell?: number;
  /**
   * An allocation of the running cell waits for its turn, and its process needs this much in all.
   * `resume-cell` ends the wait.
   */
  awaitedMb?: number;
  /** An allocation of the running cell waits while other processes give way. */
  awaitsRoom?: boolean;
  wantsGpu?: BetweenCellGpuReason;
  /** A widget's message has arrived since the last cell, so an interrupt may have work to stop. */
  mayRunCallback?: boolean;
  /** The running cell is suspended and holds no GPUs. */
  isSuspended?: boolean;
  /** The GPUs that the running cell needs after all, because it called CUDA while parked. */
  lateGpus?: readonly number[];
  /** Total time for which the running cell has been suspended. */
  suspendedMs?: number;
  /** How long the running cell's current suspension has lasted. Included in `suspendedMs`. */
  suspensionMs?: number;
}

/**
 * The answer to `save-replica`: whether the agent verified the saved state by listing its objects
 * or by reading them back.
 */
export interface SaveCheckAnswer {
  checked: 'listed' | 'read-back';
}

/** All that an agent knows of a kernel. A restarted gateway rebuilds its state from these. */
export interface KernelReport extends ReplicaHeartbeat, SavedStateReport {
  meta: KernelMeta;
  members: readonly MemberAddress[];
  leader: number;
  epoch: number;
  /** Raft member id of the replica that started the latest cell; 0 before the first cell. */
  executor: number;
  nextCell: number;
  /** The next `SubmitEntry.index`. If it is absent, `nextCell` stands for it. */
  nextIndex?: number;
  nextAttempt: number;
  /** The Jupyter execution count of the kernel's latest cell. */
  count: number;
  /** Log index of the kernel's last restart (RESET entry); absent if there was none. */
  resetAt?: number;
  /** When the kernel's latest cell ended, or else started, in ms since the epoch. */
  activeAt?: number;
  /** Cells that are in the Raft log but have neither ended nor been aborted, oldest first. */
  open: readonly UnfinishedCellSummary[];
  /** The latest cells that ended or were aborted, at most 64, for clients that missed the reply. */
  decided: readonly EndedCellSummary[];
  outputs: { first: number; next: number; seen: number; replied?: number };
}

// Agent ↔ agent.

/**
 * Asks a standby replica for fingerprints of the units (groups of saved values) in `ids`, as of log
 * index `index` or later, so that the saved copies can be verified.
 */
export interface FingerprintRequest {
  kernel: string;
  index: number;
  ids: readonly string[];
  /**
   * True if a migration or hibernation awaits the verification. The receiving replica must then
   * load the saved values even if it is a spare that normally would not.
   */
  isUrgent: boolean;
}

/** A message between two hosts' agents, mainly for Raft and for copying saved variables. */
export type PeerMessage =
  /** An agent's first message to another agent. `proof` shows that the sender owns `key`. */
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
      /** Ids of the kernels whose last save the sender's shutdown is waiting for. */
      ending?: readonly string[];
    }
  /** A batch of messages for several Raft groups. Payloads follow as frames. */
  | { t: 'raft'; groups: readonly { kernel: string; messages: readonly RaftMessage[] }[] }
  | { t: 'forward'; id: number; kernel: string; entries: readonly LogEntry[] }
  /**
   * Forwards log entries to the Raft leader, one per frame, so that it can parse them one by one.
   */
  | { t: 'forward-large'; id: number; kernel: string }
  /** The result of forwarding log entries. `leader`: the Raft leader's host if known, else ''. */
  | {
      t: 'forwarded';
      id: number;
      ok: boolean;
      code: string;
      leader: string;
      committed?: number | undefined;
    }
  /**
   * Requests fingerprints of a kernel's saved values, to verify them against the originals. Sent
   * only to agents that announce support with `describes` in their heartbeats.
   */
  | ({ t: 'describe'; id: number } & FingerprintRequest)
  /**
   * The answer to `describe`: one frame with the fingerprints, or no frame if no process on the
   * answering host can load the saved values.
   */
  | { t: 'described'; id: number }
  /**
   * Asks which of these blobs (files of saved variables) the receiver lacks. The receiver keeps the
   * blobs that it already has for a while. If it shares the sender's disk, it hard-links the
   * missing blobs from `folder` instead of having them sent. For a forked kernel, it first
   * hard-links its copies from the original kernel, `origin`.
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
  | {
      t: 'wanted-blobs';
      id: number;
      missing: readonly string[];
      far?: boolean;
      spareBytes?: number | undefined;
    }
  /** Carries one chunk of a blob in a binary frame, starting at byte `offset` of `total` bytes. */
  | { t: 'blob'; kernel: string; hash: string; offset: number; total: number }
  /**
   * Acknowledges that a chunk of a blob was written. The sender limits how many chunks may be
   * unacknowledged at a time.
   */
  | { t: 'blob-ack'; kernel: string; hash: string; offset: number }
  | {
      t: 'blob-stored';
      kernel: string;
      hash: string;
      ok: boolean;
      message: string;
      isFull?: boolean;
    }
  /**
   * Requests a blob. Answered by `blob` chunks, or by `blob-stored` with ok false if it is missing.
   */
  | { t: 'want-blob'; kernel: string; hash: string };
