import type {
  AbortEntry,
  Delta,
  EndEntry,
  HistoryLimits,
  KernelMeta,
  LogEntry,
  ResetEntry,
  ShutdownStateRef,
  StartEntry,
  StateEntry,
  StateUnit,
  SubmitEntry,
  UnreplicatedVariable,
  YieldEntry,
} from './entries.ts';
import type {
  AppliedEntrySummary,
  EndedCellSummary,
  UnfinishedCellSummary,
} from './entry-and-cell-summaries.ts';
import { type KernelLogState, STATE_FORMAT, validateSnapshotState } from './log-state.ts';
import { pickPinFields } from './reasons-to-keep-process.ts';
import { RecentRequests } from './recent-requests.ts';
import { abortsQueuedCells, stopsLateArrivingCell } from './stop-on-error.ts';
import { UndoHistory } from './undo-history.ts';
import type { StateMetadata } from './undo-history-format.ts';

/** How many finished or aborted cells the log remembers. */
export const MAX_REMEMBERED_ENDED_CELLS = 64;
/** How many recent requests the log remembers, to detect duplicates. */
export const MAX_RECENT_REQUESTS = 4096;

/**
 * Finds `stop_on_error: false` in an execute_request's JSON text. The same text in the cell's code
 * cannot match, because quotes are escaped there.
 */
const GOES_ON = /"stop_on_error"\s*:\s*false/;
const UNCOUNTED = /"silent"\s*:\s*true|"store_history"\s*:\s*false/;

/** A cell that is recorded in the kernel's log and has neither finished nor been aborted. */
export interface UnfinishedLogCell {
  readonly submit: SubmitEntry;
  /** The START entry under which the cell is running, or undefined while the cell waits. */
  start: StartEntry | undefined;
  /** How many times a replica has declined to run the cell, other than to ask for GPUs. */
  yields: number;
  /**
   * A cell before this one has failed. The gateway aborts the cell: the log cannot do that itself,
   * because replicas of earlier releases would not.
   */
  isStopped: boolean;
}

/** The result of applying an entry. */
export interface EntryApplyResult {
  readonly index: number;
  readonly entry: LogEntry;
  /** False if the entry was ignored as conflicting, stale or duplicate. */
  readonly changed: boolean;
  /** Summary of the applied entry, to be sent to the gateway. */
  readonly notice: AppliedEntrySummary;
}

/**
 * The state machine of one kernel's Raft log: the same entries give the same state on every
 * replica. It holds the cell queue and the saved variables. Its pins say what only the executor's
 * process has.
 */
export class KernelLogStateMachine {
  meta: KernelMeta | undefined;
  /** index of the last entry applied */
  applied = 0;
  epoch = 0;
  /** Raft member id of the replica chosen to run the latest cell, or 0 before the first cell. */
  executor = 0;
  /** The Jupyter execution count of the kernel's latest cell. */
  count = 0;
  nextCell = 0;
  /** one above the highest `SubmitEntry.index` */
  nextIndex = 0;
  nextAttempt = 1;
  /** Highest sequence number of any finished cell's output messages, or -1 if there is none yet. */
  lastOutput = -1;
  /** The started cell, if any. */
  running: UnfinishedLogCell | undefined;
  /** Waiting and running cells by cell number, in the order in which they were accepted. */
  readonly open = new Map<number, UnfinishedLogCell>();
  /** The most recently finished or aborted cells, oldest first. */
  decided: EndedCellSummary[] = [];
  readonly history = new UndoHistory();
  readonly units: ReadonlyMap<string, StateUnit> = this.history.units;
  unreplicated: readonly UnreplicatedVariable[] = [];
  pinned: readonly string[] = [];
  pinKinds: readonly string[] | undefined;
  pinVariables: readonly string[] | undefined;
  unchecked: readonly string[] | undefined;
  stateBytes = 0;
  /**
   * Counter that grows whenever the kernel's saved variables change. It is not replicated, so its
   * value may differ between replicas.
   */
  revision = 0;
  /** Log index up to which the kernel's state has been saved to the object store. */
  saved = 0;
  /** Index of the last entry whose changes must be saved to the store. */
  changedAt = 0;
  /** Generation number under which this Raft group saves the kernel to the store; see Claims. */
  generation = 0;
  /** Log index of the kernel's last restart (RESET entry), or 0 if it was never restarted. */
  resetAt = 0;
  /** when the last cell was started, ms since the epoch at the gateway; 0 where it is not known */
  activeAt = 0;
  /**
   * Number of kernel restarts (RESET entries). A process from before the latest one is obsolete.
   */
  resets = 0;
  /**
   * Log index of the last `%undo` that required replacing the kernel's processes, or 0 for none.
   */
  replacedAt = 0;
  #stateSeq = -1;
  readonly #requests = new RecentRequests(MAX_RECENT_REQUESTS);

