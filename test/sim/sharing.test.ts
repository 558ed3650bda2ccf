import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { isTargetMet, parseTarget } from '../../experiments/capacity/service-level-target.ts';
import leastServed from '../../experiments/examples/policies/least-served.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { HostDisk } from '../../sim/host-disk.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { modelSizeOptions, SCENARIOS } from '../../sim/scenarios.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { type Cell, jobs, notebooks, runCells } from './run-cells.ts';

/** One GPU of 24 GB, with models that have their full size at once, no peaks and full load. */
const SERVER = {
  hosts: 1,
  fixed: true,
  gpusPerHost: 1,
  gpuSizeMb: 24_000,
  growthCells: 1,
  peakShare: 0,
  cellGpuLoad: 1,
  oversizedShare: 0,
  scriptShare: 0,
  stayingShare: 0,
};

async function run(trace: Trace, modelGb: number, options: PartialConfig = {}, name = 'shared') {
  const policy = POLICIES[name]!;
  const config = buildRunConfig(policy, SERVER, modelSizeOptions(modelGb), options);
  const { summary, warnings, notes } = await simulateToFolder({
    trace,
    policy,
    config,
    check: true,
  });
  assert.is(summary['completed'], trace.cells.count);
  const cells = runCells(trace, policy, config);
  return {
    summary,
    warnings,
    notes,
    explain: async (session: number, cell: number) =>
      (await simulateToFolder({ trace, policy, config, explain: { session, cell } })).explanation
        .map(({ fact, detail }) => `${fact} ${detail}`)
        .join('\n'),
    of: (column: string) => Number(summary[column]),
    cell: (id: string) => cells.get(id)!,
  };
}

/** Cells with one GPU, from pairs of the second of submission and the seconds of work. */
function cells(...times: number[]): Cell[] {
  return times.flatMap((at, index) =>
    index % 2 === 0 ? [[at, times[index + 1]!, 1] as const] : [],
  );
}

const BESIDE_TRAINING = notebooks(2000, cells(100, 1, 200, 1000), cells(150, 1, 210, 9));

test('a short cell starts at once beside a training, and both lose the same time', async () => {
  const { of, cell } = await run(BESIDE_TRAINING, 5);
  assert.ok(cell('b/1').delayMs < 100);
  assert.is(cell('b/1').steps['run'], 20_000);
  assert.is(cell('a/1').steps['run'], 1_011_000);
  assert.equal([of('parkings'), of('suspensions'), of('slowed_hours') * 3600], [0, 0, 22]);
  assert.is(Math.round(of('busy_gpu_hours') * 3600), 1011);
  assert.ok(of('daily_lost_minutes') >= of('daily_wait_minutes') + 11 / 60);
});

test('cells that leave the GPU mostly idle do not slow each other', async () => {
  assert.is((await run(BESIDE_TRAINING, 5, { cellGpuLoad: 0.4 })).of('slowed_hours'), 0);
});

test("a trace's loads are used, unless an option sets one for all cells", async () => {
  const slowedAt = async (percent: number, cellGpuLoad = 0) => {
    const cells = { ...BESIDE_TRAINING.cells, utilizationPct: new Uint8Array(4).fill(percent) };
    const { of } = await run({ ...BESIDE_TRAINING, cells }, 5, { cellGpuLoad });
    return Math.round(3600 * of('slowed_hours'));
  };
  assert.equal([await slowedAt(15), await slowedAt(90), await slowedAt(15, 1)], [0, 18, 22]);
});

test('a recorded GPU memory peak is used without synthetic spikes on top', async () => {
  const sessions = { ...BESIDE_TRAINING.sessions, gpuMemoryMb: [11_500, 11_500] };
  const habits = { modelSizesFrom: 'trace', peakShare: 1, oversizedShare: 1 } as const;
  const { of } = await run({ ...BESIDE_TRAINING, sessions }, 5, habits);
  assert.equal([of('oom_errors'), of('parkings'), of('suspensions')], [0, 0, 0]);
});

test('a first cell already takes its recorded peak', async () => {
  const trace = notebooks(2000, cells(100, 100, 900, 1, 910, 1), cells(150, 100, 1200, 1, 1210, 1));
  const sessions = { ...trace.sessions, gpuMemoryMb: [20_000, 20_000] };
  const options = { modelSizesFrom: 'trace', growthCells: 3, askForRoom: 0 } as const;
  const { of } = await run({ ...trace, sessions }, 5, options);
  assert.ok(of('oom_errors') > 0);
});

test('the cache of an oversized batch fails a neighbour only under plain sharing', async () => {
  const trace = notebooks(
    2000,
    ...[1, 2, 3, 4, 5].map((user) => cells(100 * user, 1, 100 * user + 20, 1)),
  );
  const errors = async (name: string, oversizedShare: number) =>
    (await run(trace, 1, { oversizedShare }, name)).of('oom_errors');
  assert.equal([await errors('shared', 1), await errors('plain-sharing', 0)], [0, 0]);
  assert.ok((await errors('plain-sharing', 1)) > 0);
});

