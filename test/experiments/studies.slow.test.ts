// time-limit: 600 s
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { OPTIONS } from '../../core/config/options.ts';
import { findStudy, STUDIES } from '../../experiments/builtin/index.ts';
import { sensitivityVariations } from '../../experiments/builtin/sensitivity-variations.ts';
import { parseExperiment } from '../../experiments/matrix/matrix.ts';
import { distinctRunsOf, planMatrices } from '../../experiments/matrix/plan.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { writeReport } from '../../experiments/report/report.ts';
import { type Study, studyOf } from '../../experiments/report/study.ts';
import { runExperiment } from '../../experiments/run/runner.ts';
import { dataFile, refuses, scratchFolder } from '../traces/scratch.ts';
import { finalFiles } from './fakes.ts';

const SCRATCH = scratchFolder();
const WORKLOAD = { profile: 'adobe-15s', sessions: 20, hours: 6 } as const;

test('with the real simulator, parallel jobs and shards give the same files as one process', async () => {
  const matrix = parseExperiment(
    {
      name: 'small',
      traces: [{ path: dataFile('tiresias-small.csv') }, { synthesize: WORKLOAD }],
      policies: ['reservation', { policy: 'notebookos', replicas: 5 }],
      clusters: [{ hosts: 6 }],
      seeds: 2,
      resample: true,
    },
    'small.json',
    '/',
  );
  const study = studyOf(matrix, 'small.json');
  const alone = join(SCRATCH, 'alone');
  await runExperiment(study, { out: alone });
  const files = finalFiles(alone);
  assert.ok(files['report.html']!.includes('<figure'));
  assert.ok(Object.keys(files).includes('figures/delay-cdf.svg'));
  await writeReport(alone);
  assert.equal(finalFiles(alone), files, 'the report can be written again from what is there');
  const jobs = join(SCRATCH, 'jobs');
  await runExperiment(study, { out: jobs, jobs: 2 });
  assert.equal(finalFiles(jobs), files);
  const shards = join(SCRATCH, 'shards');
  await runExperiment(study, { out: shards, shard: { index: 2, count: 2 } });
  await runExperiment(study, { out: shards, shard: { index: 1, count: 2 } });
  assert.equal(finalFiles(shards), files);
});

test('every built-in experiment can be planned', async () => {
  for (const name of Object.keys(STUDIES)) {
    const study = findStudy(name, { seeds: 2 });
    const points = await planMatrices(study.matrices);
    assert.ok(distinctRunsOf(points).length > 20, name);
    assert.is(study.command, `nbos experiment run ${name} --seeds 2`);
  }
});

test('the paper experiment has at least 20 resampled seeds and every way to split sessions', () => {
  const { matrices } = findStudy('paper');
  const excerpt = matrices.find(({ name }) => name === 'excerpt')!;
  assert.ok(excerpt.seeds.length >= 20 && excerpt.resample);
  assert.is(matrices.find(({ name }) => name === 'cuts')!.traces.length, 4 * 3 * 2);
});

test('the workloads of the paper experiment build, with and without split sessions', async () => {
  for (const { name, traces, resample } of findStudy('paper').matrices)
    for (const { label, spec } of new Set([traces[0]!, traces.at(-1)!])) {
      const { cells } = await buildTrace(spec, 1, resample);
      assert.ok(cells.count > 300, `${name}, ${label}: ${cells.count} cells`);
    }
});

/** All parts of a study, each on a workload of a few cells, under the labels of its own ones. */
function onFewCells(study: Study): Study {
  const spec = { path: dataFile('tiresias-small.csv') };
  const matrices = study.matrices.map((each) => {
    return { ...each, traces: each.traces.map(({ label }) => ({ label, spec })) };
  });
  return { ...study, matrices };
}

test('the paper experiment prints the published figures beside the simulated ones', async () => {
  const out = join(SCRATCH, 'paper');
  const study = onFewCells(findStudy('paper', { seeds: 1 }));
  const { remarks } = await runExperiment(study, { out, jobs: 2 });
  const lines = readFileSync(join(out, 'paper.csv'), 'utf8').trimEnd().split('\n');
  const paper = lines.slice(1).map((line) => line.split(','));
  const rowOf = (figure: string) => paper.find(([name]) => name === figure)!;
  assert.is(rowOf('Executions that got GPUs immediately')[3], '0.896');
  assert.is(rowOf('Executions that reused the executor')[3], '0.8945');
  assert.match(lines.find((line) => line.includes('notebookos,GPU-hours'))!, /,1187\.66,/);
  assert.match(remarks.join('\n'), /notebookos saves .* to .* GPU-hours .* depending on where/);
  const page = readFileSync(join(out, 'report.html'), 'utf8');
  assert.match(page, /class="result">Matches the paper[^<]* Does not match: [^<]*GPU-hours saved/);
  const savings = readFileSync(join(out, 'savings.csv'), 'utf8').trimEnd().split('\n');
  assert.is(savings.length, 1 + 24 * 2 * 3);
});

test('the frontier experiment marks exactly the Pareto-optimal settings of each policy', async () => {
  const study = findStudy('frontier', { seeds: 1 });
  const traces = [{ label: 'small', spec: { synthesize: { ...WORKLOAD, sessions: 12 } } }];
  const out = join(SCRATCH, 'frontier');
  await runExperiment(
    { ...study, matrices: study.matrices.map((each) => ({ ...each, traces })) },
    { out },
  );
  const files = finalFiles(out);
  assert.match(files['figures/frontier.svg']!, /lower bound: \d+/);
  const rows = files['frontier.csv']!.trim().split('\n').slice(1);
  const settings = rows.map((row) => {
    const [policy, , isUnbeaten, , hours, , p99] = row.split(',');
    return { policy, isUnbeaten: isUnbeaten === '1', hours: Number(hours), p99: Number(p99) };
  });
  assert.ok(settings.some(({ isUnbeaten }) => !isUnbeaten));
  for (const own of settings) {
    const better = settings.filter(
      (other) => other.policy === own.policy && other.hours <= own.hours && other.p99 <= own.p99,
    );
    if (own.isUnbeaten)
      assert.ok(better.every(({ hours, p99 }) => hours === own.hours && p99 === own.p99));
    assert.ok(better.some(({ isUnbeaten }) => isUnbeaten));
  }
});

