import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { cellName, cellWaitAndOutcomeText, largestPartText } from '../../web/display-text.ts';
import type { CellRow } from '../../web/model/cell-rows.ts';
import { cellsOfNotebook, joinSegments } from '../../web/model/cells-across-parts.ts';
import type { HistorySegment } from '../../web/model/chart-series.ts';
import { longestWaits } from '../../web/model/longest-waits.ts';
import { cellRow, stepsOf } from './cell-row.ts';

const MINUTE_MS = 60_000;

/** What one gateway has recorded of the notebook `a`. */
function segment(epochMs: number, cells: CellRow[], active: CellRow[] = []): HistorySegment {
  const sessions = [{ session: 0, id: 'a', path: 'a.ipynb', user: 'ann', isKnown: true }];
  const samples = [{ at: 0 }, { at: Math.max(...[...cells, ...active].map(({ at }) => at), 0) }];
  return { epochMs, cells, active, sessions, samples } as unknown as HistorySegment;
}

function abortedRow(cell: number, submittedAt: number, endedAt: number, step: 'lost' | 'queue') {
  const steps = stepsOf({ [step]: endedAt - submittedAt });
  return cellRow({ cell, submittedAt, endedAt, steps, status: 'aborted' });
}

function listed(...segments: HistorySegment[]) {
  return longestWaits(joinSegments(segments), 0, 1e9);
}

function waitsOf(...segments: HistorySegment[]): number[][] {
  return listed(...segments).map(({ cell, waitedMs }) => [cell.cell, waitedMs]);
}

test('longestWaits does not count the run of a cell that was shut down', () => {
  assert.equal(waitsOf(segment(0, [abortedRow(0, 0, 210_000, 'lost')])), []);
});

test('longestWaits counts the time for which a host prepared a cell that was then shut down', () => {
  const row = { ...abortedRow(0, 0, 210_000, 'lost'), preparedMs: 200_000 };
  assert.equal(waitsOf(segment(0, [row])), [[0, 200_000]]);
});

test('longestWaits lists an interrupted cell, not the one that was cancelled behind it', () => {
  const cells = [abortedRow(1, 3_000, 11_000, 'queue'), abortedRow(0, 0, 11_000, 'queue')];
  assert.equal(waitsOf(segment(0, cells)), [[0, 11_000]]);
});

test('longestWaits counts the time that a cell has waited under an earlier gateway', () => {
  assert.equal(waitsOf(segment(0, [abortedRow(0, -11_000, 25_000, 'queue')])), [[0, 36_000]]);
});

test('a wait is named after its largest part, and leads to just before that part ends', () => {
  const row = cellRow({
    reason: 'waited-for-gpus',
    startedAt: 14 * MINUTE_MS,
    endedAt: 20 * MINUTE_MS,
    steps: stepsOf({
      election: 10 * MINUTE_MS,
      queue: 4 * MINUTE_MS,
      device_load: 3 * MINUTE_MS,
      run: 3 * MINUTE_MS,
    }),
    waits: [
      ['saving', 10 * MINUTE_MS, 10 * MINUTE_MS],
      ['waited-for-gpus', 4 * MINUTE_MS, 14 * MINUTE_MS],
    ],
  });
  const { waitedMs, largestPart, at, cell } = listed(segment(0, [row]))[0]!;
  const why = 'for 10 min of that time, the variables on its GPU were being saved';
  assert.equal([waitedMs, at], [17 * MINUTE_MS, 10 * MINUTE_MS - 500]);
  assert.is(largestPartText(largestPart, waitedMs), why);
  assert.is(cellWaitAndOutcomeText(cell), `It started after 17 min: ${why}.`);
});

/** A cell that had run for 10 s and waited 80 s for memory when its gateway stopped. */
const STOPPED = cellRow({
  status: 'unfinished',
  endedAt: -1,
  at: 90_000,
  steps: stepsOf({ run: 10_000, suspended: 80_000 }),
  step: CELL_STEP_INDEX.run,
  waits: [['waited-for-memory', 80_000, 85_000]],
  count: 4,
});

test('a wait stays listed when a restart cuts its cell off', () => {
  const segments = [segment(0, [], [STOPPED]), segment(100_000, [])];
  assert.equal(waitsOf(...segments), [[0, 80_000]]);
  const cells = cellsOfNotebook('a', segments);
  assert.equal(
    cells.map(({ endedAt, outcome }) => [endedAt, outcome]),
    [[90_000, { is: 'unknown' }]],
  );
});

test('a cell that goes on after a restart keeps its wait, and its run counts as no delay', () => {
  const steps = stepsOf({ gateway: 100_000, run: 20_000 });
  const adopted = cellRow({ submittedAt: -100_000, endedAt: 20_000, steps, isAdopted: true });
  const segments = [segment(0, [], [STOPPED]), segment(100_000, [adopted])];
  assert.equal(
    listed(...segments).map(({ waitedMs, largestPart, at }) => [waitedMs, largestPart.cause, at]),
    [[80_000, 'waited-for-memory', 84_500]],
  );
  const [cell, ...others] = cellsOfNotebook('a', segments);
  assert.equal([others, cellName(cell!)], [[], 'cell [4]']);
  assert.equal(cell!.steps, [
    { step: 'run', ms: 40_000 },
    { step: 'suspended', ms: 80_000 },
  ]);
  assert.equal(waitsOf(segments[1]!), [], 'without the earlier record, the delay is unknown');
});

test('a cell without a recorded number is named by its place', () => {
  const cells = [0, 1, 2, 10].map((cell) => cellRow({ cell, submittedAt: cell }));
  const names = cellsOfNotebook('a', [segment(0, cells)]).map(cellName);
  assert.equal(names, ['11th cell', '3rd cell', '2nd cell', '1st cell']);
});

test.run();
