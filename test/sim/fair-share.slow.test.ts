import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { checkConfig } from '../../core/config/check.ts';
import { resolveConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import {
  DAY_MS,
  greedy,
  HOUR_MS,
  MINUTE_MS,
  type Notebook,
  play,
  traceOf,
  worstShareError,
} from './fair-share-kit.ts';

const ONE_HOST: PartialConfig = {
  hosts: 1,
  replicas: 1,
  gpusPerHost: 2,
  loop: 'open',
  modelSizesMb: { model: 5_000 },
  stateMedianMb: 5_000,
  stateSigma: 0,
};
const TRAINING: Notebook = { user: 'ann', gpus: 2, cells: [[MINUTE_MS, 10 * HOUR_MS]] };
const quickAt = (...times: number[]): Notebook => ({
  user: 'bob',
  gpus: 1,
  cells: times.map((at) => [at, 5_000] as const),
});

function bySession(...words: Parameters<typeof play>) {
  const { cells } = play(...words);
  const first = (session: number) => cells.find((cell) => cell.session === session)!;
  return [first(0), first(1)] as const;
}

test("a training pauses for a neighbour's cell, and does its work once", () => {
  const trace = traceOf([TRAINING, quickAt(HOUR_MS)]);
  const [long, quick] = bySession(trace, ONE_HOST);
  assert.equal(
    [long.status, long.runMs, long.suspensions, long.attempts],
    ['completed', 10 * HOUR_MS, 1, 1],
  );
  // Parking 5 GB takes 1 s and 3 GB/s, and so does restoring.
  assert.ok(quick.delayMs > 2_667 && quick.delayMs < 15_000, `${quick.delayMs}`);
  assert.ok(
    long.suspendedMs > 2 * 2_667 + 5_000 && long.suspendedMs < 30_000,
    `${long.suspendedMs}`,
  );
  const [, waited] = bySession(trace, ONE_HOST, { policy: 'notebookos' });
  assert.ok(waited.delayMs > 9 * HOUR_MS);
});

test('a cell that waits for its own GPU does not keep the other GPUs of its host idle', () => {
  const trace = traceOf([
    ...['ann', 'bob', 'cem'].flatMap((user) => greedy(user, 1, 1, HOUR_MS)),
    ...['dia', 'eva'].flatMap((user) => greedy(user, 1, 1, MINUTE_MS)),
  ]);
  let [waiting, reserving] = [0, 0];
  const options = { ...ONE_HOST, suspendShare: 0.005 };
  play(trace, options, {
    untilMs: 6 * HOUR_MS,
    onEvent: (_event, _effects, { core }) => {
      const cells = core.state.executions.slots;
      if (cells.some(({ state }) => state === 'suspending')) return;
      const suspended = cells.filter(({ state }) => state === 'suspended');
      waiting += suspended.length;
      reserving += suspended.filter(({ reserved }) => reserved.length > 0).length;
    },
  });
  assert.ok(waiting > 0);
  assert.is(reserving, 0);
});

test('a cell waits for a starting host for at most ten time slices', () => {
  const trace = traceOf([TRAINING, { user: 'bob', gpus: 2, cells: [[2 * HOUR_MS, HOUR_MS]] }]);
  const elastic = { ...ONE_HOST, fixed: false, hosts: 2, minHosts: 1, bufferHosts: 0 };
  const withBoot = (minutes: number) =>
    bySession(trace, { ...elastic, scaling: 'on-demand', hostStartMeanMs: minutes * MINUTE_MS });
  assert.is(withBoot(5)[0].suspensions, 0);
  assert.is(Math.floor(withBoot(30)[1].delayMs / MINUTE_MS), 10);
});

test('of the trainings on two hosts, the one that began later is suspended', () => {
  const later: Notebook = { user: 'cem', gpus: 2, cells: [[5 * HOUR_MS, HOUR_MS]] };
  const trace = traceOf([TRAINING, later, quickAt(5 * HOUR_MS + 10 * MINUTE_MS)]);
  const [old, young] = bySession(trace, { ...ONE_HOST, hosts: 2 });
  assert.equal([old.suspensions, young.suspensions], [0, 1]);
});

test('a running cell is not suspended before its time slice ends', () => {
  const trace = traceOf([TRAINING, quickAt(2 * MINUTE_MS)]);
  const [, quick] = bySession(trace, { ...ONE_HOST, timeSliceMs: 10 * MINUTE_MS });
  assert.ok(quick.delayMs > 8.9 * MINUTE_MS && quick.delayMs < 10 * MINUTE_MS, `${quick.delayMs}`);
});

test('a cell is not suspended if it cannot be parked, or does not fit in host memory', () => {
  for (const options of [
    { unparkableShare: 1 },
    { parking: false },
    { parkedMb: 4_000 },
    { timeSliceMs: 0 },
  ]) {
    const [long, quick] = bySession(traceOf([TRAINING, quickAt(HOUR_MS)]), {
      ...ONE_HOST,
      ...options,
    });
    assert.is(long.suspensions, 0, JSON.stringify(options));
    assert.ok(quick.delayMs > 9 * HOUR_MS);
  }
});

test('a larger state is suspended less often', () => {
  const times = Array.from({ length: 600 }, (_, at) => (2 + at) * MINUTE_MS);
  const counts = [500, 30_000].map((mb) => {
    const options = { ...ONE_HOST, modelSizesMb: { model: mb }, parkedMb: 1e6, suspendShare: 0.05 };
    const [long] = bySession(traceOf([TRAINING, quickAt(...times)]), options);
    const costMs = 2 * (1_000 + mb / 3);
    assert.ok(long.suspensions * costMs <= 0.05 * long.runMs, `${long.suspensions} at ${mb} MB`);
    return long.suspensions;
  });
  assert.ok(counts[0]! > 4 * counts[1]! && counts[1]! > 10, `${counts}`);
});

test('a background cell gives way before its slice is over, and waits for all others', () => {
  const others = { user: 'bob', gpus: 2, cells: [[MINUTE_MS + 20_000, 3 * HOUR_MS]] } as const;
  const [night, day] = bySession(traceOf([TRAINING, others]), ONE_HOST, { background: [0] });
  assert.ok(day.delayMs < 15_000, `${day.delayMs}`);
  assert.equal([day.suspensions, night.suspensions, night.runMs], [0, 1, 10 * HOUR_MS]);
});

test("a background cell counts less against its user's share", () => {
  const lately = (background: number[]): number => {
    let max = 0;
    play(traceOf([TRAINING]), ONE_HOST, {
      background,
      onEvent: (_event, _effects, { core }) => {
        max = Math.max(max, core.state.shares.get(0)?.lately ?? 0);
      },
    });
    return max;
  };
  assert.is(Math.round((100 * lately([0])) / lately([])), 25);
});

test('a user with twenty notebooks gets the same GPU share as a user with one', () => {
  for (const cellMs of [20_000, 30 * MINUTE_MS, 2 * DAY_MS]) {
    const trace = traceOf([...greedy('ann', 20, 2, cellMs), ...greedy('bob', 1, 2, 2 * DAY_MS)]);
    const options = { ...ONE_HOST, loop: 'closed' } as const;
    const played = play(trace, options, { untilMs: DAY_MS, check: false });
    assert.ok(worstShareError(played, { ann: 1, bob: 1 }) < 0.1, `${cellMs}: ${[...played.held]}`);
  }
});

test('users who all want more get shares by their weights', () => {
  const userWeights = { ann: 1, bob: 3 };
  const trace = traceOf([...greedy('ann', 4, 1, HOUR_MS), ...greedy('bob', 2, 2, 5 * HOUR_MS)]);
  const played = play(trace, { ...ONE_HOST, loop: 'closed', userWeights }, { untilMs: DAY_MS });
  assert.ok(worstShareError(played, userWeights) < 0.1, `${[...played.held]}`);
});

test('a higher priority comes first, and the lower one is not starved', () => {
  const trace = traceOf([...greedy('ann', 1, 2, 2 * DAY_MS), ...greedy('bob', 1, 2, 2 * DAY_MS)]);
  const options = { ...ONE_HOST, userPriorities: { bob: 1 }, parkMs: 1_000, unparkMs: 1_000 };
  const { held } = play(trace, options, { untilMs: DAY_MS });
  // One slice of a minute on two GPUs in each hour.
  assert.ok(held.get('ann')! > 0.7 && held.get('ann')! < 1.2, `${[...held]}`);
});

test("a user's cells without a GPU do not keep her suspended cell from its turns", () => {
  const cells = Array.from({ length: 100 }, (_, at) => [at * 20 * MINUTE_MS, 1_000] as const);
  const trainings = ['ann', 'bob'].flatMap((user) => greedy(user, 1, 2, 2 * DAY_MS));
  const trace = traceOf([...trainings, { user: 'ann', gpus: 0, cells }]);
  const options = { ...ONE_HOST, userPriorities: { bob: 1 }, parkMs: 1_000, unparkMs: 1_000 };
  const { held } = play(trace, options, { untilMs: DAY_MS });
  assert.ok(held.get('ann')! > 0.7, `${[...held]}`);
});

test('a weight for a user whom the trace lacks, or one of 0, is refused', () => {
  const trace = traceOf([TRAINING]);
  assert.throws(
    () => play(trace, { ...ONE_HOST, userWeights: { anne: 2 } }),
    /userWeights.anne: the trace has no such user/,
  );
  assert.throws(
    () => checkConfig(resolveConfig({ userWeights: { ann: 0 } })),
    /expected more than 0/,
  );
});

test('a snapshot taken while a cell is suspended goes on with the same effects', () => {
  let twin: SchedulerCore | undefined;
  let compared = 0;
  play(traceOf([TRAINING, quickAt(HOUR_MS, 2 * HOUR_MS)]), ONE_HOST, {
    onEvent: (event, effects, { core }) => {
      if (twin !== undefined) {
        assert.is(JSON.stringify(twin.step(event, core.state.inBatch)), JSON.stringify(effects));
        compared++;
      } else if (event.kind === 'execution-parked')
        twin = SchedulerCore.restore(core.snapshot(), core.state.config, core.state.policy, {
          facts: true,
        });
    },
  });
  assert.ok(compared > 10);
});

test('a cell that calls CUDA late gets its first turn like a new cell', () => {
  const kinds: string[] = [];
  play(traceOf([TRAINING, { ...quickAt(HOUR_MS), gpus: 0 }]), ONE_HOST, {
    onEvent: ({ at }, effects, { core }) => {
      const run = effects.find((each) => each.kind === 'execute' && each.session === 1);
      if (run?.kind !== 'execute') return;
      const twin = SchedulerCore.restore(core.snapshot(), core.state.config, core.state.policy);
      const { execution, ticket, session, cell } = run;
      // Make bob the heavier user, so that only the right to a first turn can suspend ann.
      const { user } = twin.state.sessions[session]!;
      twin.step({ kind: 'user-shared', at, user, weight: 1, priority: 0, latelyGpuMillis: 2000 });
      const needs = { session, cell, need: defaultResourcesForGpus(1000), devices: 1 };
      const after = twin.step({ kind: 'execution-yielded', at, execution, ticket, needs });
      kinds.push(...after.map(({ kind }) => kind));
    },
  });
  assert.ok(kinds.includes('park-execution'), kinds.join());
});

test.run();
