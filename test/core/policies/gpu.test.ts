import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../../core/config/options.ts';
import type { GpuOffer, HostView, PolicyParts } from '../../../core/policies/policy.ts';
import { sharedPolicy } from '../../../core/policies/shared.ts';
import { buildRunConfig, validateAndGuardPolicy } from '../../../sim/policy-file.ts';
import { assumedModelSizeOptions } from '../../../sim/scenarios.ts';
import { simulateToFolder } from '../../../sim/simulate.ts';
import { type Trace, UNKNOWN_MB } from '../../../traces/native/trace.ts';
import { synthesize } from '../../../traces/synthesize/index.ts';
import { type Cell, notebooks } from '../../sim/run-cells.ts';

const SERVER = {
  hosts: 1,
  fixed: true,
  gpusPerHost: 2,
  gpuSizeMb: 24_000,
  ...assumedModelSizeOptions(6),
};
const STEADY = {
  growthCells: 1,
  peakShare: 0,
  oversizedShare: 0,
  scriptShare: 0,
  cellGpuLoad: 0.75,
};
const at = (second: number, seconds: number): Cell => [second, seconds, 1];
const JOBS = notebooks(9000, [at(100, 1000)], [at(200, 1000)], [at(300, 1000)]);
const TRAININGS = { ...JOBS, sessions: { ...JOBS.sessions, gpuMemoryMb: [6_500, 6_500, 6_500] } };

function run(parts: Partial<PolicyParts>, options: PartialConfig = {}, trace: Trace = TRAININGS) {
  const policy = validateAndGuardPolicy({ ...sharedPolicy, name: 'mine', ...parts });
  return simulateToFolder({
    trace,
    policy,
    config: buildRunConfig(policy, SERVER, STEADY, options),
    check: true,
  });
}

test('a cell gets the chosen GPU, and the policy sees true memory and load', async () => {
  let seen: [GpuOffer, HostView] | undefined;
  await run({
    gpu(offers, _cell, { hosts }) {
      seen = [offers[1]!, hosts[0]!];
      return offers[1];
    },
  });
  const [{ freeMb, load, processes }, host] = seen!;
  assert.equal([freeMb, load], [24_000 - 2 * 6_825, 1.5]);
  assert.equal(
    processes.map(({ state }) => state),
    ['running', 'running'],
  );
  assert.equal([host.idleVramMb, host.gpus[0]!.freeMb], [24_000 + freeMb, 24_000]);
});

test("a policy can read a job's recorded peak, and is then marked as knowing the future", async () => {
  const seen = new Set<number | undefined>();
  const gpu: PolicyParts['gpu'] = (offers, { expectedPeakMb }) => {
    seen.add(expectedPeakMb);
    return offers[0];
  };
  assert.is((await run({ gpu })).summary['knows_future'], 1);
  const gpuMemoryMb = [6_500, UNKNOWN_MB, 6_500];
  await run({ gpu }, {}, { ...JOBS, sessions: { ...JOBS.sessions, gpuMemoryMb } });
  assert.equal([...seen], [6_500, undefined]);
  assert.is((await run({})).summary['knows_future'], 0);
});

test('a cell that the policy lets wait starts once its GPU is calm', async () => {
  const { summary } = await run({
    gpu: (offers) => offers.find(({ load }) => load === 0) ?? 'wait',
  });
  assert.equal([summary['completed'], summary['slowed_hours'], summary['suspensions']], [3, 0, 0]);
  assert.ok(Number(summary['delay_max_ms']) > 790_000);
});

test('cells on one host do not cause gpu() to be called again for a cell waiting on another', async () => {
  const asksBeside = async (length: number): Promise<number> => {
    let asks = 0;
    const busy = Array.from({ length }, (_, cell) => at(200 + 10 * cell, 1));
    const gpu: PolicyParts['gpu'] = (_offers, { session }) => {
      asks += Number(session === 0);
      return session === 0 ? 'wait' : undefined;
    };
    const options = { hosts: 2, replicas: 1, untilMs: 900_000 };
    await run({ gpu }, options, notebooks(9000, [at(100, 1)], busy));
    return asks;
  };
  assert.is(await asksBeside(50), await asksBeside(5));
});

test('idle notebooks are parked in the order of giveWay()', async () => {
  const trace = notebooks(9000, [at(100, 1), at(500, 1)], [at(200, 1)], [at(300, 1)], [at(400, 1)]);
  const parkings = async (parts: Partial<PolicyParts>) =>
    (await run(parts, { gpusPerHost: 1 }, trace)).summary['parkings'];
  assert.equal(
    [await parkings({}), await parkings({ giveWay: (a, b) => b.turn - a.turn })],
    [2, 1],
  );
});

test('a policy that delegates gpu() and giveWay() to shared gives the same results', async () => {
  const trace = synthesize({ profile: 'class-run-all', sessions: 12, hours: 24, seed: 1 });
  const options = { stayingShare: 0.3, peakShare: 0.3 };
  const { summary } = await run({}, options, trace);
  const copy = await run(
    {
      gpu: (offers, cell) => sharedPolicy.gpu(offers, cell),
      giveWay: (a, b) => sharedPolicy.giveWay(a, b),
    },
    options,
    trace,
  );
  assert.ok(Number(summary['parkings']) > 0);
  assert.equal(copy.summary, summary);
});

test('an invalid return value of gpu() is reported as an error of the policy', async () => {
  const errorOf = (choice: unknown) => run({ gpu: () => choice as undefined }).catch(String);
  assert.match(String(await errorOf({ host: 0, gpu: 7 })), 'chose GPU 7 of host 0, which was not');
  assert.match(String(await errorOf(1)), 'gpu() returned 1');
});

test('a function that is never called is reported, unless it is inherited', async () => {
  const warned = async (...given: Parameters<typeof run>) => (await run(...given)).warnings.join();
  assert.not.match(await warned({}), 'never called');
  assert.match(await warned({ gpu: () => undefined }, {}, JOBS), 'batch jobs get whole GPUs');
  assert.match(
    await warned({ executor: () => undefined }),
    /executor\(\) .* never called .* gpu\(\)/,
  );
  assert.match(await warned({ gpu: () => undefined }, { gpuSharing: 'none' }), /gpu\(\) .* never/);
});

test.run();
