import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { notebookosPolicy } from '../../core/policies/notebookos.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { type Cell, notebooks, runCells } from './run-cells.ts';

/** A model of 6 GB takes 3 s to park, 4 s to restore, 6 s to read, 1 s to load and 0.5 s to copy. */
function configOf(options: PartialConfig) {
  const cluster = { hosts: 1, gpusPerHost: 2, fixed: true, replicas: 1, loop: 'open' } as const;
  const speeds = { parkMs: 1_000, unparkMs: 2_000, hostToDeviceGbPerS: 6, deviceToHostGbPerS: 12 };
  const model = { gpuMemory: 'kept', modelSizesMb: { large: 6_000 } } as const;
  return buildRunConfig(notebookosPolicy, ZERO_OVERHEAD_OPTIONS, cluster, speeds, model, options);
}

function run(trace: Trace, options: PartialConfig = {}) {
  return runCells(trace, notebookosPolicy, configOf(options));
}

async function summaryOf(trace: Trace, options: PartialConfig = {}) {
  const config = configOf(options);
  return (await simulateToFolder({ trace, policy: notebookosPolicy, config, check: true })).summary;
}

const at = (...seconds: number[]): Cell[] => seconds.map((submitS) => [submitS, 10, 1]);

test('a cell gets its own GPU, then an empty one, then that of the kernel idle longest', async () => {
  const trace = notebooks(900, at(100, 300, 600), at(200, 700), at(400));
  const delays = (options: PartialConfig) =>
    [...run(trace, options).values()].map((a) => a.delayMs);
  // c parks b, and b parks c when it comes back.
  assert.equal(delays({}), [1_000, 1_000, 0, 4_000, 0, 7_000]);
  assert.equal(delays({ parking: false }), [1_000, 1_000, 0, 1_500, 0, 7_500]);
  assert.equal(delays({ gpuMemory: 'reloaded' }), [1_000, 1_000, 1_000, 1_000, 1_000, 1_000]);
  const counts = async (options: PartialConfig) => {
    const { parkings, restarts, rebuilt_cells } = await summaryOf(trace, options);
    return [parkings, restarts, rebuilt_cells];
  };
  assert.equal(await counts({}), [2, 0, 0]);
  assert.equal(await counts({ parkedMb: 6_000 }), [0, 2, 1]);
});

test('a cell waits for its own GPU, for about as long as a rebuild takes', async () => {
  const trace = (neighbourS: number, comesS: number) =>
    notebooks(900, at(100, comesS), at(200), [[300, neighbourS, 1]]);
  const soon = run(trace(2, 301)).get('a/1')!;
  assert.equal([soon.reason, soon.steps['queue']], ['waited-for-own-card', 5_500]);
  const { own_card_waits, rebuilt_cells } = await summaryOf(trace(2, 301));
  assert.equal([own_card_waits, rebuilt_cells], [1, 0]);
  assert.is(run(trace(400, 301)).get('a/1')!.steps['queue'], 10_000);
  assert.is((await summaryOf(trace(400, 301)))['rebuilt_cells'], 1);
  assert.is(run(trace(400, 350)).get('a/1')!.steps['queue'], 0, 'the neighbour runs for long');
  assert.is((await summaryOf(trace(400, 301), { parkedMoves: true }))['rebuilt_cells'], 0);
  const pinned = run(trace(400, 350), { pinnedShare: 1 }).get('a/1')!;
  assert.is(pinned.steps['queue'], 354_500, 'no other host, and a restart would lose variables');
});

test('a kernel that cannot be evicted holds and pays for its GPU, while the other GPU serves', async () => {
  const stuck = { pinnedShare: 1, parking: false };
  const trace = notebooks(3_700, at(100, 500), at(200), at(300));
  const answers = run(trace, stuck);
  assert.equal([answers.get('a/1')!.delayMs, answers.get('b/0')!.delayMs], [0, 1_000]);
  assert.is(answers.get('c/0')!.steps['queue'], 3_400_000, 'until a neighbour closes');
  const [held, lent] = [await summaryOf(trace, stuck), await summaryOf(trace)];
  assert.ok(Number(held['allocated_gpu_hours']) > 1.9 && Number(held['bound_gpu_hours']) < 0.1);
  assert.ok(Number(held['revenue']) > 3 * Number(lent['revenue']));
});

test('two stuck kernels that each need the whole host do not wait for each other for ever', () => {
  const grows: Cell[] = [...at(100), [200, 10, 2]];
  assert.is(run(notebooks(900, grows, grows), { pinnedShare: 1, parking: false }).size, 4);
});

test('saving large state takes a tenth of the time that cells run, and precedes a restart', () => {
  // Saving takes 0.5 s on the GPU and 6 s to write.
  const large = { stateMedianMb: 6_000, stateSigma: 0, storeWriteMbPerS: 1_000, parking: false };
  const options = { ...large, storeVariationPct: 0, gpusPerHost: 1 };
  const cells = [100, 200, 300, 400].map((submitS): Cell => [submitS, 25, 1]);
  const answers = [...run(notebooks(900, cells, at(450)), options).values()];
  assert.equal(
    answers.slice(0, 4).map(({ steps }) => steps['device_unload']),
    [0, 0, 500, 0],
  );
  assert.is(answers[4]!.delayMs, 6_500 + 500 + 1_000);
  const later = [...run(notebooks(900, cells, at(500)), options).values()];
  assert.is(later[4]!.delayMs, 500 + 1_000, 'it was saved after an idle minute');
});

test.run();
