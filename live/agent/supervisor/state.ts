import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { GpuHandoverReport } from '../../../core/state/idle-gpu-state.ts';
import type { StartEntry, SubmitEntry } from '../../protocol/log/entries.ts';
import type { HistoryCommand } from '../../protocol/log/undo-history-command.ts';
import type { SuspendAnswer } from '../../protocol/wire/messages.ts';
import type { CellResult } from '../kernel/runtime.ts';
import type { IsolationFence } from './isolation-fence.ts';

/**
 * The supervisor's state for one kernel on this host. Only `stepSupervisor` writes it. Whether the
 * kernel's GPU state is on the GPUs or in host memory is kept in HostGpuLedger, which all kernels
 * share.
 */
export interface SupervisorState {
  /**
   * Whether the kernel should have a process: now (`running`), only once one is needed (`resting`),
   * or never again (`stopped`).
   */
  mode: 'running' | 'resting' | 'stopped';
  process: SupervisedProcessState | undefined;
  /** How many processes have been started. */
  generations: number;
  /** Number of consecutive processes that failed to start or to load variables, or died early. */
  failures: number;
  /**
   * Why and when the last process failed, and when to restart. Cleared once a new process is up.
   */
  failure: { readonly why: string; readonly at: number; restartAt: number } | undefined;
  cell: SupervisedCell | undefined;
  lease: CellLease | undefined;
  /** The one operation in progress. The result of any other task is dropped. */
  task: SupervisorTask | undefined;
  idleSince: number;
  /** After a failed save, the process counts as unable to free its GPUs until this time. */
  stuckUntil: number;
  /** Lines to show under the next cell. */
  notes: string[];
}

/** The kernel's process and all its descendants. */
export interface SupervisedProcessState {
  kind: 'starting' | 'up' | 'paused';
  readonly generation: number;
  readonly startedAt: number;
  /**
   * Set while the process uses a GPU without a lease: the reason to show the user if the process
   * cannot be parked and is killed.
   */
  eviction?: string | undefined;
  /** Why the last attempt to park the process was refused, if it was. Only a new reason is logged. */
  parkingRefusal?: string | undefined;
}

/** The GPUs leased to a cell. The lease stays in place if the kernel's process is replaced. */
export interface CellLease {
  readonly cell: SupervisedCell;
  readonly gpus: readonly number[];
  /**
   * Whether variables may be loaded onto the GPUs: from getting access to them until the cell runs.
   */
  allowsLoading: boolean;
}

/**
 * One attempt to run a cell, from its start in the log until the log records it as finished,
 * aborted or given back to the scheduler.
 */
export interface SupervisedCell {
  readonly start: StartEntry;
  readonly submit: SubmitEntry;
  /** An injected fault: `yield` gives the cell back to the scheduler, `fail` kills its process. */
  readonly fault: 'yield' | 'fail' | undefined;
  readonly fence: IsolationFence;
  readonly acceptedAt: number;
  phase: SupervisedCellPhase;
  /** When and in which process the cell began to run. Undefined until its code is sent there. */
  run?: CellRunStartInfo;
  /**
   * The cell's result, once its code has finished. It goes to the log after any suspension ends.
   */
  result?: CellResult;
  /** Unanswered requests to suspend or resume the cell, oldest first. */
  requests: SuspensionRequest[];
  /** When the current suspension was requested, or undefined if the cell is not being suspended. */
  suspendedAt: number | undefined;
  /** Total length of the cell's finished suspensions, including parking and restoring. */
  suspendedMs: number;
  /**
   * True if the user interrupted the cell while suspended. The interrupt is sent once it resumes.
   */
  isInterrupted: boolean;
  /** When the last `watch` task ended. */
  watchedAt?: number;
  /** The GPUs that a cell which began without any waits for, or has got since. */
  lateGpus?: readonly number[];
}

export interface CellRunStartInfo {
  readonly generation: number;
  readonly at: number;
  readonly notes: readonly string[];
  readonly work: GpuHandoverReport | undefined;
}

/** The phases of a cell. In `over`, the cell waits for the log to record its outcome. */
export type SupervisedCellPhase =
  | PreparingPhase
  | { readonly kind: 'running' }
  | SuspendedPhase
  | { readonly kind: 'over'; readonly wasSuspended: boolean };

