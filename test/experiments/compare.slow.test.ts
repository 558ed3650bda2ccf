import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { REPORTS, unitOf } from '../../core/record/columns.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { findComparedMeasure } from '../../experiments/report/comparison.ts';
import { verdictsOf } from '../../experiments/report/comparison-verdicts.ts';
import { writeReport } from '../../experiments/report/report.ts';
import { type CompareOptions, compare } from '../../experiments/run/compare.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { synthesizeDemo } from '../../traces/synthesize/index.ts';
import { refuses, scratchFolder } from '../traces/scratch.ts';

const SCRATCH = scratchFolder();
const HOUR_MS = 3_600_000;
const trace = synthesizeDemo({ seed: 3, capacityGpus: 80 });
const config = { hosts: 10 };
const policies = ['reservation', 'batch-fcfs', 'notebookos'];

/** Fields of a table whose texts hold no commas. */
function rowsOf(path: string): string[][] {
  const lines = readFileSync(path, 'utf8').trimEnd().split('\n');
  return lines.map((line) => line.split(','));
}

/**
 * Two people on one host: the first runs 10 minutes and keeps the notebook open for 10 hours, the
 * second wants to run 8 hours in the meantime.
 */
function twoPeople() {
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(8_000);
  for (const [id, submitMs, durationMs] of [
    ['a', HOUR_MS / 6, HOUR_MS / 6],
    ['b', HOUR_MS, 8 * HOUR_MS],
  ] as const) {
    const session = builder.addSession({ id, startMs: 0, endMs: 10 * HOUR_MS });
    builder.addCell({ session, submitMs, durationMs, shape });
  }
  return builder.build({ name: 'two-people', source: 'test' });
}

test('compare counts the seeds in which a policy did not keep up', async () => {
  const policies = ['reservation', 'batch-fcfs'];
  const compared = await compare({ trace: twoPeople(), policies, config: { hosts: 1 }, seeds: 2 });
  assert.equal(
    compared.policies.map(({ shortfall }) => shortfall),
    ['no, in 2 of 2 seeds', ''],
  );
});

test('compare measures savings for the same work, and flags a policy that fell behind', async () => {
  const compared = await compare({
    trace: twoPeople(),
    policies: ['reservation', 'batch-fcfs'],
    config: { hosts: 1 },
  });
  const [reservation, batch] = compared.policies;
  const hoursOf = (policy: typeof batch, name: string) =>
    findComparedMeasure(policy!, name).value.mean;
  // Until the second person has left: one host of 8 GPUs for 10 hours after the first one did.
  assert.ok(Math.abs(hoursOf(reservation, 'provisioned_gpu_hours') - 8 * 19) < 0.1);
  assert.ok(Math.abs(hoursOf(batch, 'provisioned_gpu_hours') - 8 * 10) < 0.1);
  // When the trace ends both have held the host as long, but not done as much.
  for (const policy of [reservation, batch])
    assert.ok(Math.abs(hoursOf(policy, 'trace_end_provisioned_gpu_hours') - 8 * 10) < 0.1);
  assert.ok(hoursOf(reservation, 'trace_end_done_share') < 0.03);
  assert.ok(hoursOf(batch, 'trace_end_done_share') > 0.99);
  assert.match(
    reservation!.remarks.join(),
    /^reservation could not keep up with the trace: .* 9 h/,
  );
  assert.equal([reservation!.shortfall, batch!.shortfall], ['no, 9 h late', '']);
  const [, verdict] = verdictsOf([compared]);
  assert.equal([verdict!.policy, verdict!.baseline], ['batch-fcfs', 'reservation']);
  assert.ok(Math.abs(verdict!.savedShare - 9 / 19) < 0.01);
  assert.ok(verdict!.isSameWork);
});

test('compare runs all policies on the same seeds, and reports differences to the first', async () => {
  const { policies: compared, runs } = await compare({ trace, policies, config, seeds: 3 });
  assert.equal(
    runs.map(({ policy, seed }) => `${policy} ${seed}`),
    policies.flatMap((policy) => [1, 2, 3].map((seed) => `${policy} ${seed}`)),
  );
  const alone = await simulate({ trace, policy: 'notebookos', config: { ...config, seed: 2 } });
  assert.equal(runs.find((run) => run.policy === 'notebookos' && run.seed === 2)!.summary, {
    ...alone.summary,
  });
  for (const { measure, difference } of compared[0]!.measures)
    if (!Number.isNaN(difference.mean)) assert.is(difference.mean, 0, measure.name);
  const saved = findComparedMeasure(compared[2]!, 'saved_gpu_hours');
  const paid = findComparedMeasure(compared[2]!, 'paid_gpu_hours');
  assert.is(saved.value.count, 3);
  assert.ok(saved.value.mean > 0);
  assert.ok(Math.abs(saved.value.mean + paid.difference.mean) < 1e-9);
  assert.ok(saved.value.low <= saved.value.mean && saved.value.mean <= saved.value.high);
});

