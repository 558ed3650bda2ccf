import { withWaitPart } from '../../core/record/history/line-writer.ts';
import type { WaitPart } from '../../core/record/history/lines.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { type CellRow, cellViewOf } from './cell-rows.ts';
import { type HistorySegment, segmentStartMs } from './chart-series.ts';
import type { CellView } from './view-types.ts';

export function cellViewInSegment(
  row: CellRow,
  { epochMs, hostNames, isSimulated }: HistorySegment,
  notebook: string,
): CellView {
  return cellViewOf(row, { epochMs, notebook, hostNames, isSimulated });
}

/** A segment in which each cell occurs that no later segment has. */
export interface JoinedSegment extends HistorySegment {
  /** the cells that were unfinished when this segment's gateway stopped, and did not go on */
  readonly cutOff: CellRow[];
}

/** A cell that was unfinished when its gateway stopped. */
interface Interrupted {
  readonly row: CellRow;
  readonly segment: JoinedSegment;
}

/**
 * Sorts segments by time, and joins the cells that span a restart of the gateway. A new gateway
 * knows only when such a cell was submitted, so the earlier segment has its waits. Only the last
 * segment keeps its `active` cells.
 */
export function joinSegments(all: readonly HistorySegment[]): JoinedSegment[] {
  const segments = all
    .filter(({ samples }) => samples.length > 0)
    .sort((a, b) => segmentStartMs(a) - segmentStartMs(b));
  const interrupted = new Map<string, Interrupted>();
  const continued = new Set<Interrupted>();
  const joined = segments.map((segment, index): JoinedSegment => {
    const { epochMs, sessions } = segment;
    const next = segments[index + 1];
    const endsGateway = next !== undefined && next.epochMs !== epochMs;
    let ids: Map<number, string> | undefined;
    const keyOf = ({ session, cell }: CellRow): string => {
      ids ??= new Map(
        sessions.map((each) => [each.session, each.isKnown ? each.id : `${epochMs}${each.id}`]),
      );
      return `${ids.get(session)} ${cell}`;
    };
    const join = (row: CellRow): CellRow => {
      // A cell that an earlier gateway has received was submitted before this one's clock began.
      const earlier = row.submittedAt < 0 ? interrupted.get(keyOf(row)) : undefined;
      if (earlier === undefined) return row;
      continued.add(earlier);
      return continuedRow(earlier.row, row, earlier.segment.epochMs - epochMs);
    };
    const cells = interrupted.size === 0 ? segment.cells : segment.cells.map(join);
    const active = (segment.active ?? []).map(join);
    const own: JoinedSegment = { ...segment, cells, active: next ? [] : active, cutOff: [] };
    for (const row of endsGateway ? active : []) {
      const replaced = interrupted.get(keyOf(row));
      if (replaced !== undefined && !continued.has(replaced)) cutOff(replaced);
      interrupted.set(keyOf(row), { row, segment: own });
    }
    return own;
  });
  for (const each of interrupted.values()) if (!continued.has(each)) cutOff(each);
  return joined;
}

function cutOff({ row, segment }: Interrupted): void {
  const status = row.steps[CELL_STEP_INDEX.run]! > 0 ? 'completed' : 'aborted';
  const ending = { status, endedAt: row.at, outcome: { is: 'unknown' } } as const;
  segment.cutOff.push({ ...row, ...ending, state: undefined, cause: '', rule: '' });
}

/**
 * The new gateway counts all the time before its start as the step `gateway`. This divides that
 * time as the earlier gateway saw it, and adds the outage to what the cell was doing then.
 */
function continuedRow(earlier: CellRow, later: CellRow, shiftMs: number): CellRow {
  const steps = later.steps.with(CELL_STEP_INDEX.gateway, 0);
  const submittedAt = earlier.submittedAt + shiftMs;
  const takenOverAt = later.submittedAt + later.steps[CELL_STEP_INDEX.gateway]!;
  const stoppedAt = earlier.at + shiftMs;
  for (const [step, ms] of earlier.steps.entries()) steps[step]! += ms;
  const ongoing = earlier.step === -1 ? CELL_STEP_INDEX.reply : earlier.step;
  steps[ongoing]! += Math.max(0, takenOverAt - stoppedAt);
  // The host reports the whole run of a cell that it has begun under the earlier gateway.
  const excessMs = steps.reduce((sum, ms) => sum + ms) - (later.at - submittedAt);
  steps[CELL_STEP_INDEX.run]! -= Math.max(0, Math.min(excessMs, steps[CELL_STEP_INDEX.run]!));
  let waits: readonly WaitPart[] = earlier.waits.map(([cause, ms, at]) => [
    cause,
    ms,
    at + shiftMs,
  ]);
  waits = withWaitPart(waits, earlier.cause, stoppedAt, takenOverAt);
  for (const [cause, ms, at] of later.waits) waits = withWaitPart(waits, cause, at - ms, at);
  return {
    ...later,
    submittedAt,
    steps,
    waits,
    isAdopted: false,
    count: later.count ?? earlier.count,
  };
}

/** A notebook's cells, newest first. `segments` must end at the moment that is shown. */
export function cellsOfNotebook(notebook: string, segments: readonly HistorySegment[]): CellView[] {
  const own = segments.map((segment): HistorySegment => {
    const sessions = segment.sessions.filter(({ id }) => id === notebook);
    const isOwn = ({ session }: CellRow): boolean =>
      sessions.some((each) => each.session === session);
    const [cells, active] = [segment.cells, segment.active ?? []].map((rows) =>
      sessions.length === 0 ? [] : rows.filter(isOwn),
    );
    return { ...segment, sessions, cells: cells!, active: active! };
  });
  return joinSegments(own)
    .flatMap((segment) =>
      [...segment.cells, ...segment.cutOff, ...segment.active!].map((row) =>
        cellViewInSegment(row, segment, notebook),
      ),
    )
    .reverse()
    .sort((a, b) => b.submittedAt - a.submittedAt || b.cell - a.cell);
}
