import { type ResourceVector, ZERO_RESOURCES } from '../../../../core/state/resources.ts';
import type { CellOutputCollector } from '../../../protocol/jupyter/output-collector.ts';
import type { AbortReason, SubmitEntry } from '../../../protocol/log/entries.ts';
import type { GracePeriod } from '../../../protocol/log/silent-host-grace.ts';
import type { AppliedEntrySummary } from '../../../protocol/wire/messages.ts';
import type { AttachedClient } from './service-interface.ts';

/**
 * How far a cell is. Only `stepCell` changes that.
 *
 *     received ─► accepted ─► waiting ─► running ─► deciding ─► answered
 *                    ▲───────────┴──────────┘ the executor could not take it: nothing of it ran
 */
export type CellState =
  /** the cell's SUBMIT entry is being proposed to the Raft log, often together with its START */
  | 'received'
  /**
   * the cell is in the Raft log, so it is answered despite failures; the scheduler is placing it
   */
  | 'accepted'
  /**
   * The scheduler has given the cell its GPUs; its START entry is being proposed to the Raft log,
   * or waits for the previous cell's reply.
   */
  | 'waiting'
  /** the Raft log has the cell's START: only the replica named in that entry may run the cell */
  | 'running'
  /**
   * The Raft log has the cell's END or ABORT. The cell's changes are being saved, and its last
   * outputs delivered.
   */
  | 'deciding'
  /** the cell's execute_reply has been sent */
  | 'answered';

/** The Raft log entry that finishes a cell: END with a result, or ABORT without one. */
export type CellFinalEntry = Extract<AppliedEntrySummary, { type: 'end' | 'abort' }>;

/** Why a cell ends without a result, and what its user is told. */
export interface CellAbortReason {
  readonly reason: AbortReason;
  readonly message: string;
}

/** Why the cells that wait for a kernel end without a result. */
export interface QueueAbortReason {
  /** why the first waiting cell is aborted */
  readonly first: AbortReason;
  /** why the waiting cells after the first are aborted */
  readonly behind: AbortReason;
  readonly message: string;
}

/** The gateway's state for one execute_request, from its arrival until its reply. */
export interface GatewayCell {
  /** the cell's number in the Raft log; a new gateway skips many */
  readonly cell: number;
  /** the cell's number for the scheduler, and so on pages and in reports; none is skipped */
  index: number;
  readonly submit: SubmitEntry;
  state: CellState;
  /** attempt number in the cell's latest START entry; 0 while none of its code can have run */
  attempt: number;
  epoch: number;
  executor: number;
  count: number;
  devices: readonly number[];
  /** the scheduler has been told that the cell ran out of memory on a shared GPU */
  isExhausted?: true;
  /** a heartbeat during the cell has shown its kernel with GPU memory */
  usesCuda?: true;
  /** lower bound on the sequence number of the cell's first output */
  firstOutput: number;
  /** index of the cell's run in the scheduler's execution slots; -1 before its first run */
  execution: number;
  /** identifies the cell's current run in the scheduler; 0 if there is none */
  ticket: number;
  /** when the request arrived, in ms on the scheduler's clock; -1 if an earlier gateway got it */
  receivedAt: number;
  executedAt: number;
  startedAt: number;
  endedAt: number;
  /** why the cell is to be aborted, if it is; the cell still runs if a START commits first */
  ending: CellAbortReason | undefined;
  /**
   * the cell's START was sent to the only host with the log, which fell silent before it answered
   */
  mayHaveBegun: boolean;
  /** true if the cell must be interrupted as soon as it runs */
  interrupt: boolean;
  /** true if the cell was interrupted while other cells were queued behind it */
  stopsQueue: boolean;
  /** an interrupt was sent to the executor, which may have given the cell back just before */
  wasInterrupted?: true;
  /** when the running cell was last interrupted, on the scheduler's clock */
  interruptedAt?: number;
  /** the grace period in the cell's START, shortly before whose end an isolated host pauses it */
  patience?: GracePeriod | undefined;
  decision: CellFinalEntry | undefined;
  /** Raft log index of the cell's END or ABORT entry; 0 if unknown */
  decidedAt: number;
  /**
   * Raft log index at which a host's report had the cell as unfinished. A report can overtake the
   * notice of an earlier restart, which must not end the cell.
   */
  openAt?: number;

