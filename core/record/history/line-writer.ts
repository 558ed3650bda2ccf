import type { DriverGpuReading } from '../../gpus/driver-memory.ts';
import type { WaitCause } from '../../status/wait-causes.ts';
import {
  addCellChanges,
  addHostChanges,
  addNotebookChanges,
  addTotalsChanges,
  isSameData,
} from './changed-fields.ts';
import {
  type CellChange,
  type CellProgress,
  type DriverMemory,
  type HistoryChange,
  type HistoryHeader,
  type HistorySource,
  type HostChange,
  type HostRecord,
  NEW_CELL,
  NEW_HOST,
  NEW_NOTEBOOK,
  NEW_TOTALS,
  type NotebookChange,
  type NotebookRecord,
  type QueueOrder,
  type TotalsChange,
  type TotalsRecord,
  type WaitPart,
} from './lines.ts';

interface WrittenCell {
  readonly at: number;
  readonly record: CellProgress;
  readonly steps: readonly number[];
}

/**
 * Turns records of hosts, notebooks and cells into history lines. It remembers the latest record
 * of everything that still exists, and writes only what has changed.
 */
export class HistoryLineWriter {
  readonly #write: (line: HistoryChange) => void;
  readonly #hosts = new Map<number, HostRecord>();
  readonly #notebooks = new Map<number, NotebookRecord>();
  /** the unfinished cells by session and cell number, oldest first */
  readonly #cells = new Map<number, Map<number, WrittenCell>>();
  readonly #memory = new Map<number, DriverMemory>();
  #totals = NEW_TOTALS;
  #queue: QueueOrder | undefined;

  constructor(write: (line: HistoryChange) => void) {
    this.#write = write;
  }

  /** The line with which a part begins, so that the part can be read without the earlier ones. */
  header(at: number, source: HistorySource): HistoryHeader {
    const lines: HistoryChange[] = [];
    const add = <L extends HistoryChange>(line: L): L => {
      lines.push(line);
      return line;
    };
    addTotalsChanges(NEW_TOTALS, this.#totals, add<TotalsChange>({ t: 'totals', at }));
    for (const [host, record] of this.#hosts)
      addHostChanges(NEW_HOST, record, add<HostChange>({ t: 'host-state', at, host }));
    for (const [session, record] of this.#notebooks)
      addNotebookChanges(NEW_NOTEBOOK, record, add<NotebookChange>({ t: 'notebook', at, session }));
    for (const [session, cells] of this.#cells)
      for (const [cell, { at: writtenAt, record, steps }] of cells) {
        const line = add<CellChange>({ t: 'cell', at: writtenAt, session, cell, steps });
        addCellChanges(this.#newCell(session), record, line);
      }
    lines.push(...this.#memory.values());
    if (this.#queue !== undefined) lines.push(this.#queue);
    return { t: 'history', at, ...source, lines };
  }

  host(at: number, host: number, record: HostRecord): void {
    const before = this.#hosts.get(host);
    const line: HostChange = { t: 'host-state', at, host };
    const size = sizeOf(line);
    addHostChanges(before ?? NEW_HOST, record, line);
    if (sizeOf(line) === size && before !== undefined) return;
    this.#write(line);
    if (record.state !== 'gone') this.#hosts.set(host, record);
    else {
      this.#hosts.delete(host);
      this.#memory.delete(host);
    }
  }

  notebook(at: number, session: number, record: NotebookRecord): void {
    const before = this.#notebooks.get(session);
    const line: NotebookChange = { t: 'notebook', at, session };
    const size = sizeOf(line);
    addNotebookChanges(before ?? NEW_NOTEBOOK, record, line);
    if (sizeOf(line) === size && before !== undefined) return;
    this.#write(line);
    if (!record.isGone) this.#notebooks.set(session, record);
    else {
      this.#notebooks.delete(session);
      this.#cells.delete(session);
    }
  }

  /** A change of `steps` alone writes no line, because readers let the current step grow. */
  cell(
    at: number,
    session: number,
    cell: number,
    record: CellProgress,
    allSteps: readonly number[],
  ): void {
    let cells = this.#cells.get(session);
    const before = cells?.get(cell)?.record;
    const steps = allSteps.slice(0, allSteps.findLastIndex((ms) => ms !== 0) + 1);
    const line: CellChange = { t: 'cell', at, session, cell, steps };
    const size = sizeOf(line);
    addCellChanges(before ?? this.#newCell(session), record, line);
    if (sizeOf(line) === size && before !== undefined) return;
    this.#write(line);
    if (record.status !== 'unfinished') {
      cells?.delete(cell);
      return;
    }
    if (cells === undefined) {
      cells = new Map();
      this.#cells.set(session, cells);
    }
    cells.set(cell, { at, record, steps });
  }

  #newCell(session: number): CellProgress {
    return { ...NEW_CELL, need: this.#notebooks.get(session)?.need ?? NEW_CELL.need };
  }

  totals(at: number, record: TotalsRecord): void {
    const line: TotalsChange = { t: 'totals', at };
    const size = sizeOf(line);
    addTotalsChanges(this.#totals, record, line);
    if (sizeOf(line) > size) this.#write(line);
    this.#totals = record;
  }

  /** `isQueued` tells which sessions of the previous line still wait. */
  queue(at: number, sessions: readonly number[], isQueued: (session: number) => boolean): void {
    if (this.#queue && isSameData(this.#queue.sessions.filter(isQueued), sessions)) return;
    this.#queue = { t: 'queue', at, sessions };
    this.#write(this.#queue);
  }

  driverMemory(at: number, host: number, gpus: readonly DriverGpuReading[]): void {
    if (!this.#hosts.has(host) || isSameData(this.#memory.get(host)?.gpus ?? [], gpus)) return;
    const line: DriverMemory = { t: 'gpu-memory', at, host, gpus };
    this.#memory.set(host, line);
    this.#write(line);
  }
}

/** Adds the time from `since` to `untilAt` to the part of a wait that has this cause. */
export function withWaitPart(
  waits: readonly WaitPart[],
  cause: WaitCause | '',
  since: number,
  untilAt: number,
): readonly WaitPart[] {
  if (cause === '' || untilAt <= since) return waits;
  const earlierMs = waits.find(([other]) => other === cause)?.[1] ?? 0;
  return [
    ...waits.filter(([other]) => other !== cause),
    [cause, earlierMs + untilAt - since, untilAt],
  ];
}

/** The number of a line's fields. A line that has gained none says nothing. */
function sizeOf(line: HistoryChange): number {
  return Object.keys(line).length;
}
