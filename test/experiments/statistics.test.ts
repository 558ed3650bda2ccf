import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  downsampledCdf,
  isTie,
  measureRangeOf,
  pairedInterval,
  tInterval,
} from '../../experiments/statistics.ts';
import { seededGenerator } from '../../traces/random.ts';

function near(actual: number, expected: number, tolerance: number, what: string): void {
  assert.ok(Math.abs(actual - expected) <= tolerance, `${what}: ${actual} instead of ${expected}`);
}

test('tInterval matches a textbook example', () => {
  // mean 3, s = 1.5811, t(4) = 2.7764: half width 1.9632
  const interval = tInterval([1, 2, 3, 4, 5]);
  near(interval.mean, 3, 1e-12, 'mean');
  near(interval.low, 3 - 1.96324, 1e-4, 'low');
  near(interval.high, 3 + 1.96324, 1e-4, 'high');
});

test('tInterval gives NaN bounds for one value, and a NaN mean for none', () => {
  assert.ok(Number.isNaN(tInterval([4]).low));
  assert.is(tInterval([4]).mean, 4);
  assert.ok(Number.isNaN(tInterval([]).mean));
});

test('tInterval clamps its bounds to the range of the measure, and skips NaN values', () => {
  assert.is(tInterval([0, 1, 9], measureRangeOf('daily_lost_minutes')).low, 0);
  const { low, high } = tInterval([0.1, 0.9], measureRangeOf('immediate_share'));
  assert.equal([low, high], [0, 1]);
  const saved = tInterval([0.1, 0.9], measureRangeOf('saved_share'));
  assert.ok(saved.low < -4 && saved.high === 1);
  assert.equal(tInterval([1, Number.NaN, 3]), tInterval([1, 3]));
});

test('pairedInterval sees a small difference between policies whose seeds vary much', () => {
  assert.not.ok(isTie(pairedInterval([11, 52.1, 91.9], [10, 51, 91])));
  assert.ok(isTie(pairedInterval([11, 52.1, 91.9], [91, 10, 51])));
  assert.not.ok(isTie(pairedInterval([1], [2])), 'one seed has no interval');
});

const TRIALS = 4_000;
const uniform = seededGenerator(1, 'coverage');
const normal = (): number =>
  Math.sqrt(-2 * Math.log(1 - uniform())) * Math.cos(2 * Math.PI * uniform());

/**
 * Each distribution with its true mean, and the least coverage that the manual states. Student's
 * interval is exact for normal values, and too narrow for skewed ones.
 */
const DISTRIBUTIONS: Record<string, [draw: () => number, mean: number, least: number]> = {
  normal: [() => 10 + normal(), 10, 0.94],
  exponential: [() => -Math.log(1 - uniform()), 1, 0.87],
  lognormal: [() => Math.exp(normal()), Math.exp(0.5), 0.8],
};

for (const [name, [draw, mean, least]] of Object.entries(DISTRIBUTIONS))
  for (const seeds of [2, 3, 5, 15])
    test(`intervals of ${seeds} ${name} values cover the true mean and difference`, () => {
      let [means, differences] = [0, 0];
      for (let trial = 0; trial < TRIALS; trial++) {
        const own = Array.from({ length: seeds }, draw);
        const { low, high } = tInterval(own, measureRangeOf('daily_lost_minutes'));
        if (low <= mean && mean <= high) means++;
        if (isTie(pairedInterval(own, own.map(draw)))) differences++;
      }
      const found = `${means / TRIALS} of the means, ${differences / TRIALS} of the differences`;
      console.log(`${seeds} ${name} values: ${found}`);
      assert.ok(means >= least * TRIALS && means <= 0.96 * TRIALS, found);
      assert.ok(differences >= 0.94 * TRIALS && differences <= 0.985 * TRIALS, found);
    });

test('downsampledCdf keeps the end points, the order and the tail', () => {
  const sorted = Float64Array.from({ length: 10_000 }, (_, i) => i);
  const points = downsampledCdf(sorted, 200);
  assert.ok(points.length <= 202 && points.length > 150);
  assert.equal(points[0], { x: 0, y: 1 / 10_000 });
  assert.equal(points.at(-1), { x: 9999, y: 1 });
  for (const [i, point] of points.entries()) {
    near(point.y, (point.x + 1) / 10_000, 1e-12, 'rank');
    if (i > 0) assert.ok(point.x > points[i - 1]!.x && point.y > points[i - 1]!.y);
  }
  assert.ok(points.filter((p) => p.y > 0.99).length > 5, 'the tail is drawn');
  assert.equal(downsampledCdf([7]), [{ x: 7, y: 1 }]);
  assert.equal(downsampledCdf([]), []);
});

test.run();
