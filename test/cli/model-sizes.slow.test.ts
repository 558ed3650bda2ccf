import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SiteCapacityReport } from '../../experiments/capacity/site-capacity-report.ts';
import { loadTrace, simulate } from '../../experiments/index.ts';
import { modelSizeOptions } from '../../sim/scenarios.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { withoutGpuMemory } from '../traces/rows.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { nbosHere, works } from './here.ts';

const SCRATCH = scratchFolder();
const T0 = 1_709_510_400;
const USERS = 8;
const SERVER = ['--hosts', '1', '--gpus-per-host', '4'];
/** Turns off the growth and the extras that an assumed model has, and a recorded peak has not. */
const NO_EXTRAS = [
  '--set',
  'peakShare=0',
  'gpuContextMb=0',
  'oversizedShare=0',
  'scriptShare=0',
  'growthCells=1',
];

/** A recorder's log: eight people at work with `mb` each, then one cell for each of `brief`. */
function recorded(mb: number, brief: readonly number[] = []): string {
  const row = (kernel: number, cell: number, start: number, size: number): string =>
    JSON.stringify({
      nbos_cells: 1,
      user: `u${kernel % USERS}`,
      kernel: `k${kernel}`,
      cell,
      start: T0 + start,
      end: T0 + start + 3,
      gpu_use: 'yes',
      gpus: 1,
      gpu_mb: size,
    });
  const working = Array.from({ length: USERS * 40 }, (_, at) => {
    const [kernel, cell] = [at % USERS, Math.floor(at / USERS)];
    return row(kernel, cell + 1, 20 * kernel + 68 * cell + ((at * 37) % 55), mb);
  });
  const later = brief.map((size, at) => row(USERS + at, 1, 20_000 + 300 * at, size));
  return put(join(SCRATCH, `${mb}-${brief.length}.jsonl`), [...working, ...later].join('\n'));
}

async function waitOf(trace: string, ...flags: string[]): Promise<number> {
  const words = [
    'simulate',
    '--trace',
    trace,
    '--policy',
    'auto',
    '--fixed',
    '--gpu-gb',
    '24',
    ...NO_EXTRAS,
    '--json',
  ];
  return JSON.parse(await works([...words, ...SERVER, ...flags])).summary.daily_wait_minutes;
}

test('simulate uses recorded sizes, also in a scenario, unless sizes are given', async () => {
  const [small, large] = [recorded(500), recorded(14_000)];
  const wait = await waitOf(large);
  assert.ok(wait > 2 * (await waitOf(small)));
  assert.is(await waitOf(large, '--scenario', 'lab'), wait);
  assert.is(await waitOf(small, '--model-gb', '14'), wait);
  const given = ['--set', 'modelSizesMb={"m":14000}', 'stateMedianMb=14000', 'stateSigma=0'];
  assert.is(await waitOf(small, '--scenario', 'lab', ...given), wait);
  assert.is(await waitOf(large, '--ideal'), await waitOf(small, '--ideal'));
  const { stderr } = await nbosHere([
    'compare',
    '--trace',
    small,
    '--policies',
    'fair',
    '--model-gb',
    '2',
  ]);
  assert.match(stderr, 'models take 2 GB (as given; the trace has 0.5');
});

test('a few tiny kernels do not shrink the models of a plan', async () => {
  const plan = async (trace: string): Promise<SiteCapacityReport> => {
    const flags = ['--policies', 'auto', '--seeds', '1', '--json'];
    return JSON.parse(await works(['plan', '--trace', trace, ...SERVER, ...flags]));
  };
  const alone = await plan(recorded(14_000));
  const more = await plan(recorded(14_000, Array(9).fill(500)));
  for (const { policies, variations } of [alone, more]) {
    assert.equal([policies[0]!.hosts, policies[0]!.moreUsers], [2, null]);
    assert.is(variations.find(({ name }) => name === 'models a quarter as large')!.hosts, 1);
  }
  assert.match(more.assumptions.join(), / to 14 GB in 17 sessions \(each session's own peak/);
});

test('a trace that an earlier release imported has its median size, with a warning', async () => {
  const { trace, site } = await loadTrace(recorded(14_000));
  const old = join(SCRATCH, 'old');
  writeNativeTrace(withoutGpuMemory(trace), old, { site });
  assert.is(await waitOf(old), await waitOf(recorded(14_000)));
  const flags = ['--policies', 'reservation', '--seeds', '1'];
  assert.match(await works(['plan', '--trace', old, ...SERVER, ...flags]), 'import it again');
});

test('explain uses the record of a run whose log is now imported with model sizes', async () => {
  const path = recorded(14_000);
  const out = join(SCRATCH, 'run');
  await simulate({
    trace: withoutGpuMemory((await loadTrace(path)).trace),
    policy: 'fair',
    out,
    config: { hosts: 2, gpusPerHost: 2, fixed: true, ...modelSizeOptions(5) },
    provenance: {
      source: { trace: { path }, seed: 1, resample: false, policy: 'fair', policyHash: '' },
    },
  });
  const run = JSON.parse(readFileSync(join(out, 'run.json'), 'utf8'));
  run.config.modelSizesFrom = undefined;
  put(join(out, 'run.json'), JSON.stringify(run));
  const told = await nbosHere(['explain', out, '--session', 'k7', '--cell', '30']);
  assert.is(told.status, 0, told.stderr);
  assert.match(told.stdout + told.stderr, 'From the record alone');
});

test.run();
