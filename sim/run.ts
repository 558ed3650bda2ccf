import type { CardWork, ProcessFacts } from '../core/cards/kept.ts';
import type { ExecutionParked, ExecutionResumed, SuspensionRefused } from '../core/events.ts';

type Outcome<E> = E extends unknown ? Omit<E, 'at' | 'execution' | 'ticket'> : never;

/** One run of an execution on its host: what was drawn for it and how far it is. Reused by slot. */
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
  /** its process stays on its cards afterwards, and is then as `keeps` says */
  staysOnCards: boolean;
  keeps: ProcessFacts | undefined;
  cards: CardWork | undefined;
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
  /** GPUs are free; -1 when that is past or void */
  releaseAt: number;
  commitMs: number;
  replyMs: number;
  /** what comes of the suspension in place, or of the resumption, that is under way */
  turn: Outcome<ExecutionParked | SuspensionRefused | ExecutionResumed> | undefined;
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
    staysOnCards: false,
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
    turn: undefined,
  };
}
