import { NbosError } from '../../errors.ts';
import type { DriverGpuReading } from '../../gpus/driver-memory.ts';
import { CELL_STEPS } from '../../state/execution.ts';
import { type CellOrJobOutcome, cellOrJobOutcomeOf } from '../../status/cell-or-job-outcome.ts';
import {
  type JournalKernelFactsLine,
  type JournalLine,
  type JournalOutcome,
  type JournalSessionLine,
  WHOLE_JOB_CELL_NUMBER,
} from '../journal.ts';
import { withWaitPart } from './line-writer.ts';
import {
  type CellChange,
  type CellProgress,
  type HistoryChange,
  type HistoryHeader,
  type HistorySource,
  type HostRecord,
  NEW_CELL,
  NEW_HOST,
  NEW_NOTEBOOK,
  NEW_TOTALS,
  type NotebookRecord,
  type TotalsRecord,
} from './lines.ts';

/** A cell as the history has it at the time `at`. */
export interface HistoryCell extends CellProgress {
  readonly session: number;
  readonly cell: number;
  readonly at: number;
  /** -1 until the cell has ended */
  readonly endedAt: number;
  /** the ms that the cell has spent in each of `CELL_STEPS` */
  readonly steps: number[];
  /** Present once the cell has ended. The journal may have it just after the scheduler's reply. */
  outcome?: CellOrJobOutcome | undefined;
  /** the number beside the cell in its notebook; undefined if it has none, or none was recorded */
  count?: number | undefined;
}

/** The cluster's GPU time up to `at`, in thousandths of a GPU times ms. */
export interface GpuTime {
  readonly at: number;
  readonly provisionedGpuMs: number;
  readonly boundGpuMs: number;
  readonly allocatedGpuMs: number;
  readonly demandedGpuMs: number;
}

interface Update<Kind, Value> {
  readonly kind: Kind;
  readonly at: number;
  /** the number of the host or session */
  readonly id: number;
  readonly before: Value | undefined;
  readonly after: Value;
}

/** What a line has changed. */
export type HistoryUpdate =
  | Update<'host', HostRecord>
  | Update<'notebook', NotebookRecord>
  | Update<'cell', HistoryCell>
  | Update<'kernel', JournalKernelFactsLine>
  /** the end of a cell or job that the scheduler never had */
  | { readonly kind: 'outcome'; readonly line: JournalOutcome };

const NO_CELLS: readonly HistoryCell[] = [];

/**
 * The cluster as the lines of one journal part describe it, after the lines taken so far. The
 * pages, the what-if, `nbos plan --from` and the reports of a recorded run all read this. It needs
 * no scheduler, so a journal shows the same in every later release.
 */
