import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { clusterLabelOfConfig, parseExperiment } from '../../experiments/matrix/matrix.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { studyOf } from '../../experiments/report/study.ts';
import { runExperiment } from '../../experiments/run/runner.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { parseConfig } from '../../util/config/config.ts';
import { rowsOf } from '../traces/rows.ts';
import { put, refuses, scratchFolder } from '../traces/scratch.ts';

const HOUR_MS = 3_600_000;
const folder = scratchFolder();
const columns = 'submit=at:h,duration=run:h,user=user';
/** Four jobs of an hour, one every two hours. */
const path = put(join(folder, 'jobs.csv'), 'at,run,user\n0,1,a\n2,1,a\n4,1,b\n6,1,b\n');

function experiment(arrivalRate: unknown): ReturnType<typeof parseExperiment> {
  const value = {
    name: 'load',
    traces: [{ label: 'jobs', path, import: { columns }, arrivalRate }],
    policies: ['batch-fcfs'],
    clusters: [{ hosts: 1, gpusPerHost: 1, fixed: true, ideal: true }],
    seeds: 2,
  };
  return parseExperiment(value, 'load.json', folder);
}

test('loadTrace with arrivalRate moves whole sessions, and keeps their run times and pauses', async () => {
  const { trace } = await loadTrace(path, {
    columns,
    sessions: 'users',
    startPadMs: 0,
    arrivalRate: 4,
  });
  const hours = rowsOf(trace).map(({ startMs, endMs, cells }) =>
    [startMs, ...cells.flatMap(([submitMs, runMs]) => [submitMs!, runMs!]), endMs].map(
      (ms) => ms / HOUR_MS,
    ),
  );
  assert.equal(hours, [
    [0, 0, 1, 2, 1, 3],
    [1, 1, 1, 3, 1, 4],
  ]);
});

test("an experiment's arrivalRate gives the same trace as --arrival-rate", async () => {
  const built = await buildTrace(experiment(3).traces[0]!.spec, 1, false);
  assert.is(built.hash, (await loadTrace(path, { columns, arrivalRate: 3 })).trace.hash);
});

test('parseExperiment refuses arrival rates of 0, none, and one that is listed twice', async () => {
  for (const rates of [0, [1, 0], [], 'fast'])
    await refuses(() => experiment(rates), 'experiment-invalid', /arrivalRate.*expected a factor/);
  await refuses(() => experiment([2, 2]), 'experiment-invalid', /appears twice/);
});

test('an experiment with a list of arrival rates tabulates and draws the waits of a queue', async () => {
  const out = join(folder, 'load');
  const { remarks } = await runExperiment(studyOf(experiment([1, 2, 4]), 'load.json'), {
    out,
    jobs: 0,
  });
  assert.is(remarks.filter((remark) => remark.includes('times-assumed')).length, 1);
  const rows: Record<string, string>[] = parse(readFileSync(join(out, 'intervals.csv')), {
    columns: true,
  });
  const waits = rows
    .filter(({ measure }) => measure === 'delay_mean_ms')
    .map((row) => [row['arrival_rate'], Math.round(Number(row['mean']) / 60_000)]);
  // At four times the rate, the jobs arrive every 30 minutes and wait 0, 30, 60 and 90.
  assert.equal(waits, [
    ['1', 0],
    ['2', 0],
    ['4', 45],
  ]);
  assert.match(
    readFileSync(join(out, 'figures', 'load.svg'), 'utf8'),
    /minutes at the right end: batch-fcfs 45/,
  );
});

test('the figures of a load experiment show the rate of its headline, and no empty panels', async () => {
  const out = join(folder, 'headline');
  const value = {
    name: 'headline',
    traces: [{ path, import: { columns }, arrivalRate: [1, 4] }],
    policies: ['batch-fcfs', 'batch-easy'].map((policy, at) => ({
      policy,
      label: policy,
      hosts: 1 + at,
    })),
    clusters: [{ gpusPerHost: 1, fixed: true }],
    seeds: 2,
  };
  await runExperiment(studyOf(parseExperiment(value, 'load.json', folder), 'load.json'), {
    out,
    jobs: 0,
  });
  const figure = (name: string): string => readFileSync(join(out, 'figures', name), 'utf8');
  assert.match(figure('overview.svg'), 'Only arrival rate 4');
  assert.not.match(readdirSync(join(out, 'figures')).join(), /subscription|settings-4/);
  // At the rate 1 both policies wait alike, so their dots would hide each other if not shifted.
  const shifts = figure('load.svg').match(/translate\([-\d.]+(?=[^>]*><circle)/g);
  assert.is(new Set(shifts).size, 2);
});

test("a cluster's label counts the GPUs of its host types", () => {
  const labelOf = (...gpus: number[]): string => {
    const hostTypes = gpus.map((each, at) => ({ name: `t${at}`, gpus: each, maxHosts: 4 }));
    return clusterLabelOfConfig(parseConfig({ hosts: 6, fixed: true, hostTypes }, 'test'));
  };
  assert.equal([labelOf(4, 4), labelOf(8, 2)], ['6x4 fixed', '4x8+2x2 fixed']);
});

test('a load experiment labels every rate, uses a readable unit, and has one note on late work', async () => {
  const out = join(folder, 'overload');
  const study = studyOf(experiment([0.5, 1, 2, 4, 8]), 'load.json');
  const { remarks } = await runExperiment(study, { out, jobs: 0 });
  const late = remarks.filter((remark) => remark.includes('could not keep up'));
  assert.is(late.length, 1);
  assert.match(late[0]!, /^arrival rate 8: .* batch-fcfs in 2 of the 5 settings\.$/);
  const read = (name: string): string => readFileSync(join(out, name), 'utf8');
  for (const rate of [0.5, 1, 2, 4, 8]) assert.match(read('figures/load.svg'), `>${rate}</text>`);
  assert.match(read('figures/settings-2.svg'), />(minutes|hours)[^<]*<\/text>/);
  assert.match(read('intervals.csv'), ',wait_max_ms,');
});

test.run();