  get condition(): StateMetadata {
    return { unreplicated: this.unreplicated, ...pickPinFields(this), stateBytes: this.stateBytes };
  }

  /** Applies the next committed entry. Never throws: an inapplicable entry is ignored. */
  apply(index: number, entry: LogEntry): EntryApplyResult {
    this.applied = index;
    const done = (changed: boolean, notice: AppliedEntrySummary): EntryApplyResult => {
      return { index, entry, changed, notice };
    };
    switch (entry.type) {
      case 'create': {
        const first = this.meta === undefined;
        if (first) {
          this.meta = entry.meta;
          this.changedAt = index;
        }
        return done(first, { type: 'create', meta: this.meta! });
      }
      case 'submit': {
        const { cell, session, msgId } = entry;
        const fresh = this.#submit(entry);
        const duplicate = !fresh && this.#requests.get(requestKey(entry)) !== cell;
        return done(fresh, { type: 'submit', cell, session, msgId, duplicate });
      }
      case 'start': {
        const changed = this.#start(entry);
        const { cell, attempt, epoch, executor, count, devices } = entry;
        const won = changed || sameStart(this.open.get(cell)?.start, entry);
        const running = this.running?.submit.cell;
        const instead = won || running === undefined ? {} : { running };
        return done(changed, {
          type: 'start',
          cell,
          attempt,
          epoch,
          executor,
          count,
          devices,
          won,
          ...instead,
        });
      }
      case 'end':
        return this.#decide(index, entry, this.#mayEnd(entry));
      case 'abort':
        return this.#decide(index, entry, this.#mayAbort(entry));
      case 'reset': {
        const changed = this.#reset(entry);
        return done(changed, changed ? { type: 'reset', epoch: entry.epoch } : { type: 'other' });
      }
      case 'yield':
        return done(this.#yield(entry), { type: 'other' });
      case 'state':
        return done(this.#changeState(entry), { type: 'other' });
      case 'saved': {
        if (entry.lost !== undefined) this.history.dropLost(entry.lost);
        const claimed = (entry.generation ?? 0) > this.generation;
        const isTrimmed = entry.unnamedBytes !== undefined && this.history.trim(entry.unnamedBytes);
        if (isTrimmed) this.changedAt = index;
        const changed = isTrimmed || claimed || entry.index > this.saved;
        this.saved = Math.max(this.saved, entry.index);
        if (claimed) {
          this.generation = entry.generation!;
          this.changedAt = index;
        }
        return done(changed, { type: 'other' });
      }
      case 'annotate': {
        const { v: _v, type: _type, ...fields } = entry;
        if (this.meta !== undefined) this.meta = { ...this.meta, ...fields };
        this.changedAt = index;
        const { meta } = this;
        return done(true, meta === undefined ? { type: 'other' } : { type: 'create', meta });
      }
    }
  }

  /** Whether a cell runs that has an execution count of its own, unlike a silent request. */
  get runsCountedCell(): boolean {
    return this.running !== undefined && !UNCOUNTED.test(this.running.submit.content);
  }

  /** Whether a cell of this session waits to run. Silent requests do not count. */
  hasCellsQueuedBy(session: string): boolean {
    return [...this.open.values()].some(
      ({ submit, start }) =>
        !start && submit.session === session && !UNCOUNTED.test(submit.content),
    );
  }

  /** Queues a cell. Returns false if the request is a duplicate or its cell number is not new. */
  #submit(entry: SubmitEntry): boolean {
    const key = requestKey(entry);
    if (this.#requests.get(key) !== undefined || entry.cell < this.nextCell) return false;
    this.#requests.add(key, entry.cell);
    this.nextCell = entry.cell + 1;
    this.nextIndex = Math.max(this.nextIndex, (entry.index ?? entry.cell) + 1);
    const ended = this.decided.findLast(({ cell }) => cell === entry.behind);
    const isStopped = ended
      ? stopsLateArrivingCell(ended)
      : this.open.get(entry.behind ?? -1)?.isStopped === true;
    this.open.set(entry.cell, { submit: entry, start: undefined, yields: 0, isStopped });
    return true;
  }

  /**
   * Applies a START entry. Each attempt number is accepted only once, so a duplicate entry cannot
   * start a cell again after its replica has declined it.
   */
  #start(entry: StartEntry): boolean {
    if (entry.attempt < this.nextAttempt) return false;
    this.nextAttempt = entry.attempt + 1;
    const cell = this.open.get(entry.cell);
    if (cell === undefined || entry.epoch < this.epoch || this.running !== undefined) return false;
    this.#enterEpoch(entry.epoch);
    this.executor = entry.executor;
    this.activeAt = Math.max(this.activeAt, entry.startedAt ?? 0);
    if (this.history.dropExpired(entry.startedAt ?? 0)) this.changedAt = this.applied;
    this.count = entry.count;
    cell.start = entry;
    this.running = cell;
    return true;
  }

  #yield({ cell, attempt, epoch, gpus }: YieldEntry): boolean {
    const start = this.running?.start;
    if (start === undefined || start.cell !== cell || start.attempt !== attempt) return false;
    if (start.epoch !== epoch) return false;
    this.running!.start = undefined;
    if (gpus === undefined) this.running!.yields++;
    this.running = undefined;
    return true;
  }

