import { type CellRow, cellViewOf, hostNameIn } from './cell-rows.ts';
import { type HistorySegment, segmentStartMs } from './chart-series.ts';
import type { CellView } from './view-types.ts';

export function cellViewInSegment(
  row: CellRow,
  { epochMs, hostNames }: HistorySegment,
  notebook: string,
): CellView {
  return cellViewOf(row, { epochMs, notebook, hostName: (host) => hostNameIn(hostNames, host) });
}

/**
 * Adds to a notebook's `cells` at the moment `atMs` those of earlier journal parts.
 * Both lists are newest first.
 */
export function withEarlierCells(
  cells: readonly CellView[],
  notebook: string,
  stretches: readonly HistorySegment[],
  atMs: number,
): CellView[] {
  const keyOf = ({ submittedAt, cell }: CellView): string => `${submittedAt} ${cell}`;
  const shown = new Set(cells.map(keyOf));
  const ownIn = ({ sessions }: HistorySegment, rows: readonly CellRow[]): CellRow[] => {
    const own = sessions.filter(({ id }) => id === notebook).map(({ session }) => session);
    return own.length === 0 ? [] : rows.filter(({ session }) => own.includes(session));
  };
  const earlier = stretches.flatMap((stretch) =>
    ownIn(stretch, stretch.cells)
      .filter(({ endedAt }) => stretch.epochMs + endedAt <= atMs)
      .map((row) => cellViewInSegment(row, stretch, notebook))
      .filter((cell) => !shown.has(keyOf(cell))),
  );
  const all = [...cells, ...earlier];
  // A cell that ended while no gateway ran is last seen unfinished.
  for (const stretch of stretches.toSorted((a, b) => segmentStartMs(b) - segmentStartMs(a))) {
    const endedAt = stretch.samples.at(-1)?.at ?? 0;
    if (stretch.epochMs + endedAt >= atMs) continue;
    for (const row of ownIn(stretch, stretch.active ?? []))
      if (!all.some(({ cell }) => cell === row.cell))
        all.push(cellViewInSegment(cutOffRow(row, endedAt), stretch, notebook));
  }
  return all.sort((a, b) => b.submittedAt - a.submittedAt || b.cell - a.cell);
}

function cutOffRow(row: CellRow, endedAt: number): CellRow {
  const status = row.status === 'running' ? 'completed' : 'aborted';
  return { ...row, status, endedAt, state: undefined, outcome: { is: 'unknown' } };
}
