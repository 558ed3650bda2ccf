import type { HandoverStep } from './allocation/handover.ts';
import type { DelayReason } from './delay-reasons.ts';
import type { TimerKind } from './events.ts';
import type { Execution } from './state/execution.ts';
import type { MemoryClaim } from './state/gpu.ts';

/**
 * An action that the scheduler asks its driver (simulator or gateway) to perform. `step` returns
 * effects in the order in which they must be performed. The list and its contents are valid only
 * until the next step, so a driver must copy any effect that it keeps. A driver answers each effect
 * that names an outcome with exactly one of its outcome events, unless a later effect
 * (`stop-container`, `abort`, `release-host`) made the answer pointless.
 */
export type SchedulerEffect =
  | ProvisionHost
  | ReleaseHost
  | StartContainer
  | StopContainer
  | JoinReplica
  | ExecuteCell
  | SetExecutionRate
  | SuspendExecution
  | ParkExecution
  | ResumeExecution
  | AbortExecution
  | SetTimer
  | WriteCheckpoint
  | HibernateKernel
  | VacateGpu
  | ReplyToCell
  | ReportFact;

/** Requests a new host. The driver answers with the event `host-up` or `host-failed`. */
export interface ProvisionHost {
  kind: 'provision-host';
  host: number;
  /** the type of host to start, as an index into the configured host types */
  type: number;
}
/** Gives back a host on which nothing runs any more. The driver answers with `host-released`. */
export interface ReleaseHost {
  kind: 'release-host';
  host: number;
}
/** Starts a container. The driver answers with `container-started` or `container-failed`. */
export interface StartContainer {
  kind: 'start-container';
  container: number;
  host: number;
  /** id of the session that the container will serve; -1 for a container of the prewarm pool */
  session: number;
  /**
   * 'cold': a new container; 'prewarmed': taken from the pool; 'same': taken from the pool, and
   * last used by this session
   */
  start: 'cold' | 'prewarmed' | 'same';
  /**
   * The cell that waits for the container, or -1 if none does. The simulator derives the random
   * start time from `cell` and `attempt`.
   */
  cell: number;
  attempt: number;
}
export interface StopContainer {
  kind: 'stop-container';
  container: number;
  host: number;
}
/**
 * Makes a started container a replica of an existing kernel. The simulator or gateway answers with
 * the event `replica-joined`.
 */
export interface JoinReplica {
  kind: 'join-replica';
  container: number;
  host: number;
  session: number;
  /** true if the replica joins through Raft (three commits), false if it only reads a checkpoint */
  commits: boolean;
  readState: boolean;
  /**
   * The cell that waits for the replica, or -1 if none does. The simulator derives the random join
   * time from `cell` and `attempt`.
   */
  cell: number;
  attempt: number;
}
/**
 * Runs a cell. The driver answers with `execution-released` and then `execution-replied`, or with
 * `execution-yielded` if the replica cannot run the cell.
 */