test('the first policy is the baseline, whichever it is', async () => {
  const { baseline, policies: compared } = await compare({
    trace,
    policies: ['lcp', 'reservation'],
    config,
  });
  assert.is(baseline, 'lcp');
  assert.ok(findComparedMeasure(compared[1]!, 'saved_share').value.mean < 0);
});

test('compare with resample varies the workload, and gives wider intervals than without', async () => {
  const spread = async (resample: boolean) => {
    const one = await compare({ trace, policies: ['lcp'], config, seeds: 4, resample });
    assert.is(one.varies, resample ? 'workloads' : 'latencies');
    const { low, high } = one.policies[0]!.measures[0]!.value;
    return high - low;
  };
  assert.ok((await spread(true)) > 3 * (await spread(false)));
});

test('savings are marked where the completed work differs by more than 1 %', async () => {
  const both = (more: object): CompareOptions => {
    return { trace, policies: ['reservation', 'notebookos'], config: { ...config, ...more } };
  };
  const lossy = await compare(both({ containerCrashPerDay: 40, retryAborted: false }));
  assert.not(lossy.policies[1]!.isSameWork);
  assert.match(lossy.policies[1]!.remarks.join(), /notebookos did not complete all .* aborted/);
  assert.ok((await compare(both({}))).policies[1]!.isSameWork);
});