test('a script holds GPU memory only while it runs, under shared and plain-sharing', async () => {
  for (const name of ['shared', 'plain-sharing']) {
    const secondAt = (second: number) =>
      run(
        notebooks(2000, cells(90, 1, 100, 100), cells(second, 100)),
        14,
        { scriptShare: 1, askForRoom: 0 },
        name,
      );
    const { of } = await secondAt(300);
    assert.equal([of('oom_errors'), of('parkings')], [0, 0]);
    assert.ok((await secondAt(150)).of('oom_errors') > 0);
  }
});

test('a cell that outgrows the room beside a running one waits, or fails once without asking', async () => {
  const trace = notebooks(
    2000,
    cells(100, 1, 110, 1, 120, 1, 300, 900),
    cells(200, 1, 210, 1, 400, 1),
  );
  const { of, cell } = await run(trace, 12, { growthCells: 3 });
  assert.equal([of('oom_errors'), of('suspensions')], [0, 1]);
  assert.is(cell('b/2').reason, 'waited-for-memory');
  assert.is((await run(trace, 12, { growthCells: 3, askForRoom: 0 })).of('oom_errors'), 1);
});

test('without parking, a process that has waited and failed can be ended for a neighbour', async () => {
  const lesson = synthesize({ profile: 'class-lesson', sessions: 24, hours: 24, seed: 12_007 });
  const options = {
    gpusPerHost: 4,
    growthCells: 3,
    stayingShare: 0.25,
    parking: false,
    seed: 12_007,
  };
  const { of } = await run(lesson, 5, options);
  assert.ok(of('oom_errors') > 0);
});

async function lesson(seed: number, policy: Policy, options: PartialConfig = {}) {
  const trace = synthesize({ profile: 'class-lesson', sessions: 24, hours: 24, seed });
  const config = buildRunConfig(
    policy,
    SCENARIOS.fixed,
    { hosts: 1, gpusPerHost: 4, seed },
    options,
  );
  return { trace, config, ...(await simulateToFolder({ trace, policy, config })) };
}

test('another order changes who goes next, and allocations still wait for memory', async () => {
  const own = (await lesson(12_013, POLICIES['shared']!)).summary;
  const others = [
    lesson(12_013, leastServed),
    lesson(12_013, POLICIES['shared']!, { queueOrder: 'fifo' }),
  ];
  for (const { summary } of await Promise.all(others)) {
    assert.is(summary['oom_errors'], 0);
    assert.ok(Number(summary['suspensions']) > 0);
    assert.is.not(summary['daily_lost_minutes'], own['daily_lost_minutes']);
  }
});

test('strictOrder disables suspensions, with a warning', async () => {
  const options = { queueOrder: 'fifo', strictOrder: true } as const;
  const { warnings, of } = await run(BESIDE_TRAINING, 14, options);
  assert.is(of('suspensions'), 0);
  assert.match(warnings.join(), 'strictOrder switches turns off');
});

test('waiting cells do not move to the GPU on which most cells take turns', async () => {
  const policy = POLICIES['shared']!;
  const { trace, config } = await lesson(12_013, policy);
  const trainings = [0, 0, 0, 0];
  const after = (_event: unknown, effects: readonly SchedulerEffect[]): void => {
    for (const effect of effects)
      if (effect.kind === 'reply' && effect.execution.steps[CELL_STEP_INDEX.run]! > 300_000)
        trainings[gpuOf.get(effect.session)!]!++;
      else if (effect.kind === 'execute')
        gpuOf.set(
          effect.session,
          engine.core.state.executions.slots[effect.execution]!.sharedDevice,
        );
  };
  const gpuOf = new Map<number, number>();
  const engine: SimulationEngine = new SimulationEngine(
    trace,
    policy,
    config,
    { before: () => undefined, after },
    {},
  );
  while (engine.advance(1_000, Number.POSITIVE_INFINITY));
  assert.is(
    trainings.reduce((sum, each) => sum + each),
    24,
  );
  assert.ok(Math.max(...trainings) <= 8, String(trainings));
});

test('the fair policy and batch jobs still take whole GPUs', async () => {
  assert.ok((await run(BESIDE_TRAINING, 5, {}, 'fair')).cell('b/1').delayMs > 40_000);
  const { of } = await run(jobs(['a', 0, 50_000, 1], ['b', 0, 50_000, 1]), 1);
  assert.is(of('slowed_hours'), 0);
});

