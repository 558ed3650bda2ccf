import type { ExecutionParked, ExecutionResumed, SuspensionRefused } from '../core/events.ts';
import type { GpuHandoverReport, ProcessEvictionInfo } from '../core/state/idle-gpu-state.ts';

type Outcome<E> = E extends unknown ? Omit<E, 'at' | 'execution' | 'ticket'> : never;

/**
 * The simulated durations and progress of one run of a cell. The object is reused by later runs in
 * the same execution slot.
 */
export interface SimulatedCellRun {
  /** the cell's slot in the scheduler's execution table */
  readonly execution: number;
  /** the scheduler's id for this run; 0 once the run is aborted */
  ticket: number;
  session: number;
  cell: number;
  attempt: number;
  container: number;
  host: number;
  voters: number;
  writeState: 'none' | 'background' | 'critical';
  /** true if the process keeps its GPU memory after the run; `keeps` then gives the details */
  staysOnGpus: boolean;
  keeps: ProcessEvictionInfo | undefined;
  cards: GpuHandoverReport | undefined;
  executedAt: number;
  stateReadMs: number;
  electionMs: number;
  deviceLoadMs: number;
  /** when the cell's code starts running */
  startAt: number;
  /** the cell's remaining work at `startAt`, as ms of run time at normal speed */
  workMs: number;
  /** the part of `workMs` that was done by `rateSince`, the time of the latest change of speed */
  doneMs: number;
  rate: number;
  /** the speed that the cell would have without neighbours on its GPU */
  ownRate: number;
  /** the GPU that the cell shares; -1 if it shares none */
  sharedGpu: number;
  /** the share of a GPU's time that the cell uses when it runs alone */
  load: number;
  /** the GPU memory that the cell's code takes, with its CUDA context */
  needMb: number;
  /** true once idle neighbours have given way for the cell's oversized batch */
  hasCleared: boolean;
  /** how long its code has waited for the memory of a neighbour's short cell */
  roomWaitMs: number;
  /** true from when its code is queued for memory until it has all of `needMb` */
  isQueued: boolean;
  /** the run time that neighbours had added by `rateSince` */
  slowedMs: number;
  rateSince: number;
  /** when the cell's code stops running; Infinity while the cell is paused in its process */
  endAt: number;
  deviceUnloadMs: number;
  /** time spent writing or committing the kernel's state before the GPUs are released */
  writeMs: number;
  /** when the GPUs become free; -1 once released, or if the release was cancelled */
  releaseAt: number;
  commitMs: number;
  replyMs: number;
  /**
   * the event to send to the scheduler when the pending request to pause or resume this cell
   * completes
   */
  suspension: Outcome<ExecutionParked | SuspensionRefused | ExecutionResumed> | undefined;
}

export function newCellRun(execution: number): SimulatedCellRun {
  return {
    execution,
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
    ownRate: 1,
    sharedGpu: -1,
    load: 0,
    needMb: 0,
    hasCleared: false,
    roomWaitMs: 0,
    isQueued: false,
    slowedMs: 0,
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

/** Counts the work that the run has done at its present speed until `now`. */
export function advanceCellRun(run: SimulatedCellRun, now: number): void {
  const ms = now - run.rateSince;
  if (ms <= 0) return;
  run.doneMs += ms * run.rate;
  run.slowedMs += ms * (1 - run.rate / run.ownRate);
  run.rateSince = now;
}
