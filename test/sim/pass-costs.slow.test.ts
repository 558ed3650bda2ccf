import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { WaitQueue } from '../../core/state/wait-queue.ts';
import { DAY_MS, HOUR_MS, MINUTE_MS, play, traceOf } from './fair-share-kit.ts';

const ONE_GPU: PartialConfig = {
  hosts: 1,
  replicas: 1,
  gpusPerHost: 1,
  loop: 'open',
  scaling: 'none',
  modelSizesMb: { model: 5_000 },
};
const training = (user: string) => ({ user, gpus: 1, cells: [[MINUTE_MS, DAY_MS]] as const });

test('trainings that take turns for days are not ranked every five seconds', () => {
  let rankings = 0;
  const { cells } = play(traceOf([training('ann'), training('bob')]), ONE_GPU, {
    onEvent: (event) => {
      if (event.kind === 'timer' && event.timer === 'turns') rankings++;
    },
  });
  const turns = cells[0]!.suspensions + cells[1]!.suspensions;
  assert.ok(turns > 60, `${turns} turns`);
  assert.ok(rankings < 15 * turns, `${rankings} rankings for ${turns} turns`);
  assert.ok(Math.abs(cells[0]!.at - cells[1]!.at) < HOUR_MS, 'they end together');
});

test('a new cell beside such trainings waits one time slice at most', () => {
  for (let minute = 0; minute < 30; minute++) {
    const at = 20 * HOUR_MS + minute * MINUTE_MS + 7_000 * minute;
    const quick = { user: 'cem', gpus: 1, cells: [[at, 1_000]] as const };
    const trace = traceOf([training('ann'), training('bob'), quick]);
    const { cells } = play(trace, ONE_GPU, { untilMs: at + HOUR_MS, check: false });
    assert.ok(cells[0]!.delayMs < 1.5 * MINUTE_MS, `${cells[0]!.delayMs} ms at minute ${minute}`);
  }
});

test('a cluster that cannot grow has no scaling rounds while nothing waits', () => {
  let rounds = 0;
  play(
    traceOf([training('ann')]),
    { ...ONE_GPU, fixed: true, scaling: 'predictive' },
    {
      onEvent: (event) => {
        if (event.kind === 'timer' && event.timer === 'scaling') rounds++;
      },
    },
  );
  assert.ok(rounds < 20, `${rounds} rounds`);
});

test('users with many long cells are not suspended every hour for each of them', () => {
  const users = ['ann', 'bob', 'cem'].flatMap((user) => Array(12).fill(user));
  const { cells } = play(
    traceOf(users.map(training)),
    { ...ONE_GPU, gpusPerHost: 6 },
    { check: false },
  );
  const suspensions = cells.reduce((sum, each) => sum + each.suspensions, 0);
  assert.is(cells.length, users.length);
  assert.ok(suspensions < 500, `${suspensions} suspensions`);
});

test('GPUs that are kept for a large cell do not make every event try the whole queue', () => {
  const small = Array.from({ length: 200 }, (_, at) => ({
    user: 'ann',
    gpus: 1,
    cells: [[MINUTE_MS, HOUR_MS + at * MINUTE_MS]] as const,
  }));
  const large = { user: 'bob', gpus: 8, cells: [[10 * MINUTE_MS, HOUR_MS]] as const };
  const { pass } = WaitQueue.prototype;
  let tries = 0;
  WaitQueue.prototype.pass = function (mayServe, serve, ...rest) {
    const counted: typeof serve = (...given) => {
      tries++;
      return serve(...given);
    };
    pass.call(this, mayServe, counted, ...rest);
  };
  try {
    const config = { ...ONE_GPU, gpusPerHost: 8, maxSubscriptionRatio: 1_000, unparkableShare: 1 };
    assert.is(play(traceOf([...small, large]), config, { check: false }).cells.length, 201);
  } finally {
    WaitQueue.prototype.pass = pass;
  }
  assert.ok(tries < 5_000, `${tries} tries`);
});

test.run();