test('models that do not fit together take turns, without an error', async () => {
  const { of, cell } = await run(BESIDE_TRAINING, 14);
  assert.equal([of('oom_errors'), of('suspensions'), of('slowed_hours')], [0, 1, 0]);
  assert.ok(cell('b/1').delayMs < 180_000);
});

test('under plain sharing, the user of such a model waits until the other notebook closes', async () => {
  const { of, cell } = await run(BESIDE_TRAINING, 14, {}, 'plain-sharing');
  assert.equal([of('oom_errors'), of('parkings'), of('restarts')], [1, 0, 0]);
  assert.ok(cell('b/0').delayMs > 1_800_000);
});

test('no host is started for a waiting cell whose kernel cannot migrate', async () => {
  const elastic = { fixed: false, hosts: 4, minHosts: 1, bufferHosts: 0 };
  const { of, cell, warnings } = await run(BESIDE_TRAINING, 14, elastic, 'plain-sharing');
  assert.ok(cell('b/0').delayMs > 1_800_000);
  assert.is(of('hosts_peak'), 1);
  assert.match(warnings.join(), 'add --fixed to give it all 4 hosts');
});

test('a model that grows over its first cells gets room without an error', async () => {
  const trace = notebooks(2000, cells(100, 1, 110, 1, 120, 1), cells(300, 1, 310, 1, 320, 1));
  const { of } = await run(trace, 14, { growthCells: 3 });
  assert.equal([of('oom_errors'), of('parkings')], [0, 1]);
});

test('a notebook leaves the GPU of a long cell in a pause, unless it cannot move', async () => {
  const trace = notebooks(9000, cells(100, 1, 200, 5000), cells(110, 1), cells(120, 1, 600, 3000));
  const moved = await run(trace, 5, { gpusPerHost: 2 });
  assert.equal([moved.of('gpu_moves'), moved.of('slowed_hours')], [1, 0]);
  for (const stays of [
    await run(trace, 5, { gpusPerHost: 2, pinnedShare: 1 }),
    await run(trace, 5, { gpusPerHost: 2, stayingShare: 1 }),
    await run(trace, 5, { gpusPerHost: 2 }, 'plain-sharing'),
  ])
    assert.ok(stays.of('gpu_moves') === 0 && stays.of('slowed_hours') > 1);
});

test('the next cell cancels a move, and does not wait for it', async () => {
  const trace = notebooks(
    9000,
    cells(100, 1, 200, 5000),
    cells(110, 1),
    cells(120, 1, 255, 1, 270, 1),
  );
  assert.ok((await run(trace, 5, { gpusPerHost: 2 })).cell('c/2').delayMs < 100);
});

test('a notebook keeps its GPU for the cells of Run All', async () => {
  const batch = (from: number) =>
    Array.from({ length: 10 }, (_, at): Cell => [from + 2 * at, 2, 1]);
  const trace = notebooks(
    2000,
    [...cells(100, 1), ...batch(500)],
    [...cells(200, 1), ...batch(505)],
  );
  assert.is((await run(trace, 20)).of('parkings'), 3);
});

test('a model that has outgrown a small GPU goes to the large one', async () => {
  const type = {
    ...hostTypesOf(resolveConfig({ gpusPerHost: 2 }))[0]!,
    gpuSizesMb: [12_000, 24_000],
  };
  const trace = notebooks(2000, cells(100, 1), cells(300, 1, 400, 1, 500, 1));
  const { of, cell } = await run(trace, 14, { hostTypes: [type] });
  assert.is(of('oom_errors'), 1);
  assert.ok(cell('b/2').delayMs < 100);
});

test('newcomers wait rather than push notebooks in use out to the disk', async () => {
  const visit = (user: number) =>
    Array.from({ length: 30 }, (_, at): Cell => [100 + 70 * user + 40 * at, 5, 1]);
  const { of } = await run(notebooks(2000, ...[0, 1, 2, 3].map(visit)), 20, { parking: false });
  assert.ok(of('restarts') <= 7, `${of('restarts')} restarts for 120 cells`);
  assert.is(of('oom_errors'), 0);
});

test('with little RAM, notebooks whose peaks do not fit together are not ended over and over', async () => {
  const trace = synthesize({ profile: 'class', sessions: 10, hours: 24, seed: 1 });
  const { of } = await run(trace, 10, {
    gpusPerHost: 2,
    parkedMb: 24_000,
    peakShare: 0.3,
    growthCells: 3,
  });
  assert.ok(
    of('restarts') < of('cells') / 20,
    `${of('restarts')} restarts for ${of('cells')} cells`,
  );
});

test('an explanation names the slowdown, and the memory that a cell waits for', async () => {
  assert.match(await (await run(BESIDE_TRAINING, 5)).explain(1, 1), 'slowed 11000');
  assert.match(
    await (await run(BESIDE_TRAINING, 14)).explain(1, 1),
    'It needs 14.5 GB of GPU memory, and others leave it 8.8 GB of 24.0 GB.',
  );
});

