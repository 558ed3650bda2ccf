import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { sortByTime } from '../../traces/native/sort-by-time.ts';
import { seededGenerator } from '../../traces/random.ts';

test('sorting by time agrees with a stable sort at every radix, and keeps its input', () => {
  const uniform = seededGenerator(1, 'times');
  for (const length of [0, 1, 2, 3, 5, 64, 65, 1_000, 70_000])
    for (const latest of [3, 65_537, Number.MAX_SAFE_INTEGER]) {
      const times = Float64Array.from({ length }, () => Math.floor(uniform() * latest));
      const indexes = [...times.keys()].reverse();
      const items = Uint32Array.from(indexes);
      const expected = indexes.toSorted((a, b) => times[a]! - times[b]!);
      assert.is(sortByTime(items, times).join(), expected.join(), `${length} below ${latest}`);
      assert.is(items.join(), indexes.join());
    }
});

test.run();
