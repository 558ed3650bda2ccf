import { CELL_STEPS, type Execution, startDelayMs } from '../state/execution.ts';

/** What a row of cells.csv needs besides the execution's own record. */
export interface CellRowExtraFields {
  readonly sessionId: string;
  readonly durationMs: number;
  readonly cpuMillis: number;
  readonly memoryMb: number;
  readonly gpuMillis: number;
  readonly vramMb: number;
  readonly status: 'completed' | 'aborted' | 'rejected' | 'unfinished';
  readonly warmup: boolean;
  readonly userId: string;
  readonly jobId: string;
  readonly gpuIds: string;
  /** the job's wait in an imported log; -1 or undefined if unknown */
  readonly recordedWaitMs?: number | undefined;
}

/** The members of an execution that a row of cells.csv holds. */
export interface FinishedExecution
  extends Pick<
    Execution,
    'cell' | 'submittedAt' | 'immediate' | 'reused' | 'attempt' | 'migrations' | 'ranOn' | 'replica'
  > {
  reason: string;
  /** time in ms that the cell spent in each step (queue, run and so on), in the order of `CELL_STEPS` */
  readonly steps: number[];
}

export type CsvField = string | number | null;

/** Task completion time of a finished execution: ms from submission to reply. */
export function taskCompletionMs(execution: Readonly<FinishedExecution>): number {
  let sum = 0;
  for (let step = 0; step < CELL_STEPS.length; step++) sum += execution.steps[step]!;
  return sum;
}

/**
 * Whether a cell waited for no queue, migration, container or host. A container that starts in no
 * time, as with --ideal, is no wait. `delayMs` is undefined for a cell that did not complete.
 */
export function gotGpusImmediately(
  execution: Readonly<FinishedExecution>,
  delayMs: number | undefined,
): boolean {
  return execution.immediate || delayMs === 0;
}

/** Writes one execution's values for cells.csv into `row`, so that callers can reuse one array. */
export function fillCellRow(
  row: CsvField[],
  execution: Readonly<FinishedExecution>,
  facts: CellRowExtraFields,
): CsvField[] {
  const done = facts.status === 'completed';
  const tct = taskCompletionMs(execution);
  const delay = startDelayMs(execution);
  const { recordedWaitMs = -1 } = facts;
  let at = 0;
  row[at++] = facts.sessionId;
  row[at++] = execution.cell;
  row[at++] = execution.submittedAt;
  row[at++] = facts.durationMs;
  row[at++] = facts.cpuMillis;
  row[at++] = facts.memoryMb;
  row[at++] = facts.gpuMillis / 1000;
  row[at++] = facts.vramMb;
  row[at++] = facts.status;
  row[at++] = execution.reason;
  row[at++] = facts.warmup ? 1 : 0;
  row[at++] = gotGpusImmediately(execution, done ? delay : undefined) ? 1 : 0;
  row[at++] = execution.reused ? 1 : 0;
  row[at++] = execution.attempt;
  row[at++] = execution.migrations;
  row[at++] = execution.ranOn;
  row[at++] = execution.replica;
  row[at++] = delay;
  row[at++] = tct;
  for (let step = 0; step < CELL_STEPS.length; step++) row[at++] = execution.steps[step]!;
  row[at++] = done && facts.durationMs > 0 ? tct / facts.durationMs : null;
  row[at++] = facts.userId;
  row[at++] = facts.jobId;
  row[at++] = facts.gpuIds;
  row[at++] = done || execution.ranOn !== -1 ? execution.submittedAt + delay : null;
  row[at++] = facts.status === 'unfinished' ? null : execution.submittedAt + tct;
  row[at++] = recordedWaitMs === -1 ? null : recordedWaitMs;
  return row;
}