test('a model that is larger than every GPU gets a warning', async () => {
  const warned = async (modelGb: number) => String((await run(BESIDE_TRAINING, modelGb)).warnings);
  assert.match(await warned(25), 'the model of 2 sessions is larger than any GPU');
  assert.not.match(await warned(24), 'larger than any GPU');
});

test('isTargetMet counts slowdown from sharing, although no cell waits', async () => {
  const { of, summary } = await run(notebooks(9000, cells(90, 1, 100, 3000), cells(100, 3000)), 1);
  assert.ok(of('daily_wait_minutes') < 1);
  assert.not.ok(isTargetMet({ ...parseTarget('delay.p99<30s'), dailyWaitMinutes: 5 }, summary));
});

test('users are charged their part of a shared GPU', () => {
  const policy = POLICIES['shared']!;
  const config = buildRunConfig(policy, SERVER, modelSizeOptions(5));
  const engine = new SimulationEngine(BESIDE_TRAINING, policy, config, { before() {}, after() {} });
  const chargesAt = (ms: number) => {
    engine.advance(Infinity, ms);
    return [...engine.core.state.shares.values()].map(({ charged }) => charged);
  };
  assert.equal([205_000, 220_000, 300_000].map(chargesAt), [
    [1000, 0],
    [500, 500],
    [1000, 0],
  ]);
});

test('a scheduler restored from a snapshot of crowded GPUs decides the same', () => {
  const policy = POLICIES['shared']!;
  const config = buildRunConfig(policy, SERVER, modelSizeOptions(7), {
    gpusPerHost: 2,
    peakShare: 0.3,
  });
  const trace = synthesize({ profile: 'class', sessions: 10, hours: 2, seed: 1 });
  let copy: SchedulerCore | undefined;
  const engine = new SimulationEngine(trace, policy, config, {
    before() {},
    after(event, effects) {
      if (copy === undefined) return;
      const repeated = copy.step(event, engine.core.state.inBatch);
      assert.equal(JSON.parse(JSON.stringify(repeated)), JSON.parse(JSON.stringify(effects)));
    },
  });
  while (engine.advance(100, Infinity))
    copy = SchedulerCore.restore(engine.core.snapshot(), config, policy);
  assert.ok(engine.core.state.totals.suspensions > 0);
});

test('saves on one host share its disk, and a kernel writes only its newest state', () => {
  const disk = new HostDisk();
  disk.write(0, 0, 10_000);
  disk.write(1, 4_000, 10_000);
  assert.equal([disk.doneAt(0), disk.doneAt(1)], [16_000, 20_000]);
  disk.cancel(1, 1_000);
  disk.advance(1_000);
  for (let saves = 0; saves < 5; saves++) disk.write(0, 1_000, 10_000);
  assert.is(disk.doneAt(0), 20_000);
});

test('a batch job allocates its whole model at once, whatever growthCells is', async () => {
  const trace = notebooks(2000, cells(100, 100), cells(150, 100));
  assert.is((await run(trace, 20, { growthCells: 3 }, 'plain-sharing')).of('oom_errors'), 1);
});

test('the overload warning counts loads only where cells share GPUs', async () => {
  const trace = notebooks(1200, cells(90, 1, 100, 1000), cells(95, 1, 100, 1000));
  const warningsAt = async (percent: number, name: string) => {
    const cells = { ...trace.cells, utilizationPct: new Uint8Array(4).fill(percent) };
    return (await run({ ...trace, cells }, 1, { cellGpuLoad: 0 }, name)).warnings.join();
  };
  assert.is(await warningsAt(30, 'shared'), '');
  assert.match(await warningsAt(90, 'shared'), '1.50 times');
  assert.match(await warningsAt(30, 'fair'), '1.67 times');
});

test('a note counts the loads that are drawn beside recorded ones', async () => {
  const counts = async (...percents: number[]) => {
    const cells = { ...BESIDE_TRAINING.cells, utilizationPct: Uint8Array.from(percents) };
    const { notes } = await run({ ...BESIDE_TRAINING, cells }, 1, { cellGpuLoad: 0 });
    return notes.map(({ code, count }) => `${code} ${count}`);
  };
  assert.equal(await counts(0, 255, 255, 255), ['gpu-load-missing 3']);
  assert.equal(await counts(255, 255, 255, 255), []);
});

test('a run with starved cells says how many more were never submitted', async () => {
  const policy = { ...POLICIES['shared']!, gpu: () => 'wait' as const };
  const config = buildRunConfig(policy, SERVER);
  const { warnings } = await simulateToFolder({ trace: BESIDE_TRAINING, policy, config });
  assert.match(warnings.join(), "never submitted 2 of the trace's 4 cells");
});

test.run();
