import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { longestFirst } from '../../experiments/run/longest-first.ts';
import { PROGRAM } from '../support/program.ts';

const cwd = mkdtempSync(join(tmpdir(), 'nbos-ending-'));
test.after(() => rmSync(cwd, { recursive: true }));

/** Calls the handlers of SIGTERM at an exact point: the first output after the report exists. */
const LATE_SIGNAL = `
const { write } = process.stdout;
process.stdout.write = function (...values) {
  if (require('node:fs').existsSync('out/report.html')) {
    this.write = write;
    if (process.emit('SIGTERM')) this.write('SIGTERM was handled. ');
  }
  return write.apply(this, values);
};`;

test('longestFirst puts slow policies first, and keeps the order of the others', () => {
  const runs = ['lcp', 'fair', 'culling', 'ahead', '/own.ts'].map((policy) => ({ policy }));
  const ordered = longestFirst(runs).map(({ policy }) => policy);
  assert.equal(ordered, ['/own.ts', 'ahead', 'fair', 'lcp', 'culling']);
});

test('an experiment that gets SIGTERM after its last run reports success only', () => {
  const matrix = {
    name: 'late',
    traces: [{ label: 'demo', demo: {} }],
    policies: ['lcp'],
    seeds: 1,
  };
  writeFileSync(join(cwd, 'late.json'), JSON.stringify(matrix));
  writeFileSync(join(cwd, 'signal.cjs'), LATE_SIGNAL);
  const command = [PROGRAM, 'experiment', 'run', 'late.json', '--out', 'out'];
  const words = ['--require', './signal.cjs', ...command];
  const { status, stdout, stderr } = spawnSync(process.execPath, words, { cwd, encoding: 'utf8' });
  assert.is(status, 0, stderr);
  assert.match(stdout, 'SIGTERM was handled');
  assert.not.match(stderr, /interrupted|nothing was finished/);
  assert.ok(existsSync(join(cwd, 'out', 'results.csv')));
});

test.run();
