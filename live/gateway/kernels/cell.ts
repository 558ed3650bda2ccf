import type { AbortReason, SubmitEntry } from '../../log/entries.ts';
import type { AppliedEntry } from '../../wire/messages.ts';
import type { ClientLink } from './service.ts';

/**
 * How far a cell is. Only `step` changes that.
 *
 *     received ─► accepted ─► waiting ─► running ─► deciding ─► answered
 *                    ▲───────────┴──────────┘ the executor could not take it: nothing of it ran
 */
export type CellState =
  /** its SUBMIT is being proposed, often together with its START */
  | 'received'
  /** it is in the log, so it will be answered despite failures; the scheduler is placing it */
  | 'accepted'
  /** it is placed; its START is being proposed, or waits for the previous cell's answer */
  | 'waiting'
  /** the log has its START: it runs on that replica or nowhere */
  | 'running'
  /** the log has its END or ABORT; its changes are being saved and its last outputs delivered */
  | 'deciding'
  /** its reply has been sent */
  | 'answered';

export type DecidedEntry = Extract<AppliedEntry, { type: 'end' | 'abort' }>;

/** Why a cell ends without a result, and what its user is told. */
export interface Ending {
  readonly reason: AbortReason;
  readonly message: string;
}

/** Why the cells that wait for a kernel end without a result. */
export interface QueueEnding {
  /** reason for the first waiting cell; `behind` is for the others */
  readonly first: AbortReason;
  readonly behind: AbortReason;
  readonly message: string;
}

/** One execute_request. */
export interface Cell {
  readonly cell: number;
  readonly submit: SubmitEntry;
  state: CellState;
  /** attempt number of its last START; 0 while none of it can have run */
  attempt: number;
  epoch: number;
  executor: number;
  count: number;
  devices: readonly number[];
  /** number of its first output, or lower */
  firstOutput: number;
  /** core's execution slot and ticket; the ticket is 0 if core has no run for the cell */
  execution: number;
  ticket: number;
  /** ms on core's clock; -1 if an earlier gateway received the cell */
  receivedAt: number;
  executedAt: number;
  startedAt: number;
  endedAt: number;
  /** set once the cell is to be aborted; a START that commits first still wins */
  ending: Ending | undefined;
  /** interrupt it as soon as it runs */
  interrupt: boolean;
  decision: DecidedEntry | undefined;
  /** index of the decision in the log; 0 when it is not known */
  decidedAt: number;

  // The remaining fields are for talking to clients. `step` never reads them.

  /** the requesting client, while it is connected */
  link: ClientLink | undefined;
  /** performance.now() of its arrival here */
  readonly arrivedAt: number;
  /** execute_input was sent, so a retry on another replica must not send it again */
  inputShown: boolean;
  /** its user was told why it waits */
  noticed: boolean;
  /** `missed`: no page may have shown their end. `saved`: the notebook's file has them. */
  outputs: 'sent' | 'missed' | 'saved';
  /** time suspended under earlier gateways: in all, and in the suspension that was under way */
  beforeAdoption?: { suspendedMs: number; suspensionMs: number };
}

/** The part of a kernel's state that the cell state machine uses. */
export interface Line {
  readonly session: number;
  /** the kernel has a process only while a cell runs, and moves between hosts via the store */
  readonly isPerCell: boolean;
  /** the cell that has started and is not answered yet */
  running: Cell | undefined;
  /** the cell that is placed, and starts once `running` is answered */
  deferred: Cell | undefined;
  nextAttempt: number;
  epoch: number;
  /** last execution count given */
  count: number;
  /** member of the last START, 0 before the first */
  executor: number;
  /** cells that ended with a result */
  executed: number;
  /** number of the last output that clients have */
  readonly lastOutput: number;
  /** cells that have not started, oldest first */
  waiting(): readonly Cell[];
}

/** The header of the cell's request, which is the parent of all its messages. */
export function headerOf({ submit }: Cell): Buffer {
  return Buffer.from(submit.header);
}

/** Whether the gateway has seen no accepted START for the cell. */
export function isUnstarted({ state }: Cell): boolean {
  return state === 'received' || state === 'accepted' || state === 'waiting';
}

export function newCell(submit: SubmitEntry, link: ClientLink | undefined): Cell {
  return {
    cell: submit.cell,
    submit,
    state: 'received',
    ...{ attempt: 0, epoch: 0, executor: 0, count: 0, devices: [], firstOutput: 0 },
    ...{ execution: -1, ticket: 0, receivedAt: -1, executedAt: 0, startedAt: 0, endedAt: 0 },
    ...{ ending: undefined, interrupt: false, decision: undefined, decidedAt: 0 },
    link,
    arrivedAt: performance.now(),
    ...{ inputShown: false, noticed: false },
    outputs: 'sent',
  };
}
