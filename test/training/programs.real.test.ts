// time-limit: 1800 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount } from '../seeds.ts';
import { testWithPart } from '../skip.ts';
import { compare, missingTraining } from './run-compare.ts';

const COUNT = seedCount(200);

testWithPart(
  test,
  missingTraining,
  `${COUNT} random training programs; NBOS_SEED repeats one`,
  async () => {
    const lines = await compare(['random', String(FIRST_SEED), String(COUNT)]);
    assert.is(lines.length, COUNT);
    const mean = (what: string) =>
      lines.reduce((sum, line) => sum + Number(new RegExp(`(\\d+) ${what}`).exec(line)![1]), 0) /
      COUNT;
    // Programs that always pin, or always fail, would prove nothing.
    if (COUNT >= 50) assert.ok(mean('moves') > 3.5 && mean('raise') < 1.5, lines.join('\n'));
  },
);

test.run();
