import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Core } from '../../core/scheduler.ts';
import {
  type Comparison,
  compare,
  type ErrorCode,
  loadTrace,
  parseExperiment,
  runExperiment,
  simulate,
  studyOf,
} from '../../experiments/index.ts';
import { readRun } from '../../traces/runs/run-folder.ts';
import { works } from '../cli/here.ts';
import { dataFile, scratchFolder } from '../traces/scratch.ts';
import { rowsIn } from './csv.ts';

const SCRATCH = scratchFolder();
const STORED = dataFile('releases/0d53d31/simulator');
/** Some of its cells run past its end, at two hours. */
const TRACE = join(STORED, 'trace');
const END_MS = 7_200_000;
const { trace } = await loadTrace(TRACE);
const config = { hosts: 8 };

// The compiler checks this line.
'environment-invalid' satisfies ErrorCode;

function near(actual: unknown, expected: unknown, what: string): void {
  const isNear =
    Math.abs(Number(actual) - Number(expected)) < 1e-9 * (1 + Math.abs(Number(expected)));
  assert.ok(isNear, `${what}: ${actual}, expected ${expected}`);
}

/** GPU-hours from the events `from` to the events `to`, as far as they lie before `untilMs`. */
function gpuHoursIn(run: string, from: string, to: string, untilMs: number): number {
  let gpuMs = 0;
  for (const { event, gpus, time_ms: at } of rowsIn(join(run, 'events.csv'))) {
    const sign = event === from ? 1 : event === to ? -1 : 0;
    gpuMs += sign * Number(gpus) * Math.max(0, untilMs - Number(at));
  }
  return gpuMs / 3_600_000;
}

for (const policy of ['reservation', 'lcp', 'notebookos'])
  test(`deprecated columns have their own meaning under ${policy}`, async () => {
    const out = join(SCRATCH, policy);
    const reports = ['events.csv', 'timeline.csv', 'sessions.csv', 'hosts.csv'] as const;
    const { summary } = await simulate({ trace, policy, config, out, reports });
    const reserves = policy !== 'notebookos';
    assert.is(summary['horizon_ms'], END_MS);
    assert.ok(Number(summary['trace_end_ms']) > END_MS);
    const drainedMs = Number(summary['drained_ms']);
    const reserved = reserves ? gpuHoursIn(out, 'allocate', 'release', END_MS) : 0;
    near(summary['reserved_gpu_hours'], reserved, 'reserved');
    near(summary['committed_gpu_hours'], gpuHoursIn(out, 'bind', 'unbind', END_MS), 'committed');
    const committed = gpuHoursIn(out, 'bind', 'unbind', drainedMs);
    near(summary['committed_gpu_hours_drained'], committed, 'committed until drained');
    const sumOf = (file: string, column: string) =>
      rowsIn(join(out, file)).reduce((sum, row) => sum + Number(row[column]), 0);
    near(sumOf('hosts.csv', 'committed_gpu_hours'), committed, 'committed on hosts');
    near(
      summary['provisioned_gpu_hours_drained'],
      sumOf('hosts.csv', 'provisioned_gpu_hours'),
      'provisioned',
    );
    const [first] = rowsIn(join(STORED, 'comparison', 'compare.csv'));
    near(
      summary['busy_gpu_hours_drained'],
      first!['busy_gpu_hours_drained'],
      'the work of the trace',
    );
    near(sumOf('sessions.csv', 'reserved_gpu_hours'), summary['demanded_gpu_hours'], 'sessions');
    for (const row of rowsIn(join(out, 'timeline.csv'))) {
      assert.is(row['reserved_gpus'], reserves ? row['allocated_gpus'] : '0');
      assert.is(row['committed_gpus'], row['bound_gpus']);
    }
  });

