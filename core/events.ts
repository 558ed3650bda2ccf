import type { HostType } from './config/options.ts';
import type { JobMetadata } from './job-metadata.ts';
import type { GpuMemory, RerunCause } from './state/gpu.ts';
import type {
  GpuHandoverReport,
  IdleGpuState,
  ProcessEvictionInfo,
} from './state/idle-gpu-state.ts';
import type { ResourceVector } from './state/resources.ts';

/**
 * Input to the scheduler: client requests, outcomes of effects, timers and host changes. Every
 * event carries `at`, in integer ms on the driver's clock, which never decreases. `host`,
 * `container` and `execution` are ids that effects assigned; `session` is a small dense integer
 * that the driver allocates. An outcome whose `ticket` or container is stale is ignored, so a
 * driver need not cancel work in progress.
 */
export type SchedulerEvent =
  | ClusterStarted
  | HostUp
  | HostFailed
  | HostReleased
  | HostLost
  | HostSuspected
  | HostPartitioned
  | UnrequestedHostOffered
  | DrainRequested
  | DeviceExcluded
  | DeviceRestored
  | SessionOpened
  | SessionClosed
  | CellSubmitted
  | ContainerStarted
  | ContainerFailed
  | ContainerLost
  | ReplicaJoined
  | ReplicaRecovering
  | SessionAdopted
  | ExecutionAdopted
  | ExecutionFailed
  | CellCancelled
  | MoveRequested
  | SessionPinned
  | GpuQuotaChanged
  | IdleGpuStateReported
  | GpusMeasured
  | GpuVacated
  | MemoryExhausted
  | SessionReset
  | KernelStored
  | KernelUnreachable
  | ReplicaCountChanged
  | ReplicaAdopted
  | PrewarmedProcessTaken
  | ExecutionYielded
  | ExecutionReleased
  | ExecutionReplied
  | ExecutionSuspended
  | ExecutionParked
  | SuspensionRefused
  | ExecutionResumed
  | ResumptionRefused
  | GpuMemoryAwaited
  | CellInterrupted
  | CellAwaitingInput
  | CellAwaitingRoom
  | UserShareChanged
  | EventBatchEnded
  | TimerFired;

export type SchedulerEventKind = SchedulerEvent['kind'];

/** The first event of a new scheduler, which then requests the cluster's initial hosts. */
export interface ClusterStarted {
  kind: 'cluster-started';
  at: number;
  /** facts about the live site; absent in the simulator, and in journals from before 0.6.0 */
  site?: LiveSiteInfo;
}
/** Facts about a live site, whose hosts join by themselves and say what they have. */
export interface LiveSiteInfo {
  /** the number of hosts that have joined before, which a fixed cluster expects again */
  readonly knownHosts: number;
  /** whether a host may be requested, or kept, only for standby replicas */
  readonly rentsForStandbys: boolean;
}
/** Changes the number of a kernel's replicas. Ignored while one of them migrates. */
export interface ReplicaCountChanged {
  kind: 'kernel-resized';
  at: number;
  session: number;
  /** the new number of replicas: either more than the kernel has, or 1 */
  replicas: number;
  /** the container that stays when the kernel shrinks; -1 for none */
  keeps: number;
}
export interface HostUp {
  kind: 'host-up';
  at: number;
  host: number;
  /** The host gets no work until `host-suspected` says so, because it may be running cells. */
  isSuspect?: true;
  /** the resources that the host's agent reports; they replace the requested host type */
  described?: HostType;
  /** The host belongs to the site, so the autoscaler never releases it. */
  isOwn?: true;
}
/** A provisioned host will never come up. */
export interface HostFailed {
  kind: 'host-failed';
  at: number;
  host: number;
}
export interface HostReleased {
  kind: 'host-released';
  at: number;
  host: number;
}
/** A host is gone, with everything that ran on it. */
export interface HostLost {
  kind: 'host-lost';
  at: number;
  host: number;
}
/**
 * A host has been silent briefly, or (`on` false) responds again. While suspected, it gets no new
 * cells or replicas. Its existing work stays until `container-lost` or `host-lost`.
 */
export interface HostSuspected {
  kind: 'host-suspected';
  at: number;
  host: number;
  on: boolean;
}
/**
 * A host lacks a link to some other hosts, or (`on` false) has them all again. While it is apart,
 * no kernel gets replicas both there and elsewhere.
 */
