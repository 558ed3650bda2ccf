import type { AbortEntry, LogEntry, SubmitEntry } from '../../../protocol/log/entries.ts';
import {
  abortsQueuedCells,
  isErrorReply,
  NON_STOPPING_ABORTS,
} from '../../../protocol/log/stop-on-error.ts';
import {
  type CellAbortReason,
  type CellFinalEntry,
  type CellQueueState,
  type GatewayCell,
  gpuBitSetOf,
  isUnstarted,
  type QueueAbortReason,
} from '../kernels/cell.ts';
import { hasExecutionCount, stopsOnError } from '../kernels/execute-request.ts';
import type { UntimedEvent } from '../scheduler-loop.ts';
import { cellPhaseDurations } from './scheduler-queries.ts';

/** Inputs of a cell's state machine. */
export type CellEvent =
  /** A client has sent the execute_request. `isStopped`: behind a cell that has failed since. */
  | { kind: 'received'; isStopped?: boolean }
  /**
   * The scheduler has lost the host of the run, which may yet return. A running cell goes on, and
   * any other is placed again: if its START does commit first, the log refuses the next one.
   */
  | { kind: 'host-away'; mayHaveBegun: boolean }
  /** Takes a waiting cell out of the scheduler's queue, or puts it back. */
  | { kind: 'unqueued' | 'requeued' }
  /** The log had accepted the cell under an earlier gateway. */
  | { kind: 'taken-over' }
  /** The scheduler has allocated GPUs to the cell. */
  | { kind: 'bound'; execution: number; ticket: number }
  /** The cell can run on the replica with Raft member id `member`; 0 if that replica was lost. */
  | { kind: 'placed'; member: number; devices: readonly number[]; hasLog: boolean }
  /**
   * The host of the run is lost. `isAlone`: no other host has the kernel's log. `isAllocated`: the
   * scheduler still holds GPUs for the cell, on another host.
   */
  | { kind: 'host-lost'; message: string; isAlone: boolean; isAllocated?: boolean }
  /**
   * The scheduler is finished with this execution. `refusal`: why the scheduler never ran it; '' if
   * it ran.
   */
  | { kind: 'dismissed'; execution: number; refusal: string; hasLog: boolean }
  /**
   * The cell is cancelled before it starts. If the kernel has no Raft log to commit the
   * cancellation (`hasLog` is false), the cell ends at once.
   */
  | ({ kind: 'withdrawn'; hasLog: boolean } & CellAbortReason)
  /** The user interrupts the kernel. */
  | { kind: 'interrupted' }
  /**
   * The cell's request is committed to the Raft log. `isRepeated`: the log already had the same
   * request under another cell number.
   */
  | { kind: 'submitted'; isRepeated: boolean }
  /**
   * The Raft log has accepted the cell's START entry, at time `at` (default: now). `isAway`: the
   * replica named in the entry no longer belongs to the kernel.
   */
  | {
      kind: 'started';
      attempt: number;
      epoch: number;
      executor: number;
      count?: number | undefined;
      devices?: readonly number[] | undefined;
      at?: number;
      patience?: GatewayCell['patience'];
      isAway: boolean;
    }
  /** The log has refused the START. `running`: the cell that is running, if that is the reason. */
  | { kind: 'not-started'; attempt: number; running: number | undefined }
  /**
   * The chosen replica has returned the cell without running any of it. `need` is set if the cell
   * needs more GPUs, and `refusal` if it must be rejected instead of placed again.
   */
  | { kind: 'yielded'; attempt: number; need?: SubmitEntry['need']; refusal?: string }
  /** The log has accepted an END or ABORT. `hasOutputs`: all of the cell's outputs have arrived. */
  | { kind: 'decided'; entry: CellFinalEntry; at: number; hasOutputs: boolean }
  /** The cell's changes are in the store, or the user was told that saving failed. */
  | { kind: 'saved' }
  /** Clients have the outputs of the cell. */
  | { kind: 'shown' }
  /** The log has committed a restart of the kernel. */
  | { kind: 'reset' }
  /** The log that had accepted the cell is lost, and another one begins. */
  | { kind: 'log-begun' }
  /** Ends the cell in the gateway alone, because no Raft log can commit its END or ABORT. */
  | ({ kind: 'given-up' } & CellAbortReason)
  /**
   * A host's report was processed. A cell that waits for the running cell may start if no cell is
   * running any more.
   */
  | { kind: 'free' };