test('scenarios compares each policy with culling-saved on the same cluster', async () => {
  const study = findStudy('scenarios', { seeds: 1 });
  const traces = [{ label: 'small', spec: { synthesize: { ...WORKLOAD, sessions: 12 } } }];
  const matrices = study.matrices.map((each) => ({
    ...each,
    traces,
    clusters: each.clusters.slice(-2),
  }));
  const out = join(SCRATCH, 'scenarios');
  await runExperiment({ ...study, matrices }, { out });
  const table = finalFiles(out)['scenarios.csv']!;
  for (const name of ['cloud', 'paper']) assert.match(table, `\n${name},culling-saved,1,1,`);
  assert.match(
    finalFiles(out)['report.html']!,
    /class="result">Against culling-saved, the GPU-hours.*<figure.*pooled p99/s,
  );
  assert.throws(() => findStudy('models', { scenario: 'cloud' }), /belongs to the experiment/);
});

test('the map experiment reports the winner or a tie for each cluster', async () => {
  // In a class this small, chance decides a single day.
  const study = findStudy('map', { seeds: 8 });
  const spec = { synthesize: { profile: 'class', sessions: 6, hours: 2 } } as const;
  const matrices = study.matrices.slice(2).map((each) => ({
    ...each,
    traces: [{ label: 'small class', spec }],
    clusters: each.clusters.slice(0, 1),
    // A GPU that takes an hour to free makes sharing lose.
    options: [
      { label: 'usual', config: {} },
      ...(each.name === 'map'
        ? [
            {
              label: 'slow',
              config: {
                parkMs: 3_600_000,
                gpuContextMb: 9_000,
                gpusPerHost: 1,
                timeSliceMs: 0,
                queueOrder: 'fifo' as const,
              },
            },
          ]
        : []),
    ],
  }));
  const out = join(SCRATCH, 'map');
  const { rows, remarks } = await runExperiment({ ...study, matrices }, { out });
  for (const { config, summary } of rows.filter(({ policy }) => policy.label === 'auto'))
    assert.is(summary['policy'], config.fixed ? 'shared' : 'ahead');
  const text = remarks.join('\n');
  assert.match(text, /GPU, small class, slow .* yes$/m);
  assert.match(text, /GPU, small class, usual .*×\) *$/m);
  assert.match(text, /above, MISSED/);
  // With the usual options, auto has half the mean loss, but the days do not support that.
  assert.match(finalFiles(out)['report.html']!, /GPU, usual: tie;.*GPU, slow: plain-sharing;/);
});

test('the study of sharing judges its goals, and reports a miss', async () => {
  const study = findStudy('sharing', { seeds: 1 });
  const spec = { synthesize: { profile: 'class', sessions: 2, hours: 2 } } as const;
  const matrices = study.matrices.map((each, at) => ({
    ...each,
    traces: [{ label: at === 0 ? 'class-lesson' : `pair ${at}`, spec }],
  }));
  const { remarks } = await runExperiment(
    { ...study, matrices },
    { out: join(SCRATCH, 'sharing') },
  );
  const text = remarks.join('\n');
  // Two people on four GPUs leave a scheduler nothing to gain.
  assert.match(text, /fewer minutes lost. Found: 0.00 errors a day against 0.00, .*, MISSED/);
  assert.match(text, /minutes lost \(pair 2, the driver cannot park\). Found: [\d.]+, met/);
  assert.match(text, /^pair 3, the driver cannot park +1 +\d/m);
});

test('sensitivityVariations varies each uncertain default up and down, and no other option', () => {
  const variations = sensitivityVariations();
  for (const [name, option] of Object.entries(OPTIONS)) {
    const mine = variations.filter((variation) => variation.option === name);
    const isDoubtful = option.source === 'guess' || option.source === 'summary';
    const value: unknown = option.default;
    const isNothing = value === 0 || (Array.isArray(value) && value.length === 0);
    if (!isDoubtful || isNothing) assert.equal(mine, [], name);
    else if (typeof value === 'boolean') assert.is(mine.length, 1, name);
    else if (typeof value === 'number' && 'max' in option && value === option.max)
      assert.is(mine.length, 1, `${name} cannot be doubled`);
    else assert.is(mine.length, 2, `${name} is halved and doubled`);
  }
  const sigma = variations.filter(({ option }) => option === 'stateSigma');
  assert.equal(
    sigma.map(({ config }) => config.stateSigma),
    [0.495, 1.98],
  );
});

test('findStudy refuses an unknown experiment with a suggestion, and misplaced flags', async () => {
  const wrong = await refuses(() => findStudy('papr'), 'experiment-invalid', /"papr"/);
  assert.is(wrong.hint, 'Did you mean paper?');
  await refuses(() => findStudy('no/such.json'), 'file-not-found', /no\/such\.json/);
  await refuses(() => findStudy('paper', { trace: 'no.csv' }), 'file-not-found', /no\.csv/);
  const example = join(SCRATCH, 'x.json');
  await refuses(() => findStudy(example, { seeds: 2 }), 'usage', /--trace and --seeds belong to/);
});

test.run();