export interface HostPartitioned {
  kind: 'host-apart';
  at: number;
  host: number;
  on: boolean;
}
/**
 * Reports that a host is available which the scheduler did not request. The scheduler then requests
 * one more host, unless the cluster is at its maximum.
 */
export interface UnrequestedHostOffered {
  kind: 'host-offered';
  at: number;
  /** The host runs already, so neither a backoff nor the limit of a host type applies. */
  isRunning?: true;
}
/**
 * An operator takes a host out of service, or (`on` false) back into it. It gets no new work from
 * then on, its replicas move as soon as they can, and it is released once it is empty.
 */
export interface DrainRequested {
  kind: 'drain-requested';
  at: number;
  host: number;
  on: boolean;
  /** The host's processes are about to end anyway, so `tied` kernels move too. */
  isLeaving?: true;
}
/** Reports that one GPU of a host must no longer be used. Work that runs on the GPU is aborted. */
export interface DeviceExcluded {
  kind: 'device-excluded';
  at: number;
  host: number;
  device: number;
  /**
   * why the device is excluded; `operator` means that the GPU does not exist, because the host has
   * fewer GPUs than its host type
   */
  reason: 'fault' | 'foreign' | 'operator';
}
export interface DeviceRestored {
  kind: 'device-restored';
  at: number;
  host: number;
  device: number;
}
/** Reports that a user has opened a notebook session, to which cells can now be submitted. */
export interface SessionOpened {
  kind: 'session-opened';
  at: number;
  session: number;
  /**
   * resources that each of the kernel's replicas requests from its host: the most that any of the
   * session's cells needs
   */
  need: Readonly<ResourceVector>;
  /** required GPU model; '' for any */
  gpuType: string;
  /** the partition whose hosts run the session's cells; default: any host */
  partition?: string | undefined;
  /**
   * number of replicas of the kernel: 1 if its state cannot be replicated; default: the option
   * `replicas`
   */
  replicas?: number;
  /** id of the session's user; only policies and fair sharing read it */
  user?: number | undefined;
  /**
   * true if the kernel's state is in the store, so that no container starts until the kernel is
   * needed
   */
  isStored?: boolean;
  /** the only host that may get the session's containers, because room was booked there */
  onlyHost?: number | undefined;
  /** a drain waits for this kernel's cells, so they may run on a draining host if no other is up */
  outlastsDrain?: true | undefined;
  /** the session whose variables this one copies, and so needs about as much GPU memory */
  forkOf?: number | undefined;
}
/** Asks to close a session. Its kernel stops once all its submitted cells are answered. */
export interface SessionClosed {
  kind: 'session-closed';
  at: number;
  session: number;
}
/**
 * Reports a client's request to run a cell. The scheduler eventually answers with a `reply` effect.
 */
export interface CellSubmitted {
  kind: 'cell-submitted';
  /** when the cell reached the scheduler */
  at: number;
  session: number;
  cell: number;
  /** when the client sent the cell; the time until `at` counts as the step `gateway` */
  submittedAt: number;
  /** how long a simulated job had waited before `submittedAt`, which counts as the step `queue` */
  queuedMs?: number;
  need: Readonly<ResourceVector>;
  /** the cell's run time if the client knows it in advance, else -1; used to order the queue */
  expectedMs: number;
  /**
   * Failover testing: run on a different replica than the previous cell, if one is able and the
   * kernel is not pinned.
   */
  moves?: boolean;
  /** under fair sharing, the cell uses only GPUs that would otherwise be idle */
  background?: boolean;
  /**
   * true for a batch job; under fair sharing, a job waits behind its user's notebook cells and
   * earlier jobs
   */
  isJob?: boolean;
  job?: JobMetadata | undefined;
  /** the GPUs that suit this cell (see `state/gpu-type-matching.ts`); default: those of its session */
  gpuType?: string;
  /** the number of hosts over which a simulated job's GPUs are divided, if its log has several */
  hostCount?: number | undefined;
  /** the cell must not share a GPU */
  wholeGpus?: boolean | undefined;
  /** set if the same code has failed on a shared GPU before */
  repeat?: RerunCause | undefined;
  /** the user was told that another GPU is free, and has interrupted the cell to run it there */
  leavesGpu?: true | undefined;
  /** equal for one user's jobs that run the same program, and so need about the same memory */
  sweep?: string | undefined;
}
export interface ContainerStarted {
  kind: 'container-started';
  at: number;
  container: number;
  /** only the replica's log has started so far, which does not show that the host works */
  isLogOnly?: true;
  /** the replica ran the kernel's latest cell, perhaps before its host was lost and came back */
  isExecutor?: true;
}
/** The container never started. */
export interface ContainerFailed {
  kind: 'container-failed';
  at: number;
  container: number;
}
/** A running container died. */
export interface ContainerLost {
  kind: 'container-lost';
  at: number;
  container: number;
  /** the host could not start the container's process */
  isFailedStart?: true;
}
/** A new replica has caught up with its kernel and the one it replaces has left. */
export interface ReplicaJoined {
  kind: 'replica-joined';
  at: number;
  container: number;
  /**
   * time that the new replica took to join its kernel, excluding the time to read the kernel's
   * state
   */
  migrationMs: number;
  /** time that the new replica spent reading the kernel's state */
  stateReadMs: number;
}
/**
 * The replica's Raft log is active while its process is down. The replica counts toward the
 * majority, but cannot execute cells until `container-started`.
 */