/** Outputs of a cell's state machine, which `CellEffectRunner` performs. */
export type CellEffect =
  | { kind: 'propose'; entry: LogEntry }
  /** Submits the cell to the scheduler for placement. */
  | { kind: 'schedule' }
  | { kind: 'tell-core'; event: UntimedEvent }
  /**
   * The cell has started. `hasNewExecutor`: this is the kernel's first cell, or the previous cell
   * ran on another replica.
   */
  | { kind: 'tell-started'; hasNewExecutor: boolean }
  | { kind: 'interrupt' }
  /** Saves the cell's changes to the store; `saved` follows. */
  | { kind: 'save' }
  /** Waits until clients have the outputs, up to `lastOutput` if known; `shown` follows. */
  | { kind: 'show'; lastOutput: number | undefined }
  /**
   * Removes the replica that ran the cell from the kernel, so that its later messages are ignored.
   */
  | { kind: 'leave-host' }
  | { kind: 'reply' }
  /** Answers a duplicate request with the original's reply. */
  | { kind: 'reply-as-before' }
  /** Withdraws all cells that have not started. */
  | ({ kind: 'stop-queue' } & QueueAbortReason)
  /**
   * Asks a host for the kernel's state, because the Raft log has entries that the gateway does not
   * know.
   */
  | { kind: 'request-report' };

const STOPPED: CellEffect = {
  kind: 'stop-queue',
  first: 'stop-on-error',
  behind: 'stop-on-error',
  message: 'a cell before it failed',
};
export const INTERRUPT_QUEUE_EFFECT: CellEffect & QueueAbortReason = {
  kind: 'stop-queue',
  first: 'interrupted',
  behind: 'stop-on-error',
  message: 'interrupted while it waited; nothing of it ran',
};
/** Ends a waiting cell that the log has marked as queued behind a failed one. */
export const EARLIER_CELL_FAILED_EVENT = {
  kind: 'withdrawn',
  hasLog: true,
  reason: 'stop-on-error',
  message: 'a cell before it failed',
} as const;
const BEFORE_START: ReadonlySet<CellEvent['kind']> = new Set([
  'placed',
  'withdrawn',
  'not-started',
  'log-begun',
]);

type Of<K extends CellEvent['kind']> = Extract<CellEvent, { kind: K }>;

/**
 * The cell state machine. Applies an event at `now` (ms on the scheduler's clock) and returns the
 * effects to perform, in order. It changes only the cell and `line`, the state of the kernel's cell
 * queue, and ignores stale events.
 */
