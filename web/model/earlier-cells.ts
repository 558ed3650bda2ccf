import { type CellRow, cellViewOf, hostNameIn } from './cell-rows.ts';
import type { HistorySegment } from './chart-series.ts';
import type { CellView } from './view-types.ts';

export function cellViewInSegment(
  row: CellRow,
  { epochMs, hostNames }: HistorySegment,
  notebook: string,
): CellView {
  return cellViewOf(row, { epochMs, notebook, hostName: (host) => hostNameIn(hostNames, host) });
}

/**
 * Adds to a notebook's `cells` at the moment `atMs` those that ended in earlier journal parts.
 * Both lists are newest first.
 */
export function withEarlierCells(
  cells: readonly CellView[],
  notebook: string,
  stretches: Iterable<HistorySegment>,
  atMs: number,
): CellView[] {
  const keyOf = ({ submittedAt, cell }: CellView): string => `${submittedAt} ${cell}`;
  const shown = new Set(cells.map(keyOf));
  const earlier = [...stretches].flatMap((stretch) => {
    const own = stretch.sessions.filter(({ id }) => id === notebook).map(({ session }) => session);
    if (own.length === 0) return [];
    return stretch.cells
      .filter(({ session, endedAt }) => own.includes(session) && stretch.epochMs + endedAt <= atMs)
      .map((row) => cellViewInSegment(row, stretch, notebook))
      .filter((cell) => !shown.has(keyOf(cell)));
  });
  return [...cells, ...earlier].sort((a, b) => b.submittedAt - a.submittedAt || b.cell - a.cell);
}
