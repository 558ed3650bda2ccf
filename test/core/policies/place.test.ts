import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../../core/policies/batch-fcfs.ts';
import type { Place, Policy } from '../../../core/policies/policy.ts';
import { defaultResourcesForGpus } from '../../../core/state/resources.ts';
import bestFit from '../../../experiments/examples/policies/best-fit.ts';
import fgd from '../../../experiments/examples/policies/fgd.ts';
import tiresias from '../../../experiments/examples/policies/tiresias.ts';
import { simulate } from '../../../experiments/run/simulate.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../../sim/chance/zero-overhead.ts';
import type { RunSummary } from '../../../sim/record/summary.ts';
import { TraceBuilder } from '../../../traces/native/trace-builder.ts';
import { parseConfig } from '../../../util/config/config.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { refuses } from '../../traces/scratch.ts';

const HOUR_MS = 3_600_000;

/** Runs jobs of two hours, which arrive together, on one host of each type. */
async function run(policy: Policy, gpuMillis: number[], ...types: object[]): Promise<RunSummary> {
  const builder = new TraceBuilder();
  for (const [at, shape] of gpuMillis.map(defaultResourcesForGpus).entries()) {
    const session = builder.addSession({ id: `j${at}`, startMs: 0, endMs: 2 * HOUR_MS });
    builder.addCell({ session, submitMs: 0, durationMs: 2 * HOUR_MS, shape });
  }
  const hostTypes = types.map((type, at) => ({ name: `t${at}`, gpus: 2, maxHosts: 1, ...type }));
  const config = {
    ...ZERO_OVERHEAD_OPTIONS,
    ...parseConfig({ hostTypes, fixed: true }, 'the test'),
  };
  const trace = builder.build({ name: 'jobs', source: 'the test' });
  return (await simulate({ trace, policy, config, check: true })).summary;
}

const placing = (place: Required<Policy>['place']): Policy => ({ ...batchFcfsPolicy, place });
const onlyOn = (name: string): Policy =>
  placing((hosts) => {
    const host = hosts.find(({ type }) => type.name === name);
    return host === undefined ? 'wait' : { host: host.id };
  });

test('place() can choose GPUs, and sees the free share of each', async () => {
  const seen: string[] = [];
  const policy = placing(([host]) => {
    seen.push(`${host!.freeGpuMillis} ${host!.idleCpuMillis}`);
    return { host: host!.id, gpus: [seen.length % 2] };
  });
  await run(policy, [300, 200, 100], {});
  assert.equal(seen, ['1000,1000 16000', '1000,700 12000', '800,700 8000']);
});

test('place() fails with policy-failed if it names a host or GPU that cannot serve the cell', async () => {
  const gpus = [[], [0], [0, 1], [2], [-1]].map((each) => ({ host: 0, gpus: each }));
  for (const answer of [...gpus, { host: 7 }, { host: 0, gpu: 1 }, 0, null]) {
    const policy = placing(() => answer as Place);
    await refuses(() => run(policy, [600, 600], {}), 'policy-failed', /place\(\)/);
  }
});

test('a cell can wait for a type of host, and waiting for ever ends the run', async () => {
  assert.is((await run(onlyOn('t1'), [2000, 2000], {}, { speed: 4 }))['makespan_ms'], HOUR_MS);
  assert.is((await run(onlyOn('none'), [2000], {}))['unfinished'], 1);
});

test('each host type has its own power draw and failure rate', async () => {
  const power = [
    { idleWatts: 100, busyWatts: 500 },
    { idleWatts: 50, busyWatts: 900 },
  ];
  assert.is((await run(onlyOn('t0'), [1000], ...power))['energy_kwh'], (2 * (300 + 50)) / 1000);
  await refuses(
    () => run(batchFcfsPolicy, [1000], power[0]!, {}),
    'config-bad-value',
    /"t1" needs/,
  );
  const safe = await run(onlyOn('t0'), [1000], {}, { lossPerDay: 100 });
  assert.equal([safe['lost_gpu_hours'], safe['energy_kwh']], [0, '']);
  assert.ok(Number(safe['hosts_lost']) > 0);
});

test('the example policies bestFit, fgd and tiresias schedule as intended', async () => {
  assert.is((await run(bestFit, [1000, 1000, 4000], { gpus: 4 }, {}))['waited_hours'], 0);
  // The first two jobs fit on one GPU, but would leave a share that no job can use.
  assert.is((await run(fgd, [400, 500, 300, 300, 500], { cpuMillis: 64_000 }))['waited_hours'], 0);
  const turns = await run(tiresias, [2000, 2000], {});
  assert.equal([turns['start_wait_hours'], turns['completed']], [0.5, 2]);
});

test('the manual has every field of every view', () => {
  const read = (path: string): string => readFileSync(join(PROJECT_ROOT, path), 'utf8');
  const rows = read('docs/reference/policy-api.md').split('\n| `');
  for (const [, view, body] of read('core/policies/views.ts').matchAll(/interface (\w+)(.*?)\n}/gs))
    for (const [, field] of body!.matchAll(/readonly (\w+):/g))
      assert.match(rows.find((row) => row.startsWith(view!)) ?? '', `\`${field}\``);
});

test.run();