export interface ReplicaRecovering {
  kind: 'replica-recovering';
  at: number;
  container: number;
}
/**
 * A gateway that has lost its state takes over an existing kernel. The kernel's hosts must be up.
 * Missing replicas are replaced as if they had been lost.
 */
export interface SessionAdopted {
  kind: 'session-adopted';
  at: number;
  session: number;
  need: Readonly<ResourceVector>;
  gpuType: string;
  /**
   * the kernel's existing replicas, by replica index; their container ids must be new to the
   * scheduler
   */
  replicas: readonly { container: number; host: number; state: 'ready' | 'recovering' }[];
  /**
   * number of replicas that the kernel should have, as given in its original `session-opened` event
   */
  replicaCount?: number;
  user?: number | undefined;
  /** index of the replica that ran the latest cell; -1 before the first cell */
  lastReplica: number;
  executed: number;
}
/**
 * Takes over a cell that is already running. The `execute` effect reports its execution id and
 * ticket, but the driver must not start the cell again. The usual outcome events follow.
 */
export interface ExecutionAdopted extends Pick<CellSubmitted, 'sweep'> {
  kind: 'execution-adopted';
  at: number;
  session: number;
  cell: number;
  /** index of the replica that runs the cell; 0 if each execution has its own container */
  replica: number;
  /**
   * id for the cell's own container, new to the scheduler; only if the cell does not run in a
   * replica
   */
  container?: number;
  /** id of the host on which `container` runs */
  host?: number;
  submittedAt: number;
  need: Readonly<ResourceVector>;
  attempt: number;
  /** bit set of the GPUs that the cell holds; 0 if the option `deviceIds` is off */
  devices: number;
  background?: boolean;
  isJob?: boolean;
  /**
   * true if the cell is paused in its process: it holds no resources, and needs the GPUs in
   * `devices` to resume
   */
  isSuspended?: boolean;
  /** the cell shares its GPU or, if it has none yet, may do so */
  isShared?: boolean;
}
/**
 * Reports that the process running a cell is gone. The cell has no result and must not run again.
 */
export interface ExecutionFailed {
  kind: 'execution-failed';
  at: number;
  execution: number;
  ticket: number;
}
/** The client cancels a waiting cell. A cell that is already running is not affected. */
export interface CellCancelled {
  kind: 'cell-cancelled';
  at: number;
  session: number;
  cell: number;
}
/**
 * An operator moves a replica; `host` -1 lets the scheduler choose. Without a valid target nothing
 * happens, and `whyCannotMoveToHost` gives the reason.
 */
export interface MoveRequested {
  kind: 'move-requested';
  at: number;
  session: number;
  replica: number;
  host: number;
}
/**
 * Sets whether a kernel is pinned: the replica that ran its latest cell holds state that no other
 * has. Its cells wait for that replica, for up to `pinWaitMs` unless `stays` says more.
 */
