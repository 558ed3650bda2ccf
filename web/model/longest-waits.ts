import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { type CellRow, shownSteps } from './cell-rows.ts';
import { cellViewInSegment, type JoinedSegment } from './cells-across-parts.ts';
import { CellDelayCalculator } from './chart-series.ts';
import type { LongWait } from './chart-types.ts';

const MAX_WAITS = 10;
/** Shorter waits are not listed. */
const MIN_WAIT_MS = 1_000;

/**
 * A wait's link leads to this long before the wait's end. At its very end, the cell that was in the
 * way has already finished, and a gateway records the start of the next one a little later.
 */
const BEFORE_END_MS = 500;

interface Found {
  readonly segment: JoinedSegment;
  readonly row: CellRow;
  readonly waitedMs: number;
}

/**
 * The longest waits of the cells that were open in a time range, among the notebooks that this user
 * may see. Time behind an earlier cell of the same notebook is no wait for the cluster.
 */
export function longestWaits(
  segments: readonly JoinedSegment[],
  fromMs: number,
  untilMs: number,
): LongWait[] {
  const delays = new CellDelayCalculator();
  const endedAt = new Map<string, number>();
  const found: Found[] = [];
  for (const segment of segments) {
    const { epochMs, cells, cutOff, active = [], sessions } = segment;
    const known = new Set(sessions.filter(({ isKnown }) => isKnown).map(({ session }) => session));
    // A cancelled cell can end before the cell behind which it was queued.
    const rows = [...cells, ...cutOff, ...active].sort(
      (a, b) => a.submittedAt - b.submittedAt || a.cell - b.cell,
    );
    for (const row of rows) {
      const { submittedAt, session } = row;
      const key = `${epochMs} ${session}`;
      const end = row.endedAt === -1 ? Number.POSITIVE_INFINITY : row.endedAt;
      const firstAt = Math.max(submittedAt, endedAt.get(key) ?? submittedAt);
      const freeAt = Math.max(firstAt, end);
      endedAt.set(key, freeAt);
      // Without the earlier gateway's record, nobody knows how long an adopted cell has waited.
      const shown = shownSteps(row);
      const steps = row.isAdopted ? shown.with(CELL_STEP_INDEX.gateway, 0) : shown;
      const delayMs = delays.of(key, { submittedAt, steps }, freeAt);
      const waitedMs = delayMs + steps[CELL_STEP_INDEX.suspended]!;
      const isInRange = epochMs + firstAt <= untilMs && epochMs + end >= fromMs;
      if (waitedMs >= MIN_WAIT_MS && isInRange && known.has(session))
        found.push({ segment, row, waitedMs });
    }
  }
  return found
    .sort((a, b) => b.waitedMs - a.waitedMs)
    .slice(0, MAX_WAITS)
    .map(waitOf);
}

function waitOf({ segment, row, waitedMs }: Found): LongWait {
  const { id, path, user } = segment.sessions.find(({ session }) => session === row.session)!;
  const cell = cellViewInSegment(row, segment, id);
  const isOwn = (cause: string): boolean =>
    cause === 'kernel-busy' || (cause === 'gateway' && row.isAdopted);
  const { cause, ms, untilAt } = cell.waits.find((part) => !isOwn(part.cause)) ?? cell.waits[0]!;
  const at = Math.floor(untilAt - Math.max(1, Math.min(BEFORE_END_MS, ms / 2)));
  const largestPart = { cause, ms: Math.min(ms, waitedMs) };
  return { id, path, user, waitedMs, largestPart, at, cell };
}