export interface ExecuteCell {
  kind: 'execute';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  attempt: number;
  /** index of the kernel replica that runs the cell; 0 under policies without replicas */
  replica: number;
  container: number;
  host: number;
  gpuMillis: number;
  /** bit set of the ids of the GPUs that the cell gets; 0 if the option `deviceIds` is off */
  devices: number;
  /**
   * number of replicas that vote on which of them runs the cell; 0 if kernels are not replicated
   */
  voters: number;
  readState: boolean;
  loadDevice: boolean;
  unloadDevice: boolean;
  /**
   * how the kernel's variables are saved after the cell: not at all, in the background, or
   * ('critical') while the cell still holds its GPUs
   */
  writeState: 'none' | 'background' | 'critical';
  /** run time that the cell had before it was suspended; 0 for a fresh run */
  servedMs: number;
  /** speed of the run: ms of the cell's work that are done per ms of wall time */
  rate: number;
  /**
   * how the scheduler expects the host to free the cell's GPUs; undefined if the GPU memory of idle
   * processes is not tracked
   */
  cards: GpuHandoverPlan | undefined;
}
/** The scheduler's prediction of how a host frees a cell's GPUs and prepares the cell's process. */
export interface GpuHandoverPlan {
  /**
   * How the cell's process gets onto its GPUs. `new`: it uses GPUs for the first time. `kept`: it
   * still has them. `restored`: its GPU state returns from host memory. `rebuilt`: it restarts on
   * other GPUs. `reloaded`: it was ended to make room for another kernel, and loads its saved
   * variables.
   */
  readonly start: 'new' | 'kept' | 'restored' | 'rebuilt' | 'reloaded';
  /** the steps of `planHandover`, each with the session whose process takes it */
  readonly steps: readonly HandoverStep<number>[];
  /** set if the cell shares its GPU */
  readonly claim?: MemoryClaim;
}
/** Tells the driver the new speed (work per unit of wall time) of a running execution. */
export interface SetExecutionRate {
  kind: 'set-rate';
  execution: number;
  ticket: number;
  rate: number;
}
/**
 * Stops a running cell and stores its state. The driver answers with `execution-suspended`, unless
 * the cell ends first.
 */
export interface SuspendExecution {
  kind: 'suspend';
  execution: number;
  ticket: number;
}
/**
 * Pauses a running cell and moves its GPU state to host memory. The answer is the event
 * `execution-parked` or `suspension-refused`, unless the cell ends first.
 */
export interface ParkExecution {
  kind: 'park-execution';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  /**
   * limit on the process's GPU memory, excluding CUDA contexts; above it, the host refuses to pause
   * the cell
   */
  mostMb: number;
}
/**
 * Resumes a paused cell on the GPUs that it had before. The answer is the event
 * `execution-resumed` or `resumption-refused`, unless the cell ends first.
 */
export interface ResumeExecution {
  kind: 'resume-execution';
  execution: number;
  ticket: number;
  session: number;
  cell: number;
  gpuMillis: number;
  rate: number;
  cards: GpuHandoverPlan | undefined;
}
/**
 * Cancels the run identified by `ticket`, whose process or GPU is lost. The driver does not answer.
 */
export interface AbortExecution {
  kind: 'abort';
  execution: number;
  ticket: number;
}
/** Asks the driver to send a `timer` event at the time `at`. */
export interface SetTimer {
  kind: 'set-timer';
  timer: TimerKind;
  key: number;
  at: number;
}
/** Saves an idle kernel's variables to storage, before the kernel's containers are stopped. */
export interface WriteCheckpoint {
  kind: 'write-checkpoint';
  session: number;
}
/**
 * Ends the processes of an idle kernel. On success, `replica-recovering` follows for each replica,
 * and `container-started` once a cell has woken that replica.
 */
export interface HibernateKernel {
  kind: 'hibernate';
  session: number;
}
/**
 * Asks an idle process to save its state and restart, so that its next cell can choose another GPU.
 * The host declines if that could lose a value, and the kernel's next cell cancels the request.
 * Only success is reported, with `gpu-vacated`.
 */
export interface VacateGpu {
  kind: 'vacate-gpu';
  session: number;
  container: number;
  host: number;
}
/** Answers a cell, whatever its status. `execution` is the scheduler's record, not a copy. */
export interface ReplyToCell {
  kind: 'reply';
  session: number;
  cell: number;
  status: 'completed' | 'aborted' | 'rejected';
  execution: Readonly<Execution>;
}
/** An entry for reports, which needs no action. Emitted only with the option `facts`. */
export interface ReportFact {
  kind: 'fact';
  fact: ReportFactKind;
  host: number;
  session: number;
  cell: number;
  gpuMillis: number;
  detail: DelayReason | string;
}

export type ReportFactKind =
  | 'host-up'
  | 'host-down'
  | 'allocate'
  | 'release'
  | 'bind'
  | 'unbind'
  | 'keep'
  | 'refuse'
  | 'wait'
  | 'migrate'
  | 'replica-lost'
  | 'suspend'
  | 'resume'
  | 'slowed'
  | 'reject';
