import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { linesOf } from '../../web/happenings.ts';
import type { Happening } from '../../web/model/view.ts';

test('a cell that was first checked without a GPU is shown to start once', () => {
  const events = [
    ['start', 0],
    ['reply', 0],
    ['start', 0],
    ['start', 1],
    ['reply', 1],
  ] as const;
  const about = { host: 'h1', cell: 0, notebook: 'k', path: 'a.ipynb', detail: 'completed' };
  const happenings = events.map(
    ([kind, gpus], at): Happening => ({ ...about, number: at, at, kind, gpus }),
  );
  assert.equal(
    linesOf(happenings.reverse())
      .map(({ text }) => text)
      .reverse(),
    [
      'started a cell on h1',
      'finished a cell',
      'started a cell on h1 with 1 GPU',
      'finished a cell',
    ],
  );
});

test.run();