export class HistoryReader {
  /** undefined until the part's `history` line */
  source: HistorySource | undefined;
  /** the time of the first and of the latest line */
  fromMs = 0;
  at = 0;
  /** all hosts and notebooks of the part, also those that are gone */
  readonly hosts = new Map<number, HostRecord>();
  readonly notebooks = new Map<number, NotebookRecord>();
  /** the sessions that are not gone, in the order of their opening */
  readonly openSessions = new Set<number>();
  /** the cells that have ended, in that order */
  readonly ended: HistoryCell[] = [];
  readonly names = new Map<number, JournalSessionLine>();
  readonly hostNames = new Map<number, string>();
  /** the gateway's latest line about each session */
  readonly kernels = new Map<number, JournalKernelFactsLine>();
  readonly driverMemory = new Map<number, readonly DriverGpuReading[]>();
  totals: TotalsRecord = NEW_TOTALS;
  /** see `QueueOrder`; undefined if the queue is in the order of submission */
  queueFront: readonly number[] | undefined;
  #gpuTime: GpuTime = {
    at: 0,
    provisionedGpuMs: 0,
    boundGpuMs: 0,
    allocatedGpuMs: 0,
    demandedGpuMs: 0,
  };
  /** by session: its unfinished cells, oldest first */
  readonly #open = new Map<number, HistoryCell[]>();
  readonly #lastEnded = new Map<number, HistoryCell>();
  /** A cell's outcome and its last line come in either order. The first waits here. */
  readonly #outcomes = new Map<string, JournalOutcome>();
  readonly #withoutOutcome = new Map<string, HistoryCell>();

  /** @throws NbosError journal-invalid for a history line before the `history` line */
  take(line: JournalLine): HistoryUpdate | undefined {
    this.at = Math.max(this.at, timeOfLine(line) ?? 0);
    switch (line.t) {
      case 'start':
      case 'event':
      case 'effects':
        return undefined;
      case 'session':
        this.names.set(line.session, line);
        return undefined;
      case 'host':
        this.hostNames.set(line.host, line.id);
        return undefined;
      case 'kernel':
        return this.#takeKernel(line);
      case 'outcome':
        return this.#takeOutcome(line);
      case 'history':
        this.#begin(line);
        return undefined;
      default:
        if (this.source === undefined)
          throw new NbosError(
            'journal-invalid',
            `a "${line.t}" line at ${line.at} ms comes before the part's "history" line`,
            'Download the journal again.',
          );
        return this.#takeChange(line, false);
    }
  }

  /** The parts of one gateway can be read as one, so there may be an earlier `history` line. */
  #begin({ t: _, at, lines, ...source }: HistoryHeader): void {
    if (this.source === undefined) {
      this.fromMs = at;
      this.#gpuTime = { ...this.#gpuTime, at };
    }
    this.source = source;
    this.#open.clear();
    for (const line of lines) this.#takeChange(line, true);
  }

  #takeChange(line: HistoryChange, isWhole: boolean): HistoryUpdate | undefined {
    const { at } = line;
    switch (line.t) {
      case 'host-state': {
        const before = isWhole ? undefined : this.hosts.get(line.host);
        const after = changed(before ?? NEW_HOST, line);
        this.hosts.set(line.host, after);
        return { kind: 'host', at, id: line.host, before, after };
      }
      case 'notebook': {
        const { session } = line;
        const before = isWhole ? undefined : this.notebooks.get(session);
        const after = changed(before ?? NEW_NOTEBOOK, line);
        this.notebooks.set(session, after);
        if (after.isGone) this.openSessions.delete(session);
        else this.openSessions.add(session);
        return { kind: 'notebook', at, id: session, before, after };
      }
      case 'cell':
        return this.#takeCell(line);
      case 'totals':
        this.#gpuTime = this.gpuTimeAt(at);
        this.totals = changed(isWhole ? NEW_TOTALS : this.totals, line);
        return undefined;
      case 'queue':
        this.queueFront = line.sessions;
        return undefined;
      case 'gpu-memory':
        this.driverMemory.set(line.host, line.gpus);
        return undefined;
    }
  }

  #takeCell(line: CellChange): HistoryUpdate {
    const { at, session, cell } = line;
    const open = this.#open.get(session) ?? [];
    const index = open.findIndex((each) => each.cell === cell);
    const before = open[index];
    const after = { ...(before ?? NEW_HISTORY_CELL) };
    if (before === undefined) after.need = this.notebooks.get(session)?.need ?? after.need;
    copyFields(after, line);
    after.steps = CELL_STEPS.map((_, step) => line.steps[step] ?? 0);
    if (after.status === 'unfinished') {
      open[index === -1 ? open.length : index] = after;
      this.#open.set(session, open);
      // A cell whose host was away continues as a new run, to which its outcome belongs.
      if (before === undefined && this.source!.hasKernelLines)
        this.#withoutOutcome.delete(`${session} ${cell}`);
    } else {
      if (index !== -1) open.splice(index, 1);
      if (open.length === 0) this.#open.delete(session);
      after.endedAt = at;
      this.#end(after, after.status);
    }
    return { kind: 'cell', at, id: session, before, after };
  }

  #end(cell: HistoryCell, status: Exclude<HistoryCell['status'], 'unfinished'>): void {
    const { isSimulated, hasKernelLines } = this.source!;
    const { session, reason } = cell;
    cell.outcome = cellOrJobOutcomeOf({ kind: 'decision', status, reason, isSimulated });
    this.ended.push(cell);
    this.#lastEnded.set(session, cell);
    if (!hasKernelLines) return;
    const keys = [`${session} ${cell.cell}`, `${session} ${WHOLE_JOB_CELL_NUMBER}`];
    const key = keys.find((each) => this.#outcomes.has(each));
    if (key === undefined) this.#withoutOutcome.set(keys[0]!, cell);
    else {
      applyOutcome(cell, this.#outcomes.get(key)!);
      this.#outcomes.delete(key);
    }
  }

  #takeOutcome(line: JournalOutcome): HistoryUpdate | undefined {
    const { session, cell, outcome } = line;
    const isJob = cell === WHOLE_JOB_CELL_NUMBER;
    const key = `${session} ${isJob ? this.lastEndedCell(session) : cell}`;
    const ended = this.#withoutOutcome.get(key);
    if (ended !== undefined) {
      this.#withoutOutcome.delete(key);
      applyOutcome(ended, line);
      return undefined;
    }
    // A job can end before the scheduler has had its cell, and a cell while no gateway runs.
    const isByServer = outcome.is === 'stopped' && outcome.by === 'server';
    if (!this.#open.has(session) && (isJob || isByServer)) return { kind: 'outcome', line };
    this.#outcomes.set(`${session} ${cell}`, line);
    return undefined;
  }

  #takeKernel(after: JournalKernelFactsLine): HistoryUpdate {
    const { session, at } = after;
    const before = this.kernels.get(session);
    this.kernels.set(session, after);
    return { kind: 'kernel', at, id: session, before, after };
  }

  /** The number of the session's cell that has ended last in this part. */
  lastEndedCell(session: number): number | undefined {
    return this.#lastEnded.get(session)?.cell;
  }

  /** A session's unfinished cells, oldest first, each as of its latest line. */
  openCells(session: number): readonly HistoryCell[] {
    return this.#open.get(session) ?? NO_CELLS;
  }

  /** The unfinished cells of all sessions, oldest first within each session. */
  allOpenCells(): HistoryCell[] {
    return [...this.#open.values()].flat();
  }

  /** An unfinished cell at the time `at`, which must not precede the latest line. */
  cellAt(cell: HistoryCell, at: number): HistoryCell {
    const steps = cell.steps.slice();
    if (cell.step !== -1) steps[cell.step]! += at - cell.at;
    const known = this.kernels.get(cell.session)?.facts.cell;
    return {
      ...cell,
      at,
      steps,
      waits: withWaitPart(cell.waits, cell.cause, cell.causeSince, at),
      count: known?.number === cell.cell ? known.count : undefined,
    };
  }

  /** The cells that wait for GPUs, in the order of the queue as far as that was recorded. */
  queuedCells(): { cells: HistoryCell[]; ranked: number } {
    const all: HistoryCell[] = [];
    for (const [first] of this.#open.values()) if (first!.queuedAt !== -1) all.push(first!);
    all.sort((a, b) => a.submittedAt - b.submittedAt);
    if (this.queueFront === undefined || all.length < 2) return { cells: all, ranked: all.length };
    const front = this.queueFront.flatMap((id) => all.find(({ session }) => session === id) ?? []);
    return { cells: [...new Set([...front, ...all])], ranked: front.length };
  }

  gpuTimeAt(at: number): GpuTime {
    const before = this.#gpuTime;
    const ms = Math.max(0, at - before.at);
    const { provisioned, bound, allocated, demanded } = this.totals;
    return {
      at: before.at + ms,
      provisionedGpuMs: before.provisionedGpuMs + provisioned * ms,
      boundGpuMs: before.boundGpuMs + bound * ms,
      allocatedGpuMs: before.allocatedGpuMs + allocated * ms,
      demandedGpuMs: before.demandedGpuMs + demanded * ms,
    };
  }
}

/** When a line was written, on the scheduler's clock; undefined for a line without a time. */
export function timeOfLine(line: JournalLine): number | undefined {
  if (line.t === 'event') return line.event.at;
  if (line.t === 'effects') return line.stoppedAt;
  return 'at' in line ? line.at : undefined;
}

const NEW_HISTORY_CELL: { -readonly [K in keyof HistoryCell]: HistoryCell[K] } = {
  ...NEW_CELL,
  session: -1,
  cell: -1,
  at: 0,
  endedAt: -1,
  steps: [],
  outcome: undefined,
  count: undefined,
};

function applyOutcome(cell: HistoryCell, { outcome, count }: JournalOutcome): void {
  cell.outcome = outcome;
  cell.count = count;
}

function changed<R extends object>(before: R, line: Partial<R>): R {
  return copyFields({ ...before }, line);
}

/** Copies the fields of `line` that the record has. */
function copyFields<R extends object>(record: R, line: object): R {
  for (const key in line) if (key in record) record[key as keyof R] = (line as R)[key as keyof R];
  return record;
}