test('a comparison has its earlier fields and files, with savings against reservation', async () => {
  const out = join(SCRATCH, 'compared');
  const policies = ['lcp', 'reservation'];
  const source = { path: TRACE, import: { format: 'native' } };
  // The annotation has the compiler check the members that programs read from this type.
  const comparison: Comparison = await compare({ trace, policies, config, out, source, seeds: 2 });
  const of = (policy: string, column: string) =>
    comparison.runs
      .filter((run) => run.policy === policy)
      .map((run) => Number(run.summary[column]));
  const mean = ([a, b]: number[]) => (a! + b!) / 2;
  const base = of('reservation', 'paid_gpu_hours');
  const saved = mean(of('lcp', 'paid_gpu_hours').map((own, at) => 100 * (1 - own / base[at]!)));
  assert.is.not(saved, 0);

  const lcp = comparison.policies[0]!;
  const { measure, value, isMarked } = lcp.measures.find(
    (each) => each.measure.name === 'saved_pct',
  )!;
  assert.equal(
    [measure.unit, isMarked, lcp.busyDifference, comparison.warnings],
    ['%', false, 0, []],
  );
  near(value.mean, saved, 'saved_pct');
  near(lcp.busyGpuHours, mean(of('lcp', 'busy_gpu_hours')), 'busyGpuHours');

  const rowOf = (file: string, name: string) =>
    rowsIn(join(out, file)).find((row) => row['policy'] === 'lcp' && row['measure'] === name)!;
  for (const file of ['differences.csv', 'intervals.csv']) {
    near(rowOf(file, 'saved_pct')['mean'], saved, file);
    assert.is(rowOf(file, 'saved_pct')['unit'], '%');
  }
  const cost = rowOf('intervals.csv', 'cost');
  assert.equal([cost['bootstrap_low'], cost['bootstrap_high']], [cost['low'], cost['high']]);
  near(
    rowOf('differences.csv', 'tct_p50_ms')['mean'],
    mean(of('lcp', 'tct_p50_ms')) / 1000,
    'seconds',
  );
  const labelsIn = (folder: string) =>
    rowsIn(join(folder, 'differences.csv')).map((row) => [
      row['policy'],
      row['measure'],
      row['unit'],
    ]);
  assert.equal(labelsIn(out), labelsIn(join(STORED, 'comparison')));
  assert.equal(
    rowsIn(join(out, 'compare.csv')).map((row) => Number(row['cost'])),
    policies.flatMap((policy) => of(policy, 'cost')),
  );
  const cellsIn = (folder: string) => readFileSync(join(folder, 'cells.csv'), 'utf8');
  assert.is(cellsIn(join(out, 'lcp')), cellsIn(comparison.runs[0]!.folder));
  const recorded = readRun(join(out, 'lcp'))['source'] as Record<string, unknown>;
  assert.equal([recorded['path'], recorded['import']], [source.path, source.import]);
});

test('savings for other work are marked, and reused runs warn again', async () => {
  const out = join(SCRATCH, 'cut');
  const line = '--policies reservation,batch-fcfs --hosts 1 --until 90min --replace --json';
  const words = ['compare', '--trace', TRACE, '--out', out, ...line.split(' ')];
  const { policies, warnings } = JSON.parse(await works(words));
  const measures: { name: string; workDiffers: boolean }[] = policies[1].measures;
  assert.equal(
    measures.filter(({ workDiffers }) => workDiffers).map(({ name }) => name),
    ['saved_gpu_hours', 'saved_share', 'saved_cost_share', 'saved_pct', 'cost_lower_pct'],
  );
  assert.ok(warnings.length > 0);
  assert.equal(JSON.parse(await works(words)).warnings, warnings);
});

test('compare --check checks the invariants, also where an unchecked result is stored', async () => {
  const out = join(SCRATCH, 'checked');
  const words = ['compare', '--trace', TRACE, '--out', out, '--policies', 'lcp', '--replace'];
  const { check } = Core.prototype;
  let checks = 0;
  Core.prototype.check = function () {
    checks++;
    check.call(this);
  };
  try {
    await works(words);
    assert.is(checks, 0);
    await works([...words, '--check']);
    assert.ok(checks > trace.cells.count);
  } finally {
    Core.prototype.check = check;
  }
});

test('a study may conclude with a finished drawing', async () => {
  const out = join(SCRATCH, 'study');
  const file = { name: 'own', traces: [{ path: TRACE }], policies: ['lcp'], seeds: 1 };
  const svg = '<svg xmlns="http://www.w3.org/2000/svg"><text>mine</text></svg>';
  const figures = [{ name: 'mine', title: 'Mine', svg }];
  const conclude = async () => ({ tables: [], figures, remarks: [] });
  const study = studyOf(parseExperiment(file, 'own.json', SCRATCH), 'own.json');
  await runExperiment({ ...study, conclude }, { out, jobs: 0 });
  assert.is(readFileSync(join(out, 'figures', 'mine.svg'), 'utf8'), svg);
  assert.ok(readFileSync(join(out, 'report.html'), 'utf8').includes(svg));
});

test.run();
