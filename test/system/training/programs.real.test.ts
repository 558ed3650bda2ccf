// time-limit: 1800 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { FIRST_SEED, seedCount } from '../../support/seeds.ts';
import { testWithPart } from '../../support/skip.ts';
import { compare, missingOldPython, missingTraining, OLD_PYTHON } from './run-compare.ts';

const COUNT = seedCount(200, 20);

async function programs(firstSeed: number, count: number): Promise<string[]> {
  return count === 0 ? [] : compare(['random', String(firstSeed), String(count)]);
}

testWithPart(
  test,
  missingTraining,
  `${COUNT} random training programs; NBOS_SEED repeats one`,
  async () => {
    // Each half keeps one core busy.
    const half = Math.ceil(COUNT / 2);
    const halves = [programs(FIRST_SEED, half), programs(FIRST_SEED + half, COUNT - half)];
    const lines = (await Promise.all(halves)).flat();
    assert.is(lines.length, COUNT);
    const mean = (what: string) =>
      lines.reduce((sum, line) => sum + Number(new RegExp(`(\\d+) ${what}`).exec(line)![1]), 0) /
      COUNT;
    // Programs that always pin, or always fail, would prove nothing.
    if (COUNT >= 50) assert.ok(mean('moves') > 3.5 && mean('raise') < 1.5, lines.join('\n'));
    for (const how of COUNT >= 50 ? ['in place', 'in a new process'] : [])
      assert.ok(lines.filter((line) => line.includes(`undone ${how}`)).length > COUNT / 10, how);
  },
);

testWithPart(
  test,
  missingOldPython,
  'a sample of the random training programs also passes on Python 3.11',
  async () => {
    const count = Math.ceil(COUNT / 40);
    const lines = await compare(['random', String(FIRST_SEED), String(count)], OLD_PYTHON);
    assert.is(lines.length, count);
  },
);

test.run();
