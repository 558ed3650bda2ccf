import { NEW_CELL } from '../../core/record/history/lines.ts';
import { CELL_STEPS } from '../../core/state/execution.ts';
import type { CellRow } from '../../web/model/cell-rows.ts';

/** A completed cell of session 0, submitted at the time 0. */
export function cellRow(more: Partial<CellRow>): CellRow {
  const { endedAt = 0 } = more;
  const times = { endedAt, at: endedAt, steps: stepsOf({}) };
  return { ...NEW_CELL, session: 0, cell: 0, status: 'completed', ...times, ...more };
}

export function stepsOf(ms: Partial<Record<(typeof CELL_STEPS)[number], number>>): number[] {
  return CELL_STEPS.map((step) => ms[step] ?? 0);
}
