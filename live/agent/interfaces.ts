import type { HardState, RaftEntry, RaftMessage, RaftSnapshot } from '../../core/raft/index.ts';
import type { MemoryClaim } from '../../core/state/gpu.ts';
import type { JupyterMessage } from '../protocol/jupyter/message.ts';
import type { Blob, KernelMeta, LogEntry } from '../protocol/log/entries.ts';
import type {
  AgentFault,
  AgentNotification,
  FingerprintRequest,
  ForkedState,
  ForkPointOptions,
  KernelReport,
  MemberAddress,
  OtherNotebookVariables,
  ReplicaHeartbeat,
  ResumeAnswer,
  SaveCheckAnswer,
  SavedStateReport,
  SuspendAnswer,
} from '../protocol/wire/messages.ts';
import type { PortBridge } from './kernel/runtime.ts';

/** The interfaces between the parts of an agent. Parts depend on these, not on the classes. */

/** Durable storage for the Raft logs of all kernels on this host. */
export interface RaftLogStore {
  kernels(): Promise<readonly string[]>;
  load(kernel: string): Promise<StoredRaftGroup | undefined>;
  /** Writes a new group's identity and optional snapshot. Durable when it resolves. */
  create(kernel: string, group: StoredRaftGroup): Promise<void>;
  /**
   * Writes one batch of a kernel's Raft updates atomically, and syncs if `mustSync`. Writes of
   * several kernels in one event loop iteration share a sync. After a failure the kernel's Raft
   * group must stop. Writes for the same kernel must not overlap.
   */
  write(kernel: string, update: RaftLogUpdate): Promise<void>;
  remove(kernel: string): Promise<void>;
  close(): Promise<void>;
}

/** Everything that this host keeps on disk of one kernel's Raft group. */
export interface StoredRaftGroup {
  /** The group's RaftGroupIdentity as JSON: own member id, addresses of members… */
  identity: string;
  hardState: HardState;
  snapshot: RaftSnapshot | undefined;
  entries: readonly RaftEntry[];
}

/** The changes to a kernel's stored Raft log that `RaftLogStore.write` makes atomically. */
export interface RaftLogUpdate {
  identity?: string;
  hardState?: HardState;
  snapshot?: RaftSnapshot;
  /** `snapshot` came from the leader: it replaces the whole log, entries after it too */
  restored?: boolean;
  /** Log entries to write. They replace all stored entries at or after the first one's index. */
  entries?: readonly RaftEntry[];
  /** Delete the log entries up to and including this index, which a snapshot covers. */
  compactTo?: number;
  mustSync: boolean;
}

/** The links to other agents. Sending never blocks and may lose messages, which Raft tolerates. */
export interface PeerTransport {
  readonly host: string;
  sendRaft(to: string, kernel: string, messages: readonly RaftMessage[]): void;
  /** Asks the agent on host `to` to propose log entries. Rejects `peer-unreachable` on timeout. */
  forward(to: string, kernel: string, entries: readonly LogEntry[]): Promise<ForwardedEntriesReply>;
  /**
   * Asks the standby on host `to` for fingerprints of its variables. Undefined if the standby has
   * no usable process, or if its agent is unreachable or too old to support the request, and
   * as soon as `signal` aborts.
   */
  describe(
    to: string,
    request: FingerprintRequest,
    ms: number,
    signal?: AbortSignal,
  ): Promise<string | undefined>;
  /** performance.now() of the last message from the host, or -Infinity. */
  lastContact(host: string): number;
  /** Whether that host's last heartbeat listed this kernel as one that it is shutting down. */
  isEnding(host: string, kernel: string): boolean;
  /**
   * How long the gateway may have been running without contact to this host. 0 while there is
   * contact, and when the gateway is down for all hosts.
   */
  gatewaySilentMs(): number;
  /** The length of a silence of the gateway that has only just ended, or 0. */
  endedSilenceMs(): number;
  /** Whether that host has heard from the gateway within the last second, by its own report. */
  hearsGateway(host: string): boolean;
}

/** Another agent's answer to log entries that were forwarded to it as the Raft leader. */
export interface ForwardedEntriesReply {
  ok: boolean;
  /** Reason for a refusal: 'not-leader', 'unknown-kernel', or a refusal of core/raft. */
  code: string;
  /** Host of the leader as far as the peer knows, or ''. */
  leader: string;
  /** The peer's commit index when it answered. Absent before 0.9.0. */
  committed?: number | undefined;
}

/** This host's content-addressed files, for state that is too large for a log entry. */
export interface HostBlobStore {
  /** folder of a kernel, where runtimes put and read files named by hash */
  directory(kernel: string): string;
  /** Resolves once each blob is durable on `quorum` of `hosts`, including this one. */
  replicate(
    kernel: string,
    blobs: readonly Blob[],
    hosts: readonly string[],
    quorum: number,
  ): Promise<void>;
  /**
   * Fetches the blobs that this host lacks from any of `hosts`, and verifies their hashes. Rejects
   * `blob-lost` if a blob cannot be found.
   */
  ensure(kernel: string, blobs: readonly Blob[], hosts: readonly string[]): Promise<void>;
  /** Whether fetching these blobs would leave users their part of this host's disk. */
  hasRoomFor(kernel: string, blobs: readonly Blob[]): boolean;
  /**
   * Deletes the kernel's files that are not in `keep` and were not used recently. `cellMs` is the
   * current cell's running time; its files stay, since copying them may take minutes. Resolves true
   * if unused files remain.
   */
  collect(kernel: string, keep: ReadonlySet<string>, cellMs?: number): Promise<boolean>;
  remove(kernel: string): Promise<void>;
}