  #mayEnd({ cell, attempt, epoch }: EndEntry): boolean {
    const start = this.open.get(cell)?.start;
    return start !== undefined && start.attempt === attempt && start.epoch === epoch;
  }

  /**
   * Whether an ABORT entry takes effect. Its attempt number must match only if the cell has
   * started.
   */
  #mayAbort({ cell, attempt, epoch }: AbortEntry): boolean {
    const found = this.open.get(cell);
    if (found === undefined) return false;
    const { start } = found;
    if (start === undefined) return epoch >= this.epoch;
    // Compare with the epoch in which the cell started, not the log's current epoch. Aborting
    // other, waiting cells may have advanced the log's epoch, which must not make this abort look
    // stale.
    return start.attempt === attempt && epoch >= start.epoch;
  }

  #decide(index: number, entry: EndEntry | AbortEntry, wins: boolean): EntryApplyResult {
    const { cell } = entry;
    if (!wins) {
      const before = this.decided.find((decided) => decided.cell === cell)?.entry;
      const notice = noticeOf(entry, this.executor, isRepeat(entry, before));
      return { index, entry, changed: false, notice };
    }
    const { submit, start } = this.open.get(cell)!;
    const notice = noticeOf(entry, start?.executor ?? this.executor, true);
    if (entry.type === 'end') {
      this.#end(entry);
      this.#stateSeq = Math.max(this.#stateSeq, entry.n ?? -1);
      this.lastOutput = Math.max(this.lastOutput, entry.lastOutput);
    } else {
      // Record an undo point for an aborted cell too, so that `%undo` treats it as the last cell.
      if (start !== undefined) this.#beginCell(undefined);
      this.#enterEpoch(entry.epoch);
    }
    const isFirst = start !== undefined || this.open.keys().next().value === cell;
    this.#close(cell, submit, start, notice);
    if (isFirst && abortsQueuedCells(this.decided.at(-1)!))
      for (const behind of this.open.values()) behind.isStopped = true;
    // A kernel that has a process only while a cell runs (`visits`) resumes from the object store.
    // Mark its state as unsaved, so that the store learns that this cell has run.
    if (start !== undefined && this.meta?.visits === true) this.changedAt = index;
    return { index, entry, changed: true, notice };
  }

  #end({ delta, history: limits, command }: EndEntry): void {
    const { history } = this;
    if (command === undefined || command.is === 'undo') {
      this.#beginCell(limits);
      this.#take(delta);
      if (command?.replacesProcesses) this.replacedAt = this.applied;
    } else if (command.is !== 'none') {
      const { is, name } = command;
      if (limits !== undefined) history.setLimits(limits, this.count - 1);
      if (is === 'keep') history.keep(name ?? '', this.count, this.condition);
      else history.drop(({ label }) => name === undefined || label.name === name);
      // An empty change enforces the history's limits again: after a named state is dropped, the
      // blobs that it shared with unnamed states count against the byte limit.
      history.change({ units: [], dropped: [] });
      this.changedAt = this.applied;
    }
  }

  /** Adds the state from before the running cell to the undo history, at most once per cell. */
  #beginCell(limits: HistoryLimits | undefined): void {
    const { history, running, count } = this;
    if (running === undefined || !this.runsCountedCell) return;
    if (limits !== undefined) history.setLimits(limits, Math.max(0, count - 1));
    history.beginCell(count, running.submit, this.condition);
  }

  #close(
    cell: number,
    { index, session, msgId, header, content }: SubmitEntry,
    start: StartEntry | undefined,
    entry: EndedCellSummary['entry'],
  ): void {
    this.open.delete(cell);
    if (this.running?.submit.cell === cell) this.running = undefined;
    const count = start?.count ?? 0;
    const how = GOES_ON.test(content) ? { goesOn: true } : {};
    const { applied: at } = this;
    const shown = index === undefined ? {} : { index };
    this.decided.push({ cell, ...shown, session, msgId, header, count, at, ...how, entry });
    if (this.decided.length > MAX_REMEMBERED_ENDED_CELLS) this.decided.shift();
  }

  #changeState({ epoch, executor, n, delta, history, count }: StateEntry): boolean {
    if (epoch !== this.epoch || (executor ?? this.executor) !== this.executor) return false;
    if (n !== undefined && n <= this.#stateSeq) return false;
    if (n !== undefined) this.#stateSeq = n;
    if (history !== undefined) this.#beginCell(history);
    this.count = count ?? this.count;
    this.#take(delta);
    if (delta.pinKinds?.includes('unverified')) this.history.amendKept(this.condition);
    return true;
  }

  #take(delta: Delta): void {
    const { units, dropped, unreplicated, pinned, pinKinds, pinVariables, stateBytes } = delta;
    if (units.length + dropped.length > 0) {
      this.revision++;
      this.changedAt = this.applied;
    }
    this.history.change({ units, dropped });
    this.unreplicated = unreplicated;
    this.pinned = pinned;
    this.pinKinds = pinKinds;
    this.pinVariables = pinVariables;
    this.unchecked = delta.unchecked;
    this.stateBytes = stateBytes;
  }

  #reset({ epoch, keeps }: ResetEntry): boolean {
    if (epoch <= this.epoch) return false;
    this.#enterEpoch(epoch);
    for (const [cell, { submit, start }] of [...this.open]) {
      const abort: AbortEntry = {
        v: 1,
        type: 'abort',
        cell,
        attempt: start?.attempt ?? 0,
        epoch,
        reason: 'kernel-restarted',
        message: 'The kernel was restarted before this cell ended.',
      };
      this.#close(cell, submit, start, { type: 'abort', won: true, entry: abort });
    }
    this.resetHistory(keeps);
    this.revision++;
    this.changedAt = this.applied;
    this.resetAt = this.applied;
    this.unreplicated = [];
    this.pinned = [];
    this.pinKinds = undefined;
    this.pinVariables = undefined;
    this.unchecked = undefined;
    this.stateBytes = 0;
    this.count = 0;
    this.resets++;
    return true;
  }

  /** Clears the variables and unnamed states. With `keeps`, the variables become that state. */
  resetHistory(keeps: ShutdownStateRef | undefined): void {
    if (keeps && this.count > 0) this.history.keepForShutdown(keeps, this.count, this.condition);
    this.history.reset();
  }

  #enterEpoch(epoch: number): void {
    if (epoch > this.epoch) this.#stateSeq = -1;
    this.epoch = Math.max(this.epoch, epoch);
  }

  /** Lists the waiting and running cells, oldest first, for reports to the gateway. */
  openCells(): UnfinishedCellSummary[] {
    return [...this.open.values()].map(({ submit, start, isStopped }) => ({
      submit,
      isStopped,
      attempt: start?.attempt ?? 0,
      executor: start?.executor ?? 0,
      devices: start?.devices ?? [],
      count: start?.count ?? 0,
      ...(start?.startedAt === undefined ? {} : { startedAt: start.startedAt }),
      ...(start?.patience && { patience: start.patience }),
    }));
  }

  /** The whole state as plain data, identical on all members that applied the same entries. */
  state(): KernelLogState {
    const history = this.history.stored();
    return {
      v: STATE_FORMAT,
      applied: this.applied,
      meta: this.meta ?? null,
      epoch: this.epoch,
      executor: this.executor,
      count: this.count,
      nextCell: this.nextCell,
      ...(this.nextIndex === this.nextCell ? {} : { nextIndex: this.nextIndex }),
      nextAttempt: this.nextAttempt,
      lastOutput: this.lastOutput,
      saved: this.saved,
      changedAt: this.changedAt,
      resets: this.resets,
      ...(this.resetAt > 0 ? { resetAt: this.resetAt } : {}),
      ...(this.activeAt > 0 ? { activeAt: this.activeAt } : {}),
      ...(this.generation > 0 ? { generation: this.generation } : {}),
      stateSeq: this.#stateSeq,
      open: [...this.open.values()].map(({ submit, start, yields, isStopped }) => ({
        submit,
        start: start ?? null,
        ...(yields > 0 ? { yields } : {}),
        ...(isStopped && { isStopped }),
      })),
      decided: this.decided,
      requests: this.#requests.entries(),
      units: [...this.units.values()],
      ...this.condition,
      ...(history && { history }),
      ...(this.replacedAt > 0 ? { replacedAt: this.replacedAt } : {}),
    };
  }

  /** Rebuilds a log from any member's `state()`. Throws `format-version` or `log-corrupt`. */
  static from(value: unknown): KernelLogStateMachine {
    const state = validateSnapshotState(value);
    const log = new KernelLogStateMachine();
    const { meta, v: _v, open, requests, units, stateSeq, decided, history, ...plain } = state;
    Object.assign(log, { nextIndex: state.nextCell }, plain);
    log.meta = meta ?? undefined;
    log.decided = [...decided];
    log.#stateSeq = stateSeq;
    for (const { submit, start, yields = 0, isStopped = false } of open) {
      const cell: UnfinishedLogCell = { submit, start: start ?? undefined, yields, isStopped };
      log.open.set(submit.cell, cell);
      if (start !== null) log.running = cell;
    }
    for (const [key, cell] of requests) log.#requests.add(key, cell);
    log.history.load(units, history);
    return log;
  }
}

function requestKey({ session, msgId }: SubmitEntry): string {
  return `${session}\n${msgId}`;
}

function sameStart(a: StartEntry | undefined, b: StartEntry): boolean {
  return a?.attempt === b.attempt && a.epoch === b.epoch && a.executor === b.executor;
}

/**
 * Whether `entry` is a retry of the END or ABORT that already ended the cell (`before`). Such a
 * retry is reported as successful.
 */
function isRepeat(
  entry: EndEntry | AbortEntry,
  before: EndedCellSummary['entry'] | undefined,
): boolean {
  if (before === undefined || before.type !== entry.type) return false;
  if (before.type === 'end') return before.attempt === entry.attempt;
  return before.entry.attempt === entry.attempt && before.entry.epoch === entry.epoch;
}

function noticeOf(
  entry: EndEntry | AbortEntry,
  executor: number,
  won: boolean,
): EndedCellSummary['entry'] {
  if (entry.type === 'abort') return { type: 'abort', won, entry };
  const { cell, attempt, reply, lastOutput, timings } = entry;
  return { type: 'end', cell, attempt, won, executor, reply, lastOutput, timings };
}