export interface SessionPinned {
  kind: 'session-pinned';
  at: number;
  session: number;
  pinned: boolean;
  /**
   * Restricts migration of the replica that ran the latest cell. `preferred`: the policy does not
   * move the replica, but a waiting cell or an operator may. `tied`: a move would lose something,
   * so cells and drains wait without a limit, unless the host is leaving. `required`: the same even
   * then.
   */
  stays?: 'preferred' | 'tied' | 'required';
}
/** Reports what a replica's process keeps on its host's GPUs, to correct the scheduler's state. */
export interface IdleGpuStateReported {
  kind: 'cards-kept';
  at: number;
  container: number;
  /** the GPUs and GPU memory that the process keeps; omitted if it has not initialized CUDA */
  kept?: IdleGpuState | undefined;
}
/** Reports the memory of a host's GPUs, in the order of their ids. Only shared GPUs need it. */
export interface GpusMeasured {
  kind: 'gpus-measured';
  at: number;
  host: number;
  gpus: readonly GpuMemory[];
  /** the host memory that parked processes may fill, including what they fill now */
  parkableMb?: number | undefined;
}
/** An idle process has ended as the effect `vacate-gpu` asked. */
export interface GpuVacated {
  kind: 'gpu-vacated';
  at: number;
  container: number;
}
/** The user has restarted the kernel, so what was learned about its GPU memory no longer holds. */
export interface SessionReset {
  kind: 'session-reset';
  at: number;
  session: number;
}
/** The session's cell ran out of memory on a GPU that it shared. */
export interface MemoryExhausted {
  kind: 'memory-exhausted';
  at: number;
  session: number;
  /**
   * Only the simulator sets this: the failed run ends, and its user repeats the cell. Under plain
   * sharing, the user first waits until `neededMb` are free.
   */
  repeat?: { execution: number; ticket: number; neededMb: number };
}
/**
 * With `on`, reports that an idle kernel was saved to storage, so the scheduler stops its
 * containers. New containers start with the next cell, or when this event comes with `on` false.
 */
export interface KernelStored {
  kind: 'kernel-stored';
  at: number;
  session: number;
  on: boolean;
}
/**
 * With `on`, reports that the only copy of a kernel is on a lost host. The kernel gets no replica,
 * and its cells wait, until `replica-adopted`, or this event with `on` false.
 */
export interface KernelUnreachable {
  kind: 'kernel-away';
  at: number;
  session: number;
  on: boolean;
}
/** A lost replica is back. It takes index `replica`, where a replacement may be starting. */
export interface ReplicaAdopted {
  kind: 'replica-adopted';
  at: number;
  session: number;
  replica: number;
  /** must be new to the scheduler */
  container: number;
  host: number;
  state: 'ready' | 'recovering';
  /** whether the replica started the kernel's latest cell */
  isExecutor: boolean;
}
/**
 * Reports that a replica without a process took over the process of a prewarmed container. The
 * scheduler removes that container from the prewarm pool.
 */
export interface PrewarmedProcessTaken {
  kind: 'prewarmed-taken';
  at: number;
  container: number;
}
/**
 * Reports that the replica chosen to run a cell cannot run it, so the cell must be scheduled again.
 */
export interface ExecutionYielded {
  kind: 'execution-yielded';
  at: number;
  execution: number;
  ticket: number;
  /**
   * Set if the cell has turned out to need more GPUs. With `devices`, a bit set, its code has begun
   * and waits for those GPUs like a suspended cell.
   */
  needs?: { session: number; cell: number; need: Readonly<ResourceVector>; devices?: number };
}
/**
 * A cell's code has ended and its GPUs are free. If the policy holds GPUs while the state is
 * written, this event comes after that write.
 */
