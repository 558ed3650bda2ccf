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
  /** its SUBMIT is on its way into the log, often together with its START */
  | 'received'
  /** the log has it, so it will be answered whatever fails; the scheduler looks for a place */
  | 'accepted'
  /** it has a place; its START is on its way, or the cell before it must be answered first */
  | 'waiting'
  /** the log has its START: it runs on that replica or nowhere */
  | 'running'
  /** the log has its END or ABORT; what it did is being saved, its last outputs are on their way */
  | 'deciding'
  /** its reply has left */
  | 'answered';

export type DecidedEntry = Extract<AppliedEntry, { type: 'end' | 'abort' }>;

/** Why a cell ends without a result, and what its user is told. */
export interface Ending {
  readonly reason: AbortReason;
  readonly message: string;
}

/** Why the cells that wait for a kernel end without a result. */
export interface QueueEnding {
  /** of the one that would have been the next to run */
  readonly first: AbortReason;
  readonly behind: AbortReason;
  readonly message: string;
}

/** One execute_request. */
export interface Cell {
  readonly cell: number;
  readonly submit: SubmitEntry;
  state: CellState;
  /** of its last START; 0 while nothing of it can have run */
  attempt: number;
  epoch: number;
  executor: number;
  count: number;
  devices: readonly number[];
  /** number of its first output, or lower */
  firstOutput: number;
  /** core's numbers of its run; ticket 0 when core counts on none */
  execution: number;
  ticket: number;
  /** ms on core's clock; -1 when it was accepted for a gateway before this one */
  receivedAt: number;
  executedAt: number;
  startedAt: number;
  endedAt: number;
  /** how it ends unless it starts before the log hears of that */
  ending: Ending | undefined;
  /** interrupt it as soon as it runs */
  interrupt: boolean;
  decision: DecidedEntry | undefined;
  /** index of the decision in the log; 0 when it is not known */
  decidedAt: number;

  // What follows is of those who talk to clients; `step` never looks at it.

  /** who asked, while connected */
  link: ClientLink | undefined;
  /** performance.now() of its arrival here */
  readonly arrivedAt: number;
  /** a run elsewhere, after one that never began, does not show the input again */
  inputShown: boolean;
  /** its user was told why it waits */
  noticed: boolean;
}

/** What the cells of one kernel share. */
export interface Line {
  readonly session: number;
  /** the kernel has a process for its cells only, and goes on elsewhere with what the store has */
  readonly visits: boolean;
  /** the cell that has started and is not answered yet */
  running: Cell | undefined;
  /** the cell that has a place, and starts once `running` is answered */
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

/** Of its request: the parent of all that answers it. */
export function headerOf({ submit }: Cell): Buffer {
  return Buffer.from(submit.header);
}

/** Nothing of it has run, as far as the log has told. */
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
  };
}
