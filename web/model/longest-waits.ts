import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { type CellRow, isAbortedCellRow } from './cell-rows.ts';
import { cellViewInSegment } from './cells-of-earlier-journal-parts.ts';
import {
  CellDelayCalculator,
  type CellResumption,
  type HistorySegment,
  segmentStartMs,
} from './chart-series.ts';
import type { LongWait } from './chart-types.ts';

const MAX_WAITS = 10;
/** Shorter waits are not listed. */
const MIN_WAIT_MS = 1_000;
const ON_HOST = [CELL_STEP_INDEX.state_read, CELL_STEP_INDEX.election, CELL_STEP_INDEX.device_load];

interface Found {
  readonly stretch: HistorySegment;
  readonly row: CellRow;
  readonly delayMs: number;
  readonly waitedMs: number;
  /** when the cell was first in its notebook's queue */
  readonly firstAt: number;
}

/**
 * The longest waits of the cells that were open in a time range, among the notebooks that this user
 * may see. Time behind an earlier cell of the same notebook is no wait for the cluster.
 */
export function longestWaits(
  all: readonly HistorySegment[],
  fromMs: number,
  untilMs: number,
): LongWait[] {
  const stretches = all.toSorted((a, b) => segmentStartMs(a) - segmentStartMs(b));
  const delays = new CellDelayCalculator();
  const endedAt = new Map<string, number>();
  const found: Found[] = [];
  for (const stretch of stretches) {
    const { epochMs, cells, sessions } = stretch;
    const known = new Set(sessions.filter(({ isKnown }) => isKnown).map(({ session }) => session));
    // The active cells of an earlier stretch appear again in a later one.
    const active = stretch === stretches.at(-1) ? (stretch.active ?? []) : [];
    // A cancelled cell can end before the cell behind which it was queued.
    const rows = [...cells, ...active].sort(
      (a, b) => a.submittedAt - b.submittedAt || a.cell - b.cell,
    );
    for (const row of rows) {
      const key = `${epochMs} ${row.session}`;
      const end = row.endedAt === -1 ? Number.POSITIVE_INFINITY : row.endedAt;
      const firstAt = Math.max(row.submittedAt, endedAt.get(key) ?? row.submittedAt);
      const freeAt = Math.max(firstAt, end);
      endedAt.set(key, freeAt);
      const ranMs = isAbortedCellRow(row) ? row.steps[CELL_STEP_INDEX.lost]! : 0;
      const delayMs = Math.max(0, delays.of(key, row, freeAt) - ranMs);
      const waitedMs = delayMs + row.steps[CELL_STEP_INDEX.suspended]!;
      const isInRange = epochMs + firstAt <= untilMs && epochMs + end >= fromMs;
      if (waitedMs >= MIN_WAIT_MS && isInRange && known.has(row.session))
        found.push({ stretch, row, delayMs, waitedMs, firstAt });
    }
  }
  return found
    .sort((a, b) => b.waitedMs - a.waitedMs)
    .slice(0, MAX_WAITS)
    .map((each) => waitOf(each, stretches));
}

function waitOf(found: Found, stretches: readonly HistorySegment[]): LongWait {
  const { stretch, row, waitedMs } = found;
  const { id, path, user } = stretch.sessions.find(({ session }) => session === row.session)!;
  const resumptions = stretches
    .filter(({ epochMs }) => epochMs === stretch.epochMs)
    .flatMap((each) => each.resumptions ?? [])
    .filter(({ session, cell }) => session === row.session && cell === row.cell);
  const at = Math.floor(stretch.epochMs + lastMomentOf(found, resumptions));
  return { id, path, user, waitedMs, at, cell: cellViewInSegment(row, stretch, id) };
}

/** The last moment of the longest part of a cell's wait: its delay, or one of its suspensions. */
function lastMomentOf(found: Found, resumptions: readonly CellResumption[]): number {
  const { stretch, row, delayMs, waitedMs, firstAt } = found;
  // A record has no times of suspensions, and shows all waiting before the run.
  if (stretch.resumptions === undefined) return firstAt + waitedMs - 1;
  const end = row.endedAt === -1 ? stretch.samples.at(-1)!.at : row.endedAt;
  const pauses = [...resumptions, { at: end, suspendedMs: row.steps[CELL_STEP_INDEX.suspended]! }];
  // The scheduler counts a cell as running while its host prepares it.
  const queuedMs = ON_HOST.reduce((ms, step) => ms - row.steps[step]!, delayMs);
  let longest = { at: firstAt + (queuedMs >= MIN_WAIT_MS ? queuedMs : delayMs), ms: delayMs };
  for (const [index, { at, suspendedMs }] of pauses.entries()) {
    const ms = suspendedMs - (pauses[index - 1]?.suspendedMs ?? 0);
    if (ms > longest.ms) longest = { at, ms };
  }
  return longest.at - 1;
}
