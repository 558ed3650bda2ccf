import type { ExecutionParked, ExecutionResumed, SuspensionRefused } from '../core/events.ts';
import type { GpuWork, ProcessFacts } from '../core/gpus/kept.ts';

type Outcome<E> = E extends unknown ? Omit<E, 'at' | 'execution' | 'ticket'> : never;

/** One simulated run of an execution: its drawn durations and progress. Reused for each slot. */
export interface Run {
  /** 0 when void */
  ticket: number;
  session: number;
  cell: number;
  attempt: number;
  container: number;
  host: number;
  voters: number;
  writeState: 'none' | 'background' | 'critical';
  /** the process stays on its GPUs after the run; `keeps` then describes it */
  staysOnGpus: boolean;
  keeps: ProcessFacts | undefined;
  cards: GpuWork | undefined;
  executedAt: number;
  stateReadMs: number;
  electionMs: number;
  deviceLoadMs: number;
  /** user code starts */
  startAt: number;
  /** work left at `startAt`, ms at rate 1 */
  workMs: number;
  /** work done up to `rateSince` */
  doneMs: number;
  rate: number;
  rateSince: number;
  /** user code ends */
  endAt: number;
  deviceUnloadMs: number;
  /** state write that holds the GPUs */
  writeMs: number;
  /** when the GPUs become free; -1 once released, or if the release was cancelled */
  releaseAt: number;
  commitMs: number;
  replyMs: number;
  /** the outcome to deliver for the suspension or resumption in progress */
  suspension: Outcome<ExecutionParked | SuspensionRefused | ExecutionResumed> | undefined;
}

export function newRun(): Run {
  return {
    ticket: 0,
    session: -1,
    cell: -1,
    attempt: 1,
    container: -1,
    host: -1,
    voters: 0,
    writeState: 'none',
    staysOnGpus: false,
    keeps: undefined,
    cards: undefined,
    executedAt: 0,
    stateReadMs: 0,
    electionMs: 0,
    deviceLoadMs: 0,
    startAt: 0,
    workMs: 0,
    doneMs: 0,
    rate: 1,
    rateSince: 0,
    endAt: 0,
    deviceUnloadMs: 0,
    writeMs: 0,
    releaseAt: -1,
    commitMs: 0,
    replyMs: 0,
    suspension: undefined,
  };
}
