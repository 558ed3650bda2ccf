import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const HOUR_MS = 3_600_000;
const folder = scratchFolder();
let files = 0;
const columns = 'submit=submit,duration=run,gpus=gpus';

/** A table of jobs that are submitted `gap` apart and all run for `run`. */
function table(count: number, first: number, gap: number, run: number): string {
  const rows = Array.from({ length: count }, (_, at) => `${first + at * gap},${run},1\n`);
  return put(join(folder, `table${files++}`), `submit,run,gpus\n${rows.join('')}`);
}

/** Hours to the last submission, and of the last run. */
async function hours(path: string, options: LoadOptions = { columns }): Promise<number[]> {
  const { cells } = (await loadTrace(path, options)).trace;
  return [cells.submitMs.at(-1)! / HOUR_MS, cells.durationMs.at(-1)! / HOUR_MS];
}

test('loadTrace infers time units that are plausible for both submit times and durations', async () => {
  assert.equal(await hours(dataFile('sites/muri-ms.csv'), {}), [24, 3]);
  // A month in each unit; in ms the submissions alone would pass for 82 years of seconds.
  for (const perSecond of [1, 1e3, 1e6, 1e9])
    assert.equal(await hours(table(721, 0, 3_600 * perSecond, 7_200 * perSecond)), [720, 2]);
  assert.equal(await hours(table(721, 1.7e9, 3_600, 7_200_000)), [720, 2]);
});

test("a spreadsheet's serial dates are days", async () => {
  const options = { columns: 'submit=submit_time,duration=runtime:s,gpus=gpus' };
  assert.equal(await hours(dataFile('sites/serial-dates.csv'), options), [195, 1]);
  const { trace } = await loadTrace(dataFile('sites/serial-dates.csv'), options);
  assert.is(new Date(trace.originMs).toISOString(), '2024-03-04T09:00:00.000Z');
  assert.equal(await hours(table(3, 45_355.25, 0.5, 0.125)), [24, 3]);
});

test('ambiguous time units are refused with a flag for each possible reading', async () => {
  const flagsOf = async (path: string) => {
    const { hint } = await refuses(
      () => loadTrace(path, { columns }),
      'usage',
      /more than one unit/,
    );
    return hint.match(/--.*/g);
  };
  const long = table(101, 0, 360_000, 360_000);
  assert.equal(await flagsOf(long), ['--time-unit s', '--time-unit ms']);
  assert.equal(await hours(long, { columns, timeUnit: 'ms' }), [10, 0.1]);
  assert.equal(await flagsOf(table(101, 0, 6, 6)), [
    '--time-unit s',
    '--time-unit min',
    '--time-unit h',
  ]);
  const mixed = table(101, 0, 360_000, 720);
  const flag = 'submit=submit:ms,duration=run:s,gpus=gpus';
  assert.equal(await flagsOf(mixed), ['--time-unit s', `--columns ${flag}`]);
  assert.equal(await hours(mixed, { columns: flag }), [10, 0.2]);
});

test('--time-unit takes every unit of --columns', async () => {
  const path = table(2, 0, 3.6e6, 3.6e6);
  for (const timeUnit of ['ns', 'us', 'ms', 's', 'min', 'h', 'd'] as const) {
    const named = `submit=submit:${timeUnit},duration=run:${timeUnit},gpus=gpus`;
    assert.is(
      (await hours(path, { columns, timeUnit }))[1],
      (await hours(path, { columns: named }))[1],
    );
  }
});

test('an explicit unit applies to all time columns, and implausible results get a note', async () => {
  const path = put(join(folder, 'moments'), 'submit,start,end\n0,1,3\n');
  assert.equal(await hours(path, { columns: 'submit=submit:h,start=start,end=end' }), [0, 2]);
  const { notes } = await loadTrace(table(2, 0, 1, 3e10), { columns, timeUnit: 's' });
  assert.match(notes.find(({ code }) => code === 'times-odd')!.message, '951 years');
});

test.run();