export function stepCell(
  line: CellQueueState,
  cell: GatewayCell,
  event: CellEvent,
  now: number,
): CellEffect[] {
  if (cell.state === 'answered') return [];
  if (BEFORE_START.has(event.kind) && !isUnstarted(cell)) return [];
  switch (event.kind) {
    case 'received':
      cell.receivedAt = now;
      if (event.isStopped)
        return [
          { kind: 'propose', entry: cell.submit },
          ...end(line, cell, EARLIER_CELL_FAILED_EVENT, !line.isPerCell, now),
        ];
      return [{ kind: 'propose', entry: cell.submit }, { kind: 'schedule' }];
    case 'taken-over':
      cell.state = 'accepted';
      return [{ kind: 'schedule' }];
    case 'bound':
      return bound(line, cell, event, now);
    case 'placed':
      return placed(line, cell, event, now);
    case 'host-away':
      cell.ticket = 0;
      if (!isUnstarted(cell)) return [];
      cell.mayHaveBegun ||= event.mayHaveBegun;
      return reschedule(line, cell);
    case 'unqueued':
      return [release(line, cell)];
    case 'requeued':
      return reschedule(line, cell);
    case 'host-lost':
      return hostLost(line, cell, event, now);
    case 'dismissed': {
      if (cell.execution === event.execution) cell.ticket = 0;
      if (event.refusal === '' || !isUnstarted(cell)) return [];
      const why = { reason: 'rejected', message: event.refusal } as const;
      return fail(line, cell, why, event.hasLog, now);
    }
    case 'withdrawn':
      // An ABORT has already been proposed.
      if (cell.ending !== undefined && event.hasLog) return [];
      return [cancel(line, cell), ...end(line, cell, event, event.hasLog, now)];
    case 'interrupted':
      return interrupted(line, cell, now);
    case 'submitted':
      return submitted(line, cell, event);
    case 'started':
      return started(line, cell, event, now);
    case 'not-started':
      return notStarted(line, cell, event);
    case 'yielded':
      return [...yielded(line, cell, event), ...requeueDeferred(line, cell)];
    case 'decided':
      return decided(line, cell, event, now);
    case 'saved':
      return cell.state === 'deciding' ? ended(cell, now) : [];
    case 'shown':
      return cell.state === 'deciding' ? answer(line, cell, now) : [];
    case 'reset': {
      // The restart does not concern cells that come after it, or had ended before it.
      if (cell.state === 'received' || cell.state === 'deciding') return [];
      const why = { reason: 'kernel-restarted', message: 'the kernel was restarted' } as const;
      return giveUp(line, cell, why, now);
    }
    case 'log-begun': {
      cell.state = 'received';
      const again: CellEffect = { kind: 'propose', entry: cell.submit };
      return cell.ending === undefined ? [again] : [again, abort(line, cell, cell.ending, 0)];
    }
    case 'given-up':
      return giveUp(line, cell, event, now);
    case 'free':
      return startNext(line);
  }
}

function bound(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'bound'>,
  now: number,
): CellEffect[] {
  const { execution, ticket } = event;
  const failed = { kind: 'execution-failed', execution, ticket } as const;
  // An earlier gateway started this cell and it has already ended, so give the GPUs back.
  if (cell.endedAt > 0) return [{ kind: 'tell-core', event: failed }];
  // Keep submission order: if an earlier cell was requeued, requeue this one behind it.
  const overtakes = (other: GatewayCell): boolean => hasNoPlace(other) && other.cell < cell.cell;
  if (isUnstarted(cell) && line.waiting().some(overtakes)) {
    return [{ kind: 'tell-core', event: failed }, { kind: 'schedule' }];
  }
  Object.assign(cell, { execution, ticket, executedAt: now });
  if (cell.state === 'accepted') cell.state = 'waiting';
  return [];
}

function hasNoPlace({ attempt, ticket, ending }: GatewayCell): boolean {
  return attempt === 0 && ticket === 0 && ending === undefined;
}

function placed(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'placed'>,
  now: number,
): CellEffect[] {
  const { member, devices, hasLog } = event;
  if (cell.ticket === 0) return [];
  if (cell.ending !== undefined) return [release(line, cell)];
  if (member === 0) {
    const why = {
      reason: 'host-lost',
      message: 'its replica was lost; nothing of it ran',
    } as const;
    return [release(line, cell), ...fail(line, cell, why, hasLog, now)];
  }
  Object.assign(cell, { executor: member, devices });
  // The Raft log refuses a START until it has the previous cell's END or ABORT.
  if (isFreeFor(line, cell)) return [start(line, cell)];
  line.deferred = cell;
  return [];
}

/**
 * Whether the cell may start. It may not while another cell of the kernel runs, or while an earlier
 * cell is being aborted, which may cancel the cells queued behind it.
 */
function isFreeFor(line: CellQueueState, { cell }: GatewayCell): boolean {
  const isFailing = (other: GatewayCell): boolean =>
    other.cell < cell && other.attempt > 0 && other.ending !== undefined;
  return line.running === undefined && !line.waiting().some(isFailing);
}

function start(line: CellQueueState, cell: GatewayCell): CellEffect {
  const { executor, devices } = cell;
  const attempt = line.nextAttempt++;
  const epoch = ++line.epoch;
  if (cell.count === 0) cell.count = hasExecutionCount(cell.submit) ? ++line.count : line.count;
  const { count } = cell;
  const firstOutput = line.lastOutput + 1;
  Object.assign(cell, { attempt, epoch, firstOutput });
  const entry = { cell: cell.cell, attempt, epoch, executor, count, devices };
  // Tell the executor where to start numbering outputs. A new executor, or one whose agent has
  // restarted, would otherwise reuse sequence numbers that clients have seen.
  const first = firstOutput > 0 ? { firstOutput } : {};
  return { kind: 'propose', entry: { v: 1, type: 'start', ...entry, ...first } };
}

