import {
  type CellOutcomeCounts,
  CHART_COLUMNS,
  SESSION_STATE_LETTERS,
  type SessionTimelineRow,
} from '../../protocol/api/workload-types.ts';
import type { WorkloadClock } from './clock.ts';
import { GpuUsageSeries, mergeAdjacentPairs } from './gpus-in-use.ts';
import type { ReplayCell, ReplaySession, ReplayUserActivity } from './session-player.ts';

/** Maximum number of sessions whose timeline rows are reported to the gateway. */
const MAX_ROWS = 200;
const MAX_NOTES = 20;
const MAX_NOTE_CHARS = 1_000;
/**
 * Charts span this multiple of the trace's duration, because a live run ends later than its trace.
 */
const SPARE = 1.05;
/**
 * The letters that stand for session states in the timeline chart, by rising precedence. A time
 * slice in which a session had several states shows the letter that comes last here.
 */
const ORDER = Object.values(SESSION_STATE_LETTERS).join('');

interface Row {
  readonly row: SessionTimelineRow;
  letter: string;
  gpus: number;
  /** number of the session's cells that have ended */
  endedCells: number;
  /** when the session's next cell ends in the trace; Infinity after its last */
  nextEndMs: number;
}

/** Tracks a replayed workload's cell counts, GPU use and session timelines for the dashboard. */
export class ReplayProgress {
  /** the ids of all kernels that were opened */
  readonly kernels = new Set<string>();
  readonly cells: CellOutcomeCounts & { total: number };
  readonly sessions: { total: number; open: number };
  /** busy GPUs in a simulation of the workload, for each time slice of the chart */
  simulated: readonly number[] = [];
  endMs: number;
  readonly #clock: Pick<WorkloadClock, 'at'>;
  readonly #usage: GpuUsageSeries;
  readonly #rows = new Map<string, Row>();
  readonly #traceEndMs: number;
  readonly #notes = new Set<string>();
  #gpus = 0;

  constructor(
    sessions: readonly ReplaySession[],
    traceEndMs: number,
    clock: Pick<WorkloadClock, 'at'>,
  ) {
    this.#clock = clock;
    this.#traceEndMs = traceEndMs;
    const total = sessions.reduce((sum, { cells }) => sum + cells.length, 0);
    this.cells = { total, ok: 0, error: 0, lost: 0 };
    this.sessions = { total: sessions.length, open: 0 };
    this.endMs = SPARE * Math.max(1, traceEndMs);
    this.#usage = new GpuUsageSeries(this.endMs, CHART_COLUMNS);
    for (const { id, openAtMs, cells } of sessions) {
      const row = { letters: '', kernel: '', reason: '', host: '' };
      const nextEndMs = openAtMs + lengthOf(cells[0]);
      this.#rows.set(id, {
        row,
        letter: SESSION_STATE_LETTERS.away,
        gpus: 0,
        endedCells: 0,
        nextEndMs,
      });
    }
  }

  opened({ id }: ReplaySession, kernel: string): void {
    this.sessions.open++;
    this.kernels.add(kernel);
    this.#rows.get(id)!.row.kernel = kernel;
  }

  cellEnded({ id, cells }: ReplaySession, outcome: keyof CellOutcomeCounts): void {
    this.cells[outcome]++;
    const row = this.#rows.get(id)!;
    row.nextEndMs += lengthOf(cells[++row.endedCells]);
  }

  /** How much of the trace is played. Cells that take longer than the speed allows hold it back. */
  played(): { ms: number; totalMs: number } {
    let ms = Math.min(this.#clock.at(), this.#traceEndMs);
    for (const { nextEndMs } of this.#rows.values()) ms = Math.min(ms, nextEndMs);
    return { ms: Math.round(ms), totalMs: this.#traceEndMs };
  }

  /** Keeps a warning for the dashboard. */
  note(text: string): void {
    const isFull = this.#notes.size >= MAX_NOTES;
    this.#notes.add(isFull ? 'further notes are not shown' : text.slice(0, MAX_NOTE_CHARS));
  }

  get notes(): string[] {
    return [...this.#notes];
  }

  /** Records a change of the session's state. */
  change({ id }: ReplaySession, state: ReplayUserActivity, cell?: ReplayCell, reason = ''): void {
    const atMs = this.#now();
    const known = this.#rows.get(id)!;
    this.#draw(known, atMs);
    known.letter = SESSION_STATE_LETTERS[state];
    this.#draw(known, atMs);
    if (reason !== '') known.row.reason = reason;
    if (state === 'away') this.sessions.open--;
    const gpus = state === 'running' ? (cell?.gpus ?? 0) : 0;
    this.#gpus += gpus - known.gpus;
    known.gpus = gpus;
    this.#usage.set(atMs, this.#gpus);
  }

  /** Records the host of a session's latest cell, and marks a change of host in the timeline. */
  ranOn(session: string, host: string): void {
    const known = this.#rows.get(session);
    if (known === undefined || known.row.host === host) return;
    if (known.row.host !== '') {
      const { letter } = known;
      known.letter = SESSION_STATE_LETTERS.moved;
      this.#draw(known, this.#now());
      known.letter = letter;
    }
    known.row.host = host;
  }

  /** The mean number of GPUs running the workload's cells, for each time slice of the chart. */
  live(): number[] {
    this.#usage.set(this.#now(), this.#gpus);
    return this.#usage.values();
  }

  /** The up-to-date timeline chart rows of the first MAX_ROWS sessions, with their session ids. */
  rows(): [id: string, row: SessionTimelineRow][] {
    const shown = [...this.#rows].slice(0, MAX_ROWS);
    const atMs = this.#now();
    return shown.map(([id, known]) => {
      this.#draw(known, atMs);
      return [id, { ...known.row }];
    });
  }

  /** Returns the workload's time in ms, and doubles the charts' time axis until that time fits. */
  #now(): number {
    const atMs = this.#clock.at();
    while (atMs > this.endMs) {
      this.endMs *= 2;
      this.#usage.widen();
      this.simulated = mergeAdjacentPairs(this.simulated, (a, b = 0) => (a + b) / 2);
      for (const { row } of this.#rows.values())
        row.letters = mergeAdjacentPairs([...row.letters], (a, b = a) => upper(a, b)).join('');
    }
    return atMs;
  }

  /** Fills a session's timeline up to `atMs` with the letter of the session's current state. */
  #draw({ row, letter }: Row, atMs: number): void {
    const last = Math.min(CHART_COLUMNS - 1, Math.floor((atMs / this.endMs) * CHART_COLUMNS));
    if (row.letters.length <= last) row.letters = row.letters.padEnd(last + 1, letter);
    row.letters = row.letters.slice(0, last) + upper(row.letters.at(last)!, letter);
  }
}

function lengthOf(cell: ReplayCell | undefined): number {
  return cell === undefined ? Number.POSITIVE_INFINITY : cell.thinkMs + cell.durationMs;
}

/**
 * Of two state letters that fall into the same time slice, returns the one that takes precedence.
 */
function upper(a: string, b: string): string {
  return ORDER.indexOf(a) > ORDER.indexOf(b) ? a : b;
}