  // The remaining fields are for talking to clients. `stepCell` never reads them.

  /** the cell had ended before this gateway started, so its reply is no use of the kernel */
  hasEndedEarlier?: true;
  /** why the cell's executor has asked for GPUs, as a clause */
  gpuReason?: string;
  /** the cell's user was told that another GPU is free */
  knowsOfFreeGpu?: true;
  /** the requesting client, while it is connected */
  link: AttachedClient | undefined;
  /** performance.now() when this gateway learned of the cell */
  readonly arrivedAt: number;
  /** execute_input was sent, so a retry on another replica must not send it again */
  inputShown: boolean;
  /**
   * True from the cell's START until its code has begun. Undefined if an earlier gateway has
   * started the cell.
   */
  isPreparing?: boolean;
  /** a notice about the cell's wait has been shown under the cell */
  noticed: boolean;
  /** The id of the newest loss in the cell's START entry. */
  lastLossId?: number | undefined;
  /**
   * What became of the cell's outputs. `sent`: the default. `missed`: the last outputs may not have
   * reached any browser page. `saved`: the notebook's file has the outputs.
   */
  outputs: 'sent' | 'missed' | 'saved';
  /** the cell had begun under an earlier gateway, whose buffered outputs are gone */
  isInherited?: true;
  /** what an earlier gateway has left on disk; `isOver` if those are all of the cell's outputs */
  stored?: { isOver: boolean; outputs(): CellOutputCollector | undefined };
  /**
   * How long the cell was suspended under earlier gateways: in total (`suspendedMs`), and in the
   * suspension that was under way when this gateway took over (`suspensionMs`).
   */
  beforeAdoption?: { suspendedMs: number; suspensionMs: number };
}

/** The part of a kernel's state that the cell state machine uses. */
export interface CellQueueState {
  readonly session: number;
  /** the kernel has a process only while a cell runs, and moves between hosts via the store */
  readonly isPerCell: boolean;
  /** the cell that has started and is not answered yet */
  running: GatewayCell | undefined;
  /**
   * The cell that already has its replica and GPUs, and starts once the running cell is answered.
   */
  deferred: GatewayCell | undefined;
  nextAttempt: number;
  epoch: number;
  /** the latest Jupyter execution count assigned to a cell */
  count: number;
  /** Raft member id of the replica that started the latest cell; 0 before the first cell */
  executor: number;
  /** number of cells that ended with a result, as opposed to being aborted */
  executed: number;
  /** sequence number of the kernel's last output that was delivered to clients */
  readonly lastOutput: number;
  /** cells that have not started, oldest first */
  waiting(): readonly GatewayCell[];
}

/** The header of the cell's request, which is the parent of all its messages. */
export function requestHeaderOf({ submit }: GatewayCell): Buffer {
  return Buffer.from(submit.header);
}

/** The resources that the cell has or waits for. */
export function currentCellResources({ submit, devices }: GatewayCell): Readonly<ResourceVector> {
  return submit.onDemand && devices.length === 0 ? ZERO_RESOURCES : submit.need;
}

/** The cell's GPUs as the scheduler's bit set. */
export function gpuBitSetOf({ devices }: Pick<GatewayCell, 'devices'>): number {
  return devices.reduce((bits, device) => bits | (1 << device), 0);
}

/** Whether the gateway has seen no accepted START for the cell. */
export function isUnstarted({ state }: GatewayCell): boolean {
  return state === 'received' || state === 'accepted' || state === 'waiting';
}

/** Creates the state of a cell whose request has just been received. */
export function newCell(submit: SubmitEntry, link: AttachedClient | undefined): GatewayCell {
  return {
    cell: submit.cell,
    index: submit.index ?? submit.cell,
    submit,
    state: 'received',
    attempt: 0,
    epoch: 0,
    executor: 0,
    count: 0,
    devices: [],
    firstOutput: 0,
    execution: -1,
    ticket: 0,
    receivedAt: -1,
    executedAt: 0,
    startedAt: 0,
    endedAt: 0,
    ending: undefined,
    interrupt: false,
    decision: undefined,
    decidedAt: 0,
    mayHaveBegun: false,
    stopsQueue: false,
    link,
    arrivedAt: performance.now(),
    inputShown: false,
    noticed: false,
    outputs: 'sent',
  };
}