/** Starts the cell that was waiting for the previous cell to end, if no cell is running. */
function startNext(line: CellQueueState): CellEffect[] {
  const next = line.deferred;
  if (next === undefined || !isFreeFor(line, next)) return [];
  line.deferred = undefined;
  const isWanted = isUnstarted(next) && next.ending === undefined && next.ticket > 0;
  return isWanted ? [start(line, next)] : [];
}

function hostLost(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'host-lost'>,
  now: number,
): CellEffect[] {
  if (!event.isAllocated) cell.ticket = 0;
  if (cell.state === 'deciding') return [];
  const why = { reason: 'host-lost', message: event.message } as const;
  if (cell.attempt === 0) return reschedule(line, cell);
  if (!event.isAlone) {
    cell.ending = why;
    return [abort(line, cell, why)];
  }
  // Only the lost host had the Raft log, so end the cell here. If that host reports a result later,
  // the result is ignored.
  return [{ kind: 'leave-host' }, ...giveUp(line, cell, why, now)];
}

function interrupted(line: CellQueueState, cell: GatewayCell, now: number): CellEffect[] {
  cell.stopsQueue = line.waiting().some((other) => other !== cell);
  if (cell.state === 'running') {
    // The cell's host may be away, and then gets the interrupt when it returns.
    cell.interrupt = cell.ticket === 0;
    cell.wasInterrupted = true;
    cell.interruptedAt = now;
    return [{ kind: 'interrupt' }];
  }
  if (!isUnstarted(cell)) return [];
  // A proposed START cannot be cancelled, so the cell is interrupted once it runs.
  const isProposed = cell.attempt > 0 && cell.ticket > 0;
  cell.interrupt = isProposed || cell.mayHaveBegun;
  return isProposed ? [] : [INTERRUPT_QUEUE_EFFECT];
}

function submitted(
  line: CellQueueState,
  cell: GatewayCell,
  { isRepeated }: Of<'submitted'>,
): CellEffect[] {
  if (isRepeated) {
    cell.state = 'answered';
    return [release(line, cell), { kind: 'reply-as-before' }, { kind: 'request-report' }];
  }
  if (cell.state === 'received') cell.state = cell.ticket > 0 ? 'waiting' : 'accepted';
  return [];
}

function started(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'started'>,
  now: number,
): CellEffect[] {
  const { attempt, epoch, executor, at = now, isAway } = event;
  const isKnown = cell.state === 'running' && cell.attempt === attempt;
  cell.patience = event.patience ?? cell.patience;
  if (isKnown || cell.state === 'deciding') return [];
  // An earlier gateway may have given the cell its execution count.
  cell.count = event.count ?? cell.count;
  line.count = Math.max(line.count, event.count ?? 0);
  const { devices = cell.devices } = event;
  // A START of an earlier gateway or attempt has won, so the scheduler has other GPUs for the cell.
  const isAsPlaced =
    cell.ticket > 0 && cell.executor === executor && gpuBitSetOf(cell) === gpuBitSetOf({ devices });
  const freed = isAsPlaced || line.isPerCell ? [] : [release(line, cell)];
  Object.assign(cell, { devices, mayHaveBegun: false });
  const hasNewExecutor = line.executor !== executor;
  Object.assign(line, { running: cell, executor });
  Object.assign(cell, { state: 'running', attempt, epoch, executor, startedAt: at });
  const told: CellEffect = { kind: 'tell-started', hasNewExecutor };
  if (isAway) {
    const message = 'it was to run on a host that its kernel has left';
    return [...freed, told, abort(line, cell, { reason: 'host-lost', message })];
  }
  return cell.interrupt ? [...freed, told, { kind: 'interrupt' }] : [...freed, told];
}

