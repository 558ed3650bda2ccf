import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CELL_STEPS } from '../../core/state/execution.ts';
import type { CellRow } from '../../web/model/cell-rows.ts';
import type { HistorySegment } from '../../web/model/chart-series.ts';
import { longestWaits } from '../../web/model/waits.ts';

function abortedRow(cell: number, submittedAt: number, endedAt: number, step: string): CellRow {
  const steps = CELL_STEPS.map((name) => (name === step ? endedAt - submittedAt : 0));
  return { session: 0, cell, submittedAt, endedAt, steps, status: 'aborted', host: -1 } as never;
}

function waitsOf(...cells: CellRow[]): number[][] {
  const sessions = [{ session: 0, id: 'a', path: 'a.ipynb', user: 'ann', isKnown: true }];
  const stretch = { epochMs: 0, cells, sessions, samples: [] } as unknown as HistorySegment;
  return longestWaits([stretch], 0, 1e9).map(({ cell, waitedMs }) => [cell.cell, waitedMs]);
}

test('longestWaits does not count the run of a cell that was shut down', () => {
  assert.equal(waitsOf(abortedRow(0, 0, 210_000, 'lost')), []);
});

test('longestWaits lists an interrupted cell, not the one that was cancelled behind it', () => {
  const [first, behind] = [
    abortedRow(0, 0, 11_000, 'queue'),
    abortedRow(1, 3_000, 11_000, 'queue'),
  ];
  assert.equal(waitsOf(behind, first), [[0, 11_000]]);
});

test.run();
