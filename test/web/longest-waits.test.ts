import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CELL_STEPS } from '../../core/state/execution.ts';
import type { CellRow } from '../../web/model/cell-rows.ts';
import { withEarlierCells } from '../../web/model/cells-of-earlier-journal-parts.ts';
import type { HistorySegment } from '../../web/model/chart-series.ts';
import { longestWaits } from '../../web/model/longest-waits.ts';
import type { CellView } from '../../web/model/view-types.ts';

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

test('longestWaits counts the time that a cell has waited under an earlier gateway', () => {
  assert.equal(waitsOf(abortedRow(0, -11_000, 25_000, 'queue')), [[0, 36_000]]);
});

test('withEarlierCells lists a cell that a restart cut off, unless it went on afterwards', () => {
  const sessions = [{ session: 0, id: 'a' }];
  const active = [{ ...abortedRow(1, 500, -1, 'none'), status: 'running' }];
  const [cells, samples] = [[abortedRow(0, 0, 100, 'lost')], [{ at: 0 }, { at: 900 }]];
  const before = { epochMs: 0, sessions, cells, active, samples } as unknown as HistorySegment;
  const listed = (...now: CellView[]) =>
    withEarlierCells(now, 'a', [before], 5_000).map(({ cell, endedAt }) => [cell, endedAt]);
  assert.equal(listed(), [
    [1, 900],
    [0, 100],
  ]);
  assert.equal(listed({ cell: 1, submittedAt: 501, endedAt: 3_000 } as CellView), [
    [1, 3_000],
    [0, 100],
  ]);
});

test.run();