function notStarted(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'not-started'>,
): CellEffect[] {
  const { attempt, running } = event;
  if (cell.attempt !== attempt || cell.ticket === 0) return [];
  if (running === undefined) return [...reschedule(line, cell), { kind: 'request-report' }];
  // An earlier gateway started another cell, which must end first.
  if (running !== cell.cell) line.deferred = cell;
  return running === line.running?.cell ? [] : [{ kind: 'request-report' }];
}

function yielded(line: CellQueueState, cell: GatewayCell, event: Of<'yielded'>): CellEffect[] {
  const { attempt, need, refusal } = event;
  if (cell.attempt !== attempt || cell.state === 'deciding') return [];
  if (refusal && cell.ending === undefined) {
    cell.ending = { reason: 'rejected', message: refusal };
    return [...(stopsOnError(cell.submit) ? [STOPPED] : []), ...reschedule(line, cell)];
  }
  if (need === undefined || cell.ending !== undefined) return reschedule(line, cell);
  Object.assign(cell, { submit: { ...cell.submit, need, onDemand: false } });
  if (!cell.wasInterrupted && !cell.interrupt) return reschedule(line, cell, need);
  cell.ending = {
    reason: 'interrupted',
    message: 'interrupted while it waited; nothing of it ran',
  };
  return [...(stopsOnError(cell.submit) ? [STOPPED] : []), ...reschedule(line, cell)];
}

/**
 * A later cell may hold the kernel's allocation while it waits for one that an earlier gateway
 * started. If that one is queued again, the later cell must give way, or each waits for the other.
 */
function requeueDeferred(line: CellQueueState, queued: GatewayCell): CellEffect[] {
  const { deferred, running } = line;
  if (deferred === undefined || running !== undefined || !hasNoPlace(queued)) return [];
  return deferred.ticket > 0 ? reschedule(line, deferred) : [];
}

/**
 * Asks the scheduler to place a cell again that has not run. If the scheduler has already dropped
 * the cell, submits it anew.
 */
function reschedule(
  line: CellQueueState,
  cell: GatewayCell,
  need?: SubmitEntry['need'],
): CellEffect[] {
  const { execution, ticket, ending } = cell;
  cell.attempt = 0;
  if (cell.state !== 'received') cell.state = 'accepted';
  if (ending !== undefined) return [release(line, cell), abort(line, cell, ending)];
  leave(line, cell);
  const needs = need && { needs: { session: line.session, cell: cell.index, need } };
  const event = { kind: 'execution-yielded', execution, ticket, ...needs } as const;
  return [ticket === 0 ? { kind: 'schedule' } : { kind: 'tell-core', event }];
}

/**
 * A cell that succeeds this quickly despite an interrupt has ended before the signal reached it, so
 * the interrupt passes to the queue. A longer cell may have caught KeyboardInterrupt on purpose.
 */
const BRIEF_MS = 100;

function decided(
  line: CellQueueState,
  cell: GatewayCell,
  event: Of<'decided'>,
  now: number,
): CellEffect[] {
  const { entry, at, hasOutputs } = event;
  if (cell.state === 'deciding') return [];
  const hasRun = cell.state === 'running';
  Object.assign(cell, { state: 'deciding', decision: entry, decidedAt: at });
  if (entry.type === 'abort')
    return hasRun && !hasOutputs
      ? [{ kind: 'show', lastOutput: undefined }]
      : answer(line, cell, now);
  cell.executor = entry.executor;
  line.executed++;
  const missedInterrupt =
    cell.stopsQueue && entry.timings.runMs < BRIEF_MS && !isErrorReply(entry.reply.content);
  const fails = abortsQueuedCells({ entry, goesOn: !stopsOnError(cell.submit) });
  const after: CellEffect[] = line.isPerCell ? [{ kind: 'save' }] : ended(cell, now);
  if (missedInterrupt) return [INTERRUPT_QUEUE_EFFECT, ...after];
  return fails ? [STOPPED, ...after] : after;
}

/** The cell's changes are durable: frees its GPUs, and sends its outputs ahead of its reply. */
function ended(cell: GatewayCell, now: number): CellEffect[] {
  const { decision, execution, ticket } = cell;
  if (decision?.type !== 'end' || cell.endedAt > 0) return [];
  cell.endedAt = now;
  const event = { kind: 'execution-released', execution, ticket } as const;
  const steps = cellPhaseDurations(cell, decision.timings, now);
  const show: CellEffect = { kind: 'show', lastOutput: decision.lastOutput };
  return ticket === 0 ? [show] : [{ kind: 'tell-core', event: { ...event, ...steps } }, show];
}

