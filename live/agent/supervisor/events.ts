import type { GpuWork } from '../../../core/gpus/kept.ts';
import type { AbortReason, Delta, HistoryChange } from '../../log/entries.ts';
import type { ResumeAnswer, SuspendAnswer } from '../../wire/messages.ts';
import type { DeviceClaim } from '../gpu/device-guard.ts';
import type { ParkAnswer } from '../kernel/cuda.ts';
import type { CellResult } from '../kernel/runtime.ts';
import type { Cell, SuspensionRequest, Task } from './state.ts';

export type SupervisorEvent =
  | { kind: 'tick'; claim: DeviceClaim | undefined }
  /**
   * `wake` starts a process at once. `needed` does so only if the replica is hibernated or has
   * failed to start too often. `rest` ends the process until one is needed.
   */
  | { kind: 'wake' | 'needed' | 'rest' }
  /** A cell is waiting for this replica, so cap the delay before its process is restarted. */
  | { kind: 'hurry' }
  | { kind: 'stop'; isGraceful: boolean }
  | { kind: 'started' }
  /** `died` is reported to the gateway. `unusable` is a failed start or load. */
  | { kind: 'died' | 'unusable'; why: string }
  /** Resets the backoff: the loader has isolated a failing variable, or a load has succeeded. */
  | { kind: 'failures-explained' }
  /** The process has state or modules that the log does not have. */
  | { kind: 'outdated' }
  /** The process is outdated and must be replaced, and its cell is no longer running in the log. */
  | { kind: 'reset' }
  | ({ kind: 'cell-started' } & Pick<Cell, 'start' | 'submit' | 'fault'>)
  | { kind: 'cell-ran'; cell: Cell; result: CellResult }
  | { kind: 'cell-failed'; message: string }
  /**
   * The log has ended this attempt at the cell. `isCommitted`: it has accepted the cell's result.
   */
  | { kind: 'cell-decided'; isCommitted: boolean }
  | { kind: 'interrupt' }
  | { kind: 'suspension-asked'; attempt: number; request: SuspensionRequest }
  | { kind: 'task-ended'; task: Task; result: TaskResult };

export interface Size {
  readonly usedMb: number;
  /**
   * Why the GPU state of the kernel's processes cannot be moved to host memory, or '' if it can.
   */
  readonly reason: string;
}

/** The answer to `%undo`, `%keep` or `%states`, and what to commit for it. */
export interface CommandResult {
  readonly text: string;
  readonly isRefused?: true;
  readonly change: HistoryChange;
  readonly delta?: Delta;
}

export type TaskResult =
  | { is: 'commanded'; result: CommandResult }
  | { is: 'done' }
  | { is: 'failed'; message: string }
  | { is: 'counted'; gpus: number }
  /**
   * The process may now use its GPUs. `fits` is false if they lack the free memory for its parked
   * state, in which case a restore would destroy the process.
   */
  | { is: 'opened'; fits: boolean }
  | { is: 'probed'; findsGpus: boolean }
  /**
   * The process's GPU memory was measured. `size` is undefined if the Python helper did not answer.
   */
  | { is: 'measured'; size: Size | undefined }
  | { is: 'parked' | 'restored'; answer: ParkAnswer };

export type SupervisorEffect =
  | { kind: 'start-process'; mayUsePrewarmed: boolean }
  | { kind: 'end-process'; why: string; isGraceful: boolean }
  | { kind: 'pause' | 'resume' | 'interrupt' }
  | { kind: 'perform'; task: Task }
  | { kind: 'conclude'; cell: Cell; outcome: Outcome }
  | { kind: 'answer'; request: SuspensionRequest; answer: SuspendAnswer | ResumeAnswer }
  | { kind: 'report-death'; why: string; wasUp: boolean }
  /** Starting has failed more than `maxStarts` times in a row. Retries continue with backoff. */
  | { kind: 'report-failure'; why: string; times: number }
  | { kind: 'warn'; message: string; reason: string };

/** The outcome that the executor proposes for a cell. The log has the final say. */
export type Outcome =
  | {
      readonly type: 'end';
      readonly result: CellResult;
      readonly prepareMs: number;
      readonly cards?: GpuWork | undefined;
    }
  | { readonly type: 'command'; readonly result: CommandResult }
  /** The cell has not begun, so it may run elsewhere. `gpus`: its need, if it was given too few. */
  | { readonly type: 'yield'; readonly gpus?: number }
  | { readonly type: 'abort'; readonly reason: AbortReason; readonly message: string };
