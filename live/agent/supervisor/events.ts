import type { GpuHandoverReport } from '../../../core/state/idle-gpu-state.ts';
import type { GuestReplyMetadata } from '../../protocol/jupyter/guest-client-metadata.ts';
import type { AbortReason, Delta, HistoryChange } from '../../protocol/log/entries.ts';
import type { ResumeAnswer, SuspendAnswer } from '../../protocol/wire/messages.ts';
import type { LeaseViolation } from '../gpu/kernel-gpu-handle.ts';
import type {
  GpuStateSize,
  MinGpusWithReason,
  ParkResult,
} from '../kernel/kernel-gpu-operations.ts';
import type { CellResult } from '../kernel/runtime.ts';
import type { SupervisedCell, SupervisorTask, SuspensionRequest } from './state.ts';

/** The inputs of the supervisor's state machine, which `stepSupervisor` handles one at a time. */
export type SupervisorEvent =
  | { kind: 'tick'; claim: LeaseViolation | undefined }
  /**
   * `wake` starts a process at once. `needed` does so only if the replica is hibernated or has
   * failed to start too often. `rest` ends the process until one is needed.
   */
  | { kind: 'wake' | 'needed' }
  /** A cell is waiting for this replica, so cap the delay before its process is restarted. */
  | { kind: 'hurry' }
  | { kind: 'rest' | 'stop'; isGraceful: boolean }
  | { kind: 'started' }
  /**
   * The kernel's process has exited (`died`, which is reported to the gateway), or has failed to
   * start or to load variables (`unusable`).
   */
  | { kind: 'died' | 'unusable'; why: string }
  /**
   * Resets the backoff for restarting the process, because the variable or module that made loading
   * fail is being isolated, or a load has succeeded.
   */
  | { kind: 'failures-explained' }
  /** The process must be replaced, because its variables or modules differ from the saved state. */
  | { kind: 'outdated' }
  /** The process is outdated and must be replaced, and its cell is no longer running in the log. */
  | { kind: 'reset' }
  /** The idle process is saved and verified, and is replaced so that it leaves its GPU. */
  | { kind: 'vacate' }
  | ({ kind: 'cell-started' } & Pick<SupervisedCell, 'start' | 'submit' | 'fault'>)
  | { kind: 'cell-ran'; cell: SupervisedCell; result: CellResult }
  | { kind: 'cell-failed'; message: string }
  /**
   * The log has ended this attempt at the cell. `isCommitted`: it has accepted the cell's result.
   */
  | { kind: 'cell-decided'; isCommitted: boolean }
  | { kind: 'interrupt' }
  | { kind: 'suspension-asked'; attempt: number; request: SuspensionRequest }
  | { kind: 'task-ended'; task: SupervisorTask; result: TaskResult };

export type { GpuStateSize };

/** The answer to `%undo`, `%keep` or `%states`, and what to commit for it. */
export interface UndoCommandResult {
  readonly text: string;
  readonly isRefused?: true;
  /** The reasons of a refusal that `--force` would override. */
  readonly needsForce?: string;
  readonly change: HistoryChange;
  readonly delta?: Delta;
  /** What an undo or a `%restore` has taken back, for `nbos exec`. */
  readonly forGuest?: Omit<GuestReplyMetadata, 'restarts'>;
}

/**
 * The result of an asynchronous Task, which returns to the state machine in a `task-ended` event.
 */
export type TaskResult =
  | { kind: 'commanded'; result: UndoCommandResult }
  | { kind: 'done' }
  | { kind: 'failed'; message: string }
  | ({ kind: 'counted' } & MinGpusWithReason)
  | { kind: 'watched'; isBlocked: boolean }
  /**
   * The process may now use its GPUs. `fits` is false if they lack the free memory for its parked
   * state, in which case a restore would destroy the process.
   */
  | { kind: 'opened'; fits: boolean }
  | { kind: 'probed'; findsGpus: boolean }
  /**
   * The process's GPU memory was measured. `size` is undefined if the Python helper did not answer.
   */
  | { kind: 'measured'; size: GpuStateSize | undefined }
  | { kind: 'parked' | 'restored'; answer: ParkResult };

/** The actions that a step of the state machine asks the Supervisor to carry out. */
export type SupervisorEffect =
  | { kind: 'start-process'; mayUsePrewarmed: boolean }
  | { kind: 'end-process'; why: string; isGraceful: boolean }
  | { kind: 'pause' | 'resume' | 'interrupt' }
  | { kind: 'perform'; task: SupervisorTask }
  | { kind: 'conclude'; cell: SupervisedCell; outcome: CellRunOutcome }
  | { kind: 'answer'; request: SuspensionRequest; answer: SuspendAnswer | ResumeAnswer }
  | { kind: 'report-death'; why: string; wasUp: boolean }
  /** Starting has failed more than `maxStarts` times in a row. Retries continue with backoff. */
  | { kind: 'report-failure'; why: string; times: number }
  | { kind: 'warn'; message: string; reason: string };

/**
 * A cell's outcome as proposed by the replica that ran it. It counts only if the log accepts it.
 */
export type CellRunOutcome =
  | {
      readonly type: 'end';
      readonly result: CellResult;
      readonly prepareMs: number;
      readonly cards?: GpuHandoverReport | undefined;
    }
  | { readonly type: 'command'; readonly result: UndoCommandResult }
  /**
   * Gives a cell that has not begun back to the scheduler. `gpus` is the number of GPUs that the
   * cell needs, if it was given too few.
   */
  | { readonly type: 'yield'; readonly gpus?: number; readonly why?: string }
  | { readonly type: 'abort'; readonly reason: AbortReason; readonly message: string };