function answer(line: CellQueueState, cell: GatewayCell, now: number): CellEffect[] {
  const { decision, execution, ticket, endedAt } = cell;
  cell.state = 'answered';
  const reply: CellEffect = { kind: 'reply' };
  if (decision?.type !== 'end') {
    const hasBegun = cell.attempt > 0 || decision!.entry.attempt > 0 || cell.mayHaveBegun;
    const stops = hasBegun && !NON_STOPPING_ABORTS.has(decision!.entry.reason);
    const isLast = stops && stopsOnError(cell.submit);
    const released = release(line, cell);
    return isLast ? [reply, STOPPED, released] : [reply, released, ...startNext(line)];
  }
  leave(line, cell);
  if (ticket === 0) return [reply, ...startNext(line)];
  const times = { stateCommitMs: 0, replyMs: now - endedAt };
  const event = { kind: 'execution-replied', execution, ticket, ...times } as const;
  return [reply, { kind: 'tell-core', event }, ...startNext(line)];
}

/** Proposes an ABORT for a cell that has not started. If a START commits first, the cell runs. */
function end(
  line: CellQueueState,
  cell: GatewayCell,
  why: CellAbortReason,
  hasLog: boolean,
  now: number,
): CellEffect[] {
  const { reason, message } = why;
  cell.ending = { reason, message };
  const asked = abort(line, cell, why, 0);
  return hasLog ? [asked] : [asked, ...giveUp(line, cell, why, now)];
}

/** Ends a cell that cannot start. If it was the next to run, the cells behind it do not run. */
function fail(
  line: CellQueueState,
  cell: GatewayCell,
  why: CellAbortReason,
  hasLog: boolean,
  now: number,
): CellEffect[] {
  const stops = line.running === undefined && line.waiting()[0] === cell;
  const effects = end(line, cell, why, hasLog, now);
  return stops && stopsOnError(cell.submit) ? [...effects, STOPPED] : effects;
}

/** Aborts a cell in the gateway and replies at once, without waiting for a Raft log commit. */
function giveUp(
  line: CellQueueState,
  cell: GatewayCell,
  why: CellAbortReason,
  now: number,
): CellEffect[] {
  cell.decision = {
    type: 'abort',
    won: true,
    entry: abortEntryOf(cell, why, cell.attempt, cell.epoch),
  };
  return answer(line, cell, now);
}

function abort(
  line: CellQueueState,
  cell: GatewayCell,
  why: CellAbortReason,
  attempt = cell.attempt,
): CellEffect {
  const epoch = attempt === 0 ? line.epoch : cell.epoch;
  return { kind: 'propose', entry: abortEntryOf(cell, why, attempt, epoch) };
}

/** Builds the Raft log entry that ends a cell without a result. */
export function abortEntryOf(
  { cell }: GatewayCell,
  { reason, message }: CellAbortReason,
  attempt: number,
  epoch: number,
): AbortEntry {
  return { v: 1, type: 'abort', cell, attempt, epoch, reason, message };
}

function cancel({ session }: CellQueueState, { index }: GatewayCell): CellEffect {
  return { kind: 'tell-core', event: { kind: 'cell-cancelled', session, cell: index } };
}

/** Tells the scheduler that the cell does not need GPUs any more. */
function release(line: CellQueueState, cell: GatewayCell): CellEffect {
  const { execution, ticket } = cell;
  leave(line, cell);
  if (ticket === 0) return cancel(line, cell);
  return { kind: 'tell-core', event: { kind: 'execution-failed', execution, ticket } };
}

/**
 * Unlinks the cell from its run in the scheduler (`ticket`), and unsets it as the kernel's running
 * cell or next cell to start (`deferred`).
 */
function leave(line: CellQueueState, cell: GatewayCell): void {
  cell.ticket = 0;
  if (line.deferred === cell) line.deferred = undefined;
  if (line.running === cell) line.running = undefined;
}