export interface ExecutionReleased {
  kind: 'execution-released';
  at: number;
  execution: number;
  ticket: number;
  /** Time spent reading state. This and the next five fields add up to the time since `execute`. */
  stateReadMs: number;
  electionMs: number;
  deviceLoadMs: number;
  runMs: number;
  deviceUnloadMs: number;
  stateCommitMs: number;
  /**
   * what the host did to prepare the cell's GPUs; omitted if no process was restarted or had its
   * GPU state moved to or from host memory
   */
  cards?: GpuHandoverReport | undefined;
  /**
   * GPU memory that the process keeps after the cell, and whether it can be parked or restarted.
   * Only the simulator sets this; live hosts send a `cards-kept` event instead.
   */
  keeps?: ProcessEvictionInfo | undefined;
  /** the part of `runMs` that neighbours on a shared GPU added; only the simulator knows it */
  slowedMs?: number;
}
/** Reports that a cell's reply has been sent, so that the kernel is free for its next cell. */
export interface ExecutionReplied {
  kind: 'execution-replied';
  at: number;
  execution: number;
  ticket: number;
  /** time spent committing the cell's state after `execution-released` */
  stateCommitMs: number;
  /** time spent sending the reply to the client */
  replyMs: number;
}
/** A suspended execution has released its devices and stored its state. */
export interface ExecutionSuspended {
  kind: 'execution-suspended';
  at: number;
  execution: number;
  ticket: number;
  /**
   * Time spent reading state. This and the next three fields add up to the time from `execute`
   * until user code stopped.
   */
  stateReadMs: number;
  electionMs: number;
  deviceLoadMs: number;
  runMs: number;
  /** time from when user code stopped until this event */
  suspendMs: number;
}
/** The cell's process is paused on its host, and its GPUs are free. */
export interface ExecutionParked {
  kind: 'execution-parked';
  at: number;
  execution: number;
  ticket: number;
  /**
   * the cell's GPU memory that was moved to host memory, excluding CUDA contexts; omitted if the
   * process has not started CUDA
   */
  usedMb?: number | undefined;
  /** bit set of the GPUs that the cell really held, which may differ from the scheduler's choice */
  devices?: number | undefined;
}
/** The cell could not be suspended and keeps running. */
export interface SuspensionRefused {
  kind: 'suspension-refused';
  at: number;
  execution: number;
  ticket: number;
  /**
   * Why the cell was not suspended. `busy`: its code has not begun or is ending. `large`: it uses
   * too much GPU memory (`usedMb`). `unparkable`: its GPU state cannot be moved to host memory.
   */
  why: 'busy' | 'large' | 'unparkable';
  usedMb?: number | undefined;
}
/** Reports that a cell that was paused in its process is running again. */
export interface ExecutionResumed {
  kind: 'execution-resumed';
  at: number;
  execution: number;
  ticket: number;
  cards?: GpuHandoverReport | undefined;
}
/**
 * A suspended cell cannot resume on its shared GPU, because a neighbour has grown since the plan
 * was made. The cell is still parked, and returns to the queue.
 */
export interface ResumptionRefused {
  kind: 'resumption-refused';
  at: number;
  execution: number;
  ticket: number;
}
/**
 * An allocation of a cell on a shared GPU has failed, and idle neighbours cannot free enough. The
 * cell waits in the queue, with the memory that it has, until it is resumed.
 */
export interface GpuMemoryAwaited {
  kind: 'memory-awaited';
  at: number;
  execution: number;
  ticket: number;
  /** what the process needs on its GPU, with what it holds; 0 if the allocation has given up */
  neededMb: number;
  /** the allocation belongs to the loading of saved variables, before the cell's code has begun */
  isLoading?: true | undefined;
}
/** The user has interrupted the session's cell. A suspended cell needs its GPUs back to stop. */
export interface CellInterrupted {
  kind: 'cell-interrupted';
  at: number;
  session: number;
}
/** The session's cell begins or ceases to wait for its user, at a prompt or a breakpoint. */
export interface CellAwaitingInput {
  kind: 'cell-prompted';
  at: number;
  session: number;
  on: boolean;
}
/**
 * An allocation of the session's running cell begins or ceases to wait while neighbours give way.
 * The cell keeps its place on the GPU, so this changes only how its time is reported and charged.
 */
export interface CellAwaitingRoom {
  kind: 'room-awaited';
  at: number;
  session: number;
  on: boolean;
}
/** The operator sets a user's fair-share weight and priority. */
export interface UserShareChanged {
  kind: 'user-shared';
  at: number;
  user: number;
  /** the user's share of the GPUs relative to other users; must be above 0 */
  weight: number;
  priority: number;
  /** the user's recent mean GPU usage under an earlier scheduler, in thousandths of a GPU */
  latelyGpuMillis?: number | undefined;
}
/** Sets a user's GPU quota: the most that the cells of all their sessions may hold at once. */
export interface GpuQuotaChanged {
  kind: 'session-limited';
  at: number;
  session: number;
  user: number;
  /** the user's quota, in thousandths of a GPU; 0 means unlimited */
  gpuMillis: number;
}
/**
 * Tells the scheduler that no further event of the current batch follows, so that it makes its
 * deferred decisions. Needed if the previous call of `SchedulerCore.step` had `more` set.
 */
export interface EventBatchEnded {
  kind: 'batch-ended';
  at: number;
}

/** Reports that the time requested by a `set-timer` effect has come. */
export interface TimerFired {
  kind: 'timer';
  at: number;
  timer: TimerKind;
  key: number;
}

/** Timer kinds. A 'scaling' timer fires after all other events of the same millisecond. */
export const TIMER_KINDS = [
  'scaling',
  'empty-host',
  'reclaim',
  'policy',
  'pin',
  'retry',
  'turns',
  'resume',
  'host-retry',
  'sharing',
] as const;
export type TimerKind = (typeof TIMER_KINDS)[number];
