import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROGRAM } from '../support/program.ts';
import { refuses, works } from './here.ts';
import { inFolder } from './nbos.ts';

const YEAR_S = 31_557_600;

/** The options that name a table of jobs with these durations, all submitted at once. */
function jobs(folder: string, durations: readonly number[]): string[] {
  const path = join(folder, `jobs${durations.length}.csv`);
  writeFileSync(path, `submit,duration,gpus\n${durations.map((each) => `0,${each},8\n`).join('')}`);
  return ['--trace', path, '--columns', 'submit=submit:s,duration=duration:s,gpus=gpus'];
}

test('too many seeds, workers or years are refused before the work begins', () =>
  inFolder(async (folder) => {
    for (const command of ['compare', 'plan', 'fidelity x', 'experiment run paper'])
      await refuses([...command.split(' '), '--seeds', '100000000'], /--seeds: .* to 100000,/);
    await refuses(['compare', '--jobs', '100000'], /--jobs: .* to 4096,/);
    const words = ['simulate', ...jobs(folder, [1_000 * YEAR_S]), '--policy', 'notebookos'];
    await refuses([...words, '--quiet'], /^trace-too-long: .* at most 200 /);
    await works([...words, '--until', '1h']);
  }));

test('timeline.csv covers a long run in few rows, and says so', () =>
  inFolder(async (folder) => {
    // On one host, the queue of the second run lasts ten times as long as its trace.
    for (const [count, maxRows] of [
      [1, 1_000],
      [10, 1_700],
    ] as const) {
      const out = join(folder, `run${count}`);
      const trace = jobs(folder, new Array(count).fill(YEAR_S / 10));
      const cluster = ['--policy', 'batch-fcfs', '--hosts', '1', '--set', 'timelineRows=1000'];
      const printed = await works(['simulate', ...trace, ...cluster, '--out', out, '--json']);
      assert.match(JSON.parse(printed).warnings.join(), /timeline.csv has rows up to .* apart/);
      const rows = readFileSync(join(out, 'timeline.csv'), 'utf8').trim().split('\n').slice(1);
      assert.ok(rows.length <= maxRows, `${rows.length} rows`);
      assert.ok(Number.parseInt(rows.at(-1)!, 10) > 0.95 * count * YEAR_S * 100, rows.at(-1));
    }
  }));

test('running out of memory is reported without a stack trace, also from a worker', () =>
  inFolder((folder) => {
    const policy = join(folder, 'hungry.mjs');
    const complains = (greed: string, expected: RegExp, ...words: string[]): void => {
      const base = new URL('../../core/policies/index.js', import.meta.url);
      const source = `import { POLICIES } from '${base}';\nconst kept = [];\n${greed}\n`;
      writeFileSync(policy, `${source}export default { ...POLICIES.reservation, name: 'hungry' };`);
      const all = [PROGRAM, ...words, ...jobs(folder, [60]), '--quiet'];
      const env = { ...process.env, NODE_OPTIONS: '--max-old-space-size=200' };
      const { status, stderr } = spawnSync(process.execPath, all, { env, encoding: 'utf8' });
      assert.is(status, 1, stderr);
      assert.not.match(stderr, /bug:|\n +at |FATAL/);
      assert.match(stderr, expected, stderr);
    };
    const heap = /out-of-memory: .* heap of 200 MB.*--max-old-space-size=400/;
    const grow = 'kept.push(new Array(2 ** 18).fill(0))';
    // After the wait the command's poll is overdue, so it runs while the trace is read.
    const slowly = `globalThis.kept = kept;
      for (let count = 0; count < 80; count++) ${grow};
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);`;
    complains(slowly, heap, 'simulate', '--policy', policy);
    const atOnce = `while (process.send) ${grow};`;
    complains(atOnce, heap, 'compare', '--policies', policy, '--jobs', '1');
    const refused = 'process.nextTick(() => new ArrayBuffer(2 ** 52));';
    complains(refused, /^out-of-memory: /, 'simulate', '--policy', policy);
  }));

test.run();