/** The phase in which a cell's variables are loaded and its GPUs leased, before its code runs. */
export interface PreparingPhase {
  readonly kind: 'preparing';
  /**
   * The next step in preparing the cell. Steps run in the order listed, and begin again at `load`
   * if the process is replaced.
   */
  stage: 'load' | 'count' | 'book' | 'open' | 'restore' | 'probe' | 'load-gpu' | 'run';
  stageAt: number;
  /** Time at which this stage stops waiting for GPUs, and gives the cell back to the scheduler. */
  giveUpAt: number;
  retryAt: number;
  replacements: number;
  isProbed: boolean;
  isUndoPrepared: boolean;
  /** A new process was tried for the GPUs that the cell is about to ask for. */
  isRenewed: boolean;
  /** The cell uses variables on the process's GPUs without leasing them. */
  borrows: boolean;
}

/** The phase in which a cell's processes are paused and its GPUs are free for other cells. */
export interface SuspendedPhase {
  readonly kind: 'suspended';
  readonly answer: SuspendAnswer;
  retryAt: number;
  /**
   * Set while the suspended cell waits for GPU memory in order to resume. At `giveUpAt`, the agent
   * hands the cell back to the scheduler.
   */
  roomWait?: { readonly since: number; giveUpAt: number } | undefined;
}

/**
 * A request to suspend or resume a cell. The supervisor itself makes `resume-alone` requests, when
 * the gateway has been silent for too long. It also suspends a cell that waits for memory, when a
 * neighbour needs that cell's memory (`isForNeighbour`).
 */
export type SuspensionRequest =
  | { readonly to: 'suspend'; readonly maxMb: number; readonly isForNeighbour?: true }
  | { readonly to: 'resume' | 'resume-alone'; readonly claim?: MemoryClaim | undefined };

/**
 * An asynchronous operation that the Supervisor performs for the state machine. `cell` is undefined
 * for work between cells.
 */
export type SupervisorTask = { readonly cell?: SupervisedCell | undefined } & (
  | { readonly to: 'load' }
  | { readonly to: 'command'; readonly command: HistoryCommand }
  /**
   * Makes the next cell undoable: saves the results of earlier cells for a client that sends cells
   * without pauses, and verifies a state that `%keep` has named.
   */
  | { readonly to: 'prepare-undo' }
  /** Learns from the other replicas whether the cell has been given up meanwhile. */
  | { readonly to: 'catch-up' }
  /** Asks how many GPUs this code needs; see `ProcessGpuClient.needs`. */
  | { readonly to: 'count'; readonly code: string; readonly onDemand: boolean }
  /** Asks whether a cell without GPUs is blocked in a CUDA call of its parked process. */
  | { readonly to: 'watch' }
  /**
   * Asks the driver whether the kernel's processes have left their GPUs, and frees the GPUs if so.
   */
  | { readonly to: 'vacate' }
  /** Empties the cache of the process's GPU libraries. */
  | { readonly to: 'trim' }
  | { readonly to: 'open' | 'restore' | 'probe'; readonly gpus: readonly number[] }
  /** Copies unsaved GPU state to host memory, from where it is written in the background. */
  | { readonly to: 'save'; readonly before?: 'park' }
  /** Saves the GPU state that the last cell could not copy to host memory. */
  | { readonly to: 'finish-save' }
  /**
   * Saves the variables and checks that another process can load them, before an optional restart.
   */
  | { readonly to: 'verify' }
  /**
   * Measures GPU memory before parking. `countedMb` is the size that the host has assumed so far.
   */
  | { readonly to: 'measure'; readonly countedMb: number }
  | { readonly to: 'park'; readonly usedMb: number; readonly isBesideCell?: boolean }
  /** Waits for exclusive use of the process, and then runs the cell. */
  | { readonly to: 'run' }
);

export function newSupervisorState(): SupervisorState {
  return {
    mode: 'resting',
    process: undefined,
    generations: 0,
    failures: 0,
    failure: undefined,
    cell: undefined,
    lease: undefined,
    task: undefined,
    idleSince: 0,
    stuckUntil: 0,
    notes: [],
  };
}

/** Whether the cell has no GPUs only because it is expected to need none. */
export function takesGpusOnDemand({ submit, start }: SupervisedCell): boolean {
  return submit.onDemand === true && start.devices.length === 0;
}

/** Whether the code of a cell without GPUs is running. */
export function runsWithoutGpus({ cell, lease, process }: SupervisorState): boolean {
  const runs =
    cell?.phase.kind === 'running' && cell.result === undefined && process?.kind === 'up';
  return runs && lease?.gpus.length === 0;
}

/** Whether the current process has run at least part of the current cell. */
export function hasProcessBegunCell({ cell, process }: SupervisorState): boolean {
  return process !== undefined && cell?.run?.generation === process.generation;
}
