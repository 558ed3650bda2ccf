import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { works } from '../cli/here.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { pythonWithTorch } from './device.ts';

/** Prints the cells' outputs. Like a person, it leaves the recorder time for each cell. */
const RUN_CELLS = `
import sys, time
from pathlib import Path
from jupyter_client.manager import start_new_kernel
manager, client = start_new_kernel()
logs = lambda: ''.join(path.read_text() for path in Path.home().glob('.nbos-cells/*.jsonl'))
for number, code in enumerate(sys.argv[1:], 1):
    assert client.execute_interactive(code)['content']['status'] == 'ok'
    while f'"cell": {number},' not in logs(): time.sleep(0.05)
manager.shutdown_kernel()
`;
const CELLS = [
  ['no', "print([name for name in dir() if 'record' in name.lower()], end='')"],
  ['no', '%reset -f\nsum = max = len = "secret"'],
  ['no', 'import torch'],
  ['yes', '%%capture\nweights = torch.ones(25_000_000).cuda()'],
  ['no', 'sum.upper();'],
  ['yes', 'small = torch.ones(2).cuda()'],
] as const;

test('the trace recorder logs a plain kernel invisibly, and nbos plan reads the log', async () => {
  const HOME = scratchFolder();
  const startup = join(HOME, '.ipython/profile_default/startup/nbos_cells.py');
  put(startup, await works(['trace', 'recorder'], HOME));
  const words = ['-c', RUN_CELLS, ...CELLS.map(([, code]) => code)];
  const env = { ...process.env, HOME, IPYTHONDIR: join(HOME, '.ipython') };
  const python = await pythonWithTorch();
  assert.is(execFileSync(python, words, { env, encoding: 'utf8', timeout: 240_000 }), '[]');

  const folder = join(HOME, '.nbos-cells');
  const log = join(folder, readdirSync(folder).find((name) => name.endsWith('.jsonl'))!);
  const text = readFileSync(log, 'utf8');
  assert.not.match(text, /secret|weights|torch/);
  const rows = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  const last = CELLS.map((_, at) => rows.filter(({ cell }) => cell === at + 1).at(-1));
  assert.equal(
    last.map((row) => row.gpu_use),
    CELLS.map(([use]) => use),
  );
  assert.ok(last[4].gpus === 1 && last[4].gpu_mb >= 100, text);
  const plan = ['plan', '--trace', log, '--hosts', '1', '--gpus-per-host', '1', '--seeds', '1'];
  assert.match(await works(plan, HOME), '1 session with 6 cells');
});

test.run();
