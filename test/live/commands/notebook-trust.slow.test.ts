import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keepingTrust } from '../../../cli/live/inspect/notebook-trust.ts';
import { testWithPart } from '../../skip.ts';

const test = suite('trust in notebooks');
const folder = mkdtempSync(join(tmpdir(), 'nbos-trust-'));
const file = join(folder, 'a.ipynb');
const before = process.env['JUPYTER_DATA_DIR'];
test.before(() => {
  process.env['JUPYTER_DATA_DIR'] = folder;
});
test.after(() => {
  if (before === undefined) delete process.env['JUPYTER_DATA_DIR'];
  else process.env['JUPYTER_DATA_DIR'] = before;
  rmSync(folder, { recursive: true, force: true });
});

const python = (code: string): string =>
  spawnSync('python3', ['-c', `from nbformat import read, sign\n${code}`, file]).stdout.toString();
const missing = python('print("there")') === '' ? 'no python3 with nbformat' : '';

const isTrusted = (): boolean =>
  python(`print(sign.NotebookNotary().check_signature(read(${JSON.stringify(file)}, 4)))`) ===
  'True\n';

function write(text: string): void {
  const output = { output_type: 'display_data', data: { 'text/html': text }, metadata: {} };
  const cell = { cell_type: 'code', id: 'a', source: '', metadata: {}, execution_count: 1 };
  const cells = [{ ...cell, outputs: [output] }];
  writeFileSync(file, JSON.stringify({ nbformat: 4, nbformat_minor: 5, metadata: {}, cells }));
}

testWithPart(test, missing, 'a notebook is trusted after a change when it was before', async () => {
  write('of a stranger');
  assert.ok(await keepingTrust(file, async () => write('changed')));
  assert.not(isTrusted());
  python(`sign.NotebookNotary().sign(read(${JSON.stringify(file)}, 4))`);
  assert.ok(isTrusted());
  assert.ok(await keepingTrust(file, async () => write('changed again')));
  assert.ok(isTrusted());
});

test('without Jupyter nobody knows', async () => {
  let changes = 0;
  assert.not(await keepingTrust(join(folder, 'none.ipynb'), async () => void changes++));
  assert.is(changes, 1);
});

test.run();