test('compare notes oversized cells that were dropped or spread, or else refuses them', async () => {
  const small = { trace, policies: ['lcp'], config: { ...config, gpusPerHost: 4 } };
  const { notes } = await compare({ ...small, config: { ...small.config, oversize: 'drop' } });
  assert.match(notes.join(), /^oversize-dropped: .* % of the GPU-hours .*\(\d+, first: cell /);
  assert.equal((await compare({ trace, policies: ['lcp'], config })).notes, []);
  assert.match((await compare(small)).notes.join(), /^spread: /);
  const kernels = { ...small, policies: ['notebookos'] };
  await refuses(() => compare(kernels), 'trace-oversize', /the largest host has 4 GPUs/);
});

test('options that differ between the policies are named', async () => {
  const { differingOptions } = await compare({ trace, policies, config });
  const rows = new Map(differingOptions!.rows.map(([option, ...values]) => [option, values]));
  assert.equal(rows.get('placement'), ['random', 'random', 'least-loaded']);
  assert.equal(rows.get('replicas'), ['1', '1', '3']);
  assert.not(rows.has('hosts'));
  const one = await compare({ trace, policies: ['lcp'], config });
  assert.is(one.differingOptions, undefined);
});

test('compare with an output folder writes the files of a one-trace experiment', async () => {
  const native = join(SCRATCH, 'native');
  writeNativeTrace(trace, native, {});
  const asked = { trace: { path: native }, policies, config, seeds: 2 };
  const out = join(SCRATCH, 'compared');
  const { policies: compared } = await compare({ ...asked, out });
  const results = rowsOf(join(out, 'results.csv'));
  assert.is(results.length, 1 + 2 * 3);
  assert.is(results[5]![results[0]!.indexOf('policy')], 'notebookos');
  const intervals = rowsOf(join(out, 'intervals.csv'));
  const column = (name: string) => intervals[0]!.indexOf(name);
  const cost = intervals.find(
    (row) => row[column('policy')] === 'notebookos' && row[column('measure')] === 'cost',
  )!;
  assert.is(
    Number(cost[column('difference')]),
    findComparedMeasure(compared[2]!, 'cost').difference.mean,
  );
  await refuses(() => compare({ ...asked, out }), 'file-exists', /a comparison/);

  const page = readFileSync(join(out, 'report.html'), 'utf8');
  for (const policy of policies) assert.match(page, `${policy}</th>`);
  assert.match(page, 'Means over 2 seeds');
  assert.match(page, 'Means over 2 seeds, trace native, cluster 10x8.');
  assert.match(page, 'Seed 1, trace native, cluster 10x8.');
  assert.not.match(page.replaceAll('http://www.w3.org/2000/svg', ''), /https?:|<script|<link|src=/);
  await writeReport(out);
  assert.is(readFileSync(join(out, 'report.html'), 'utf8'), page, 'it can be written again');

  const csv = ['results.csv', 'intervals.csv'].map((name) => readFileSync(join(out, name), 'utf8'));
  const jobs = join(SCRATCH, 'jobs');
  await compare({ ...asked, out: jobs, jobs: 2 });
  assert.equal(
    ['results.csv', 'intervals.csv'].map((name) => readFileSync(join(jobs, name), 'utf8')),
    csv,
  );
  await compare({ ...asked, out, replace: true, policies: ['lcp'] });
  assert.is(readdirSync(join(out, 'runs')).length, 2, 'results of other runs are gone');
});

test('policies that a script has in memory can be compared', async () => {
  const mine = { ...POLICIES['lcp']!, name: 'mine' };
  const out = join(SCRATCH, 'mine');
  const { runs } = await compare({ trace, policies: ['lcp', mine], config, out });
  const summaries = runs.map(({ summary }) => ({ ...summary, policy: '' }));
  assert.equal(summaries[0], summaries[1]);
  assert.ok(existsSync(join(runs[1]!.folder, 'cells.csv')));
});

/** Columns of tables in which each row has the unit that it names, and of names and counts. */
const WITHOUT_UNIT = new Set(
  (
    'run part trace_label policy_label cluster options resample measure unit seeds varies mean ' +
    'low high t_low t_high min max difference difference_low difference_high same_work remark'
  ).split(' '),
);

test('a column name has the same unit and values in every file of a comparison', async () => {
  const out = join(SCRATCH, 'units');
  const { runs } = await compare({ trace, policies: ['reservation', 'lcp'], config, out });
  const columns = Object.values(REPORTS).flat();
  const known = new Set(columns.map(({ name }) => name));
  const files = readdirSync(out, { recursive: true, encoding: 'utf8' });
  const tables = files.filter((name) => /^(runs\/.*|results|intervals)\.csv$/.test(name));
  assert.is(tables.length, 2 + 2 * 6);
  for (const name of tables)
    for (const column of rowsOf(join(out, name))[0]!)
      assert.ok(known.has(column) || WITHOUT_UNIT.has(column), `${name}: ${column}`);
  const [head, ...lines] = rowsOf(join(out, 'intervals.csv'));
  const of = (line: string[], name: string) => line[head!.indexOf(name)]!;
  let found = 0;
  for (const line of lines) {
    const measure = of(line, 'measure');
    assert.is(of(line, 'unit'), unitOf(measure), measure);
    const { summary } = runs.find(({ policy }) => policy === of(line, 'policy'))!;
    if (!(measure in summary)) continue;
    assert.is(Number(of(line, 'mean')), summary[measure], measure);
    found++;
  }
  assert.ok(found > 30, `${found} measures are columns of summary.csv`);
});

test('writeReport writes a page for one run folder, or for a plain folder of runs', async () => {
  const folder = join(SCRATCH, 'several');
  mkdirSync(folder);
  for (const policy of ['lcp', 'reservation'])
    await simulate({ trace, policy, config, out: join(folder, policy) });
  await writeReport(join(folder, 'lcp'));
  assert.match(readFileSync(join(folder, 'lcp', 'report.html'), 'utf8'), /<h1>lcp on /);
  await writeReport(folder);
  const page = readFileSync(join(folder, 'report.html'), 'utf8');
  assert.match(page, /<h1>reservation, lcp on /);
  assert.match(page, trace.hash);
});

test('writeReport refuses a missing, empty or damaged results folder', async () => {
  await refuses(() => writeReport(join(SCRATCH, 'absent')), 'file-not-found', /absent/);
  const empty = join(SCRATCH, 'empty');
  mkdirSync(empty);
  await refuses(() => writeReport(empty), 'run-incomplete', /neither a finished run/);
  assert.not(existsSync(join(empty, 'report.html')));
  const broken = join(SCRATCH, 'broken');
  await simulate({ trace, policy: 'lcp', config, out: broken });
  writeFileSync(join(broken, 'timeline.csv'), 'time_ms,hosts\n1,x\n');
  await refuses(() => writeReport(broken), 'trace-bad-header', /timeline\.csv/);
  rmSync(join(broken, 'run.json'));
  await refuses(() => writeReport(broken), 'run-incomplete', /neither/);
});

test('compare refuses empty, repeated or unknown policies and invalid seeds', async () => {
  await refuses(() => compare({ trace, policies: [] }), 'usage', /no policy/);
  await refuses(() => compare({ trace, policies: ['lcp', 'lcp'] }), 'usage', /lcp is named twice/);
  await refuses(() => compare({ trace, policies: ['lpc'] }), 'policy-unknown', /lpc/);
  await refuses(() => compare({ trace, policies, seeds: 0 }), 'usage', /seeds from 1/);
  await refuses(
    () => compare({ trace, policies, config: { replicas: 3 } }),
    'config-bad-value',
    /reservation does not replicate/,
  );
});

test('tables and warnings use the file name of a policy, or its `name` after a clash', async () => {
  const file = join(SCRATCH, 'reservation.ts');
  const mine = { ...POLICIES['reservation'], name: 'mine' };
  writeFileSync(file, `export default ${JSON.stringify(mine)};`);
  for (const [given, labels] of [
    [[file], ['reservation']],
    [
      ['reservation', file],
      ['reservation', 'mine'],
    ],
  ] as const) {
    const { runs, warnings } = await compare({
      trace: twoPeople(),
      policies: given,
      config: { hosts: 1 },
    });
    assert.equal(
      runs.map(({ policy }) => policy),
      labels,
    );
    assert.equal([...new Set(warnings.map((text) => text.split(':')[0]))], labels);
    assert.is(runs.at(-1)!.summary['policy'], 'mine');
  }
});

test.run();
