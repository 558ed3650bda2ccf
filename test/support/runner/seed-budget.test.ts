import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { failingSeeds, SeedBudget } from './seed-budget.ts';

test('an hour is divided by weight, no seed is repeated, and a stopped test gets no more', () => {
  const msPerSeed: Record<string, number> = { quick: 5, slow: 20_000, single: 100, broken: 1 };
  const budget = new SeedBudget(
    Object.keys(msPerSeed).map((name) => ({
      name,
      weight: name === 'quick' ? 2 : 1,
      takesCount: name !== 'single',
    })),
    100,
  );
  const next: Record<string, number> = {};
  let leftMs = 3_600_000;
  for (let batch = budget.take(leftMs); batch !== undefined; batch = budget.take(leftMs)) {
    const { name, firstSeed, count } = batch;
    assert.is(firstSeed, next[name] ?? 100);
    if (name === 'single') assert.is(count, 1);
    next[name] = firstSeed + count;
    const ms = 1_000 + count * msPerSeed[name]!;
    leftMs -= ms;
    budget.settle(batch, ms, name !== 'broken');
  }
  assert.ok(Math.abs(leftMs) < 5_000, `${leftMs} ms are left`);
  const minutes = budget.accounts.map(({ usedMs }) => Math.round(usedMs / 60_000));
  assert.equal(minutes, [30, 15, 15, 0]);
});

test('each seed that a failure names is repeated alone, and otherwise the whole batch', () => {
  const batch = { name: 'a', firstSeed: 5, count: 9 };
  const output = 'NBOS_SEED=7 wrong\nNBOS_SEED=9 wrong\nfailed: NBOS_SEED=7';
  assert.equal(failingSeeds(batch, output), ['NBOS_SEED=7', 'NBOS_SEED=9']);
  assert.equal(failingSeeds(batch, 'time limit'), ['NBOS_SEED=5 NBOS_SEEDS=9']);
});

test.run();
