import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { inflateSync } from 'node:zlib';
import { split } from 'shlex';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { rowsIn } from '../compat/csv.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { refuses, works } from './here.ts';

const cwd = scratchFolder();
const nbos = (line: string): Promise<string> => works(split(line), cwd);
const textOf = (...path: string[]): string => readFileSync(join(cwd, ...path), 'utf8');
const NAME = 'Ours (α ≤ 0.5)';
const COMPARE = `compare --trace t --policies reservation,notebookos --hosts 8 --seeds 3 --resample --name 'notebookos=${NAME}'`;

test.before(async () => {
  await nbos('trace synthesize --sessions 8 --hours 6 --out t');
  await nbos(`${COMPARE} --out c`);
});

/** The character codes, in hexadecimal, that a PDF's embedded fonts map their glyphs to. */
function codesIn(pdf: Buffer): string {
  const streams = pdf.toString('latin1').matchAll(/stream\n(.*?)\nendstream/gs);
  const texts = [...streams].map(([, data]) =>
    inflateSync(Buffer.from(data!, 'latin1')).toString(),
  );
  return texts.filter((text) => text.includes('begincmap')).join();
}

test('report --pdf keeps Greek letters and minus signs, and refuses what the font lacks', async () => {
  await nbos('report c --pdf');
  const codes = (name: string): string => codesIn(readFileSync(join(cwd, 'c/figures', name)));
  for (const code of ['<03b1>', '<2264>']) assert.match(codes('delay-cdf.pdf'), code);
  assert.match(codes('cost-3.pdf'), '<2212>');
  await nbos('compare --trace t --policies lcp --hosts 8 --name lcp=池 --out chinese');
  await refuses(split('report chinese --pdf'), /lacks the characters 池.*--font/, cwd);
});

test('figures name only the load that varies, and a changed figure loses its old PDF', async () => {
  put(join(cwd, 'jobs.csv'), 'at,run,cards\n0,600,2\n60,600,2\n120,300,1\n');
  const run = async (...policies: string[]): Promise<void> => {
    const columns = 'submit=at:s,duration=run:s,gpus=cards';
    const traces = [{ path: 'jobs.csv', import: { columns }, arrivalRate: [0.5, 2] }];
    const clusters = [{ hosts: 1, gpusPerHost: 2, fixed: true }];
    put(join(cwd, 'load.json'), JSON.stringify({ name: 'load', traces, policies, clusters }));
    await nbos('experiment run load.json');
  };
  const has = (name: string): boolean => existsSync(join(cwd, 'results/load/figures', name));
  await run('batch-fcfs');
  const bars = textOf('results/load/figures/settings.svg');
  for (const label of ['>arrival rate 0.5<', '>arrival rate 2<']) assert.match(bars, label);
  assert.match(textOf('results/load/figures/overview.svg'), '>Only arrival rate 0.5<');
  assert.match(textOf('results/load/results.csv'), ',jobs.csv arrivalRate=2,');
  await nbos('report results/load --pdf');
  await run('batch-fcfs');
  assert.ok(has('load.pdf'), 'the figure is the same');
  await run('batch-fcfs', 'batch-easy');
  assert.equal([has('load.svg'), has('load.pdf')], [true, false]);
});

test('report --pdf exports the figures of demo --server', async () => {
  await nbos('demo --server --days 1 --users 4 --out server');
  assert.match(await nbos('report server --pdf'), /day-auto\.pdf.*people-minutes\.pdf/s);
});

test('figures of several seeds say which seeds they show, and the report shows differences', () => {
  assert.match(textOf('c/figures/overview.svg'), 'Means of 3 seeds, with 95 % intervals');
  assert.match(textOf('c/figures/steps.svg'), '± ');
  assert.match(textOf('c/figures/gpus.svg'), 'Only seed 1 of 3');
  const dots = textOf('c/figures/tct-cdf.svg').match(/<circle/g)!;
  assert.is(dots.length, 2 * 3, 'three percentiles of two policies');
  assert.match(textOf('c/report.html'), '<h2>Difference to reservation</h2>');
});

test("intervals.csv has Student's interval of the values in results.csv", () => {
  const isOurs = (row: Record<string, string>): boolean => row['policy'] === 'notebookos';
  const values = rowsIn(join(cwd, 'c/results.csv'))
    .filter(isOurs)
    .map((row) => Number(row['paid_gpu_hours']));
  const mean = values.reduce((a, b) => a + b) / 3;
  const error = Math.sqrt(values.reduce((sum, each) => sum + (each - mean) ** 2, 0) / 2 / 3);
  const row = rowsIn(join(cwd, 'c/intervals.csv')).find(
    (each) => isOurs(each) && each['measure'] === 'paid_gpu_hours',
  )!;
  assert.ok(Math.abs((Number(row['high']) - mean) / error - 4.3027) < 1e-3);
});

test("a report's commands can be pasted into a shell", async () => {
  const { settings, runs } = JSON.parse(textOf('c/report.json'));
  assert.equal(split(settings[0][1]), ['nbos', ...split(`${COMPARE} --out c`)]);
  assert.match(textOf('c/report.html'), `npx nbos view ${runs[1]}`);
  assert.is(JSON.parse(textOf('c', runs[1], 'run.json')).policy, 'notebookos');
  await refuses(['view', put(join(cwd, 'jobs.csv'), '')], /is a file; .*nbos simulate/, cwd);
});

test('compare gives the same results with and without workers', async () => {
  const [alone, parallel] = [
    await nbos(`${COMPARE} --jobs 0 --json`),
    await nbos(`${COMPARE} --jobs 2 --json`),
  ];
  assert.is(parallel, alone);
  const oversize = 'compare --trace t --policies reservation,fair --gpus-per-host 0 --jobs 2';
  await refuses(split(oversize), /^trace-oversize/, cwd);
});

test('no lower bound is shown where cells share GPUs, and no bar exceeds its value', async () => {
  await nbos('trace synthesize --profile class-lesson --users 12 --hours 24 --out lesson');
  const server = '--trace lesson --scenario fixed --hosts 1 --gpus-per-host 2';
  const table = await nbos(`compare ${server} --policies plain-sharing,shared --out shared`);
  const summary = await nbos(`simulate ${server} --policy shared`);
  assert.not.match(table + summary + textOf('shared/report.html'), /lower.bound|oracle/);
  assert.match(textOf('c/figures/overview.svg'), 'lower bound');
  const bars = textOf('shared/figures/overview.svg').matchAll(/<rect fill=[^>]* width="([\d.]+)"/g);
  const [paid, otherPaid, busy, otherBusy] = [...bars].map(([, width]) => Number(width));
  assert.ok(busy! <= paid! && otherBusy! <= otherPaid!);
});

test.run();
