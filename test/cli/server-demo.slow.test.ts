// time-limit: 600 s
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../support/skip.ts';
import { ended, inFolder, start, works } from './nbos.ts';

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8');

test('the manual has the figures and pictures of `npm start`; `npm run figure` draws them anew', () =>
  inFolder(async (dir) => {
    const { status, stdout: printed, stderr } = await ended(start(['demo', '--server'], dir));
    assert.is(status, 0, stderr);
    const [, result] = printed.split('\n');
    assert.match(read(PROJECT_ROOT, 'README.md').replaceAll('**', ''), result!);
    const rows = printed.split('\n').filter((line) => /\d \[[\d.]+, /.test(line));
    assert.ok(rows.length > 10);
    for (const row of rows)
      assert.match(
        read(PROJECT_ROOT, 'docs/performance.md'),
        `| ${row.split(/ {2,}/).join(' | ')} |`,
      );
    for (const file of [
      'people-errors.svg',
      'people-minutes.svg',
      'day-auto.svg',
      'day-plain-sharing.svg',
    ])
      assert.ok(
        read(dir, 'results/server/figures', file) ===
          read(PROJECT_ROOT, 'experiments/examples', file),
        file,
      );
  }));

test('the report of demo --server ends with the command for the server given by the flags', () =>
  inFolder((dir) => {
    const flags =
      '--profile class --users 3 --gpus 1 --gpu-gb 16 --model-gb 9 --ram-gb 64 --gpu-load 80';
    const printed = works(['demo', ...flags.split(' '), '--days', '2'], dir);
    assert.match(printed, 'on 1 GPU of 16 GB with 64 GB of RAM. We assume models of 9 GB.');
    const page = read(dir, 'results/server/report.html');
    assert.match(page, `npx nbos demo --server ${flags}</code></p></main>`);
    for (const text of ['one lesson for all', '2 GB models', 'without parking'])
      assert.match(page, text);
    assert.match(page, /per user, [1-9]\d* out-of-memory error/);
    assert.is(read(dir, 'results/server/days.csv').trim().split('\n').length, 7);
  }));

test('different seeds simulate different days', () =>
  inFolder((dir) => {
    const days = ['1', '2'].flatMap((seed) => {
      const words = ['demo', '--server', '--users', '2', '--days', '3', '--seed', seed, '--json'];
      return JSON.parse(works(words, dir)).runs.map((run: { seed: number }) => run.seed);
    });
    assert.is(new Set(days).size, 6);
  }));

test.run();