/** One kernel on this host: its Raft member, state and process. */
export interface ReplicaHandle {
  /** The kernel's metadata after the Raft log entries that this replica has applied so far. */
  readonly latestMeta?: KernelMeta | undefined;
  readonly kernel: string;
  readonly member: number;
  /** Resolves once the replica has applied the entries that it knows to be committed. */
  settled(): Promise<void>;
  /** Delivers Raft messages. `from` is the sender's host, which this log may not know yet. */
  step(messages: readonly RaftMessage[], from: string): void;
  /** One Raft tick. Cheap while the group is idle. */
  tick(): void;
  /** Whether the replica needs a tick every `tickMs`. Otherwise one per heartbeat is enough. */
  readonly isBusy: boolean;
  /** Whether the process has run cells, and no other replica could go on without a loss. */
  readonly isIrreplaceable?: boolean;
  /** Reports a host as down. If the leader was there, an election starts at once. */
  hostGone(host: string): void;
  /**
   * Appends entries to the kernel's Raft log, through the leader if that is another replica.
   * Resolves once they are committed. Rejects with an NbosError if they are refused.
   */
  propose(entries: readonly LogEntry[]): Promise<void>;
  /** Handles a proposal forwarded by a peer. Refuses it unless this member leads. */
  proposeHere(entries: readonly LogEntry[]): Promise<ForwardedEntriesReply>;
  changeMembers(add: MemberAddress | undefined, remove: number | undefined): Promise<void>;
  toKernel(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void;
  interrupt(): Promise<void>;
  /** Connects to a port of the kernel's processes. */
  bridge(port: number): Promise<PortBridge>;
  /** Pauses the cell with this attempt number and frees its GPUs, unless it uses over `mostMb`. */
  suspend(attempt: number, maxMb: number): Promise<SuspendAnswer>;
  resume(attempt: number, claim?: MemoryClaim): Promise<ResumeAnswer>;
  /**
   * Replaces the idle process, unless that would lose state or a cell arrives first. Resolves true
   * if the process was replaced.
   */
  vacateGpu(): Promise<boolean>;
  /** Resolves when all outputs from number `from` on have been sent. */
  resendOutputs(from: number): Promise<void>;
  outputsSeen(upTo: number): void;
  /**
   * Starts the kernel's process if there is none. If the kernel gets a new process for each cell,
   * this also takes back from other hosts the right to save the kernel to the store.
   */
  wake(): void;
  /**
   * Ends the process and starts none by itself; resolves once it has ended. Without `force`,
   * rejects and keeps the process when its last changes cannot be logged and verified. If they
   * reveal a pin above `keepLevel`, keeps the process and resolves with a report. Here and in
   * `stop`, the user's exit handlers run only if the user has shut the kernel down (`isClosed`).
   */
  rest(
    force?: boolean,
    keepLevel?: number,
    isClosed?: boolean,
  ): Promise<SavedStateReport | undefined>;
  /** Moves the idle process's memory to swap, until a cell arrives. Resolves with the MB moved. */
  pageOut(): Promise<number>;
  /**
   * If this replica ran the latest cell, commits all of its process's variables to the log,
   * including those on GPUs, and checks that another process can load them.
   */
  flush(releasesLeftovers?: boolean): Promise<SavedStateReport>;
  /** Saves the cells that are not saved yet, before the agent stops. Never rejects. */
  saveLast?(): Promise<void>;
  /** True while a shutdown of the agent or of Docker waits for this kernel to be saved. */
  readonly isEnding?: boolean;
  /**
   * True if a cell runs on this replica while the kernel's other hosts are shutting down. Once they
   * have exited, there is no Raft majority to save the cell's variables.
   */
  readonly mustSaveNow?: boolean;
  /** Whether the kernel's running cell is paused for other users' cells. */
  readonly isSuspended?: boolean;
  /** After `saveLast`: ends the kernel's process for good, while the Raft log stays in use. */
  freeGpus?(): Promise<void>;
  /** The state for a fork of this kernel. Its blobs are on this host when this resolves. */
  fork(source: ForkPointOptions): Promise<ForkedState>;
  /** Keeps another notebook's variables for the `%restore` in this cell. */
  borrow(cell: number, state: OtherNotebookVariables): void;
  /**
   * Loads this standby's copies of variables and returns their fingerprints, for comparison with
   * the originals. Undefined if the replica has no process that could load them.
   */
  describe(request: FingerprintRequest): Promise<string | undefined>;
  /** Resolves once the log's current state is in the store and has been checked there. */
  save(): Promise<SaveCheckAnswer>;
  /** Size of the files that only unnamed undo states need. 0 while the log cannot drop them. */
  unnamedBytes(): number;
  report(): KernelReport;
  position(): ReplicaHeartbeat;
  /** Whether the process has GPU memory, also parked, or waits for a GPU between cells. */
  readonly usesGpus: boolean;
  fault(fault: AgentFault): void;
  /**
   * Ends the replica. 'leave' keeps its log and files, as on agent shutdown; 'purge' deletes them.
   */
  stop(how: 'leave' | 'purge', isClosed?: boolean): Promise<void>;
}

/**
 * Sends a notice with its binary frames to the gateway. Buffers in order while the link is down.
 */
export type NotifyGateway = (notice: AgentNotification, frames?: readonly Uint8Array[]) => void;

/**
 * Flow control for outputs to the gateway: undefined to send now, or else a promise to wait for.
 */
export type OutputBackpressure = () => Promise<void> | undefined;
