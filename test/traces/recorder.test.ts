import { execFileSync } from 'node:child_process';
import { chmodSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { works } from '../cli/here.ts';
import { pythons } from '../live/helper/python.ts';
import { testWithPart } from '../support/skip.ts';
import { put, scratchFolder } from './scratch.ts';

/** Runs one cell for each answer of nvidia-smi, in which PID and CHILD stand for process ids. */
const RUN_CELLS = `
import os, subprocess, sys, time
from pathlib import Path
from IPython.core.interactiveshell import InteractiveShell
shell = InteractiveShell.instance()
shell.safe_execfile('recorder.py', shell.user_ns, raise_exceptions=True)
child = subprocess.Popen(['cat'], stdin=subprocess.PIPE)
logs = lambda: ''.join(path.read_text() for path in Path.home().glob('.nbos-cells/*.jsonl'))
for number, answer in enumerate(sys.argv[1:], 1):
    Path('answer').write_text(answer.replace('PID', str(os.getpid())).replace('CHILD', str(child.pid)))
    shell.run_cell('pass')
    while f'"cell": {number},' not in logs(): time.sleep(0.02)
`;

/** What the driver lists, and the GPUs and MB that the recorder must log for it. */
const CASES = [
  ['PID, a, 5000', 1, 5243],
  ['PID, a, 306\nPID, b, 5000', 1, 5243],
  ['PID, a, 306\nPID, b, 400', 1, 419],
  ['PID, a, 5000\nPID, b, 0\nPID, c, 0', 1, 5243],
  ['PID, a, 0\nPID, b, 0', 0, 0],
  ['PID, a, 9000\nPID, b, 2000', 2, 9437],
  ['PID, a, 700\nCHILD, a, 306\nCHILD, b, 700', 2, 734],
  ['PID, a, [N/A]\n1, b, 9000', 1, 0],
] as const;

const [python] = await pythons();
const missing = python === undefined ? 'python3 with ipykernel is missing' : '';

testWithPart(
  test,
  missing,
  'the recorder does not count a GPU that holds only an empty CUDA context',
  async () => {
    const HOME = scratchFolder();
    put(join(HOME, 'recorder.py'), await works(['trace', 'recorder'], HOME));
    chmodSync(put(join(HOME, 'nvidia-smi'), '#!/bin/sh\ncat "$HOME/answer"\n'), 0o755);
    const PATH = `${HOME}:${process.env['PATH']}`;
    const env = { ...process.env, HOME, PATH, IPYTHONDIR: join(HOME, '.ipython') };
    const words = ['-c', RUN_CELLS, ...CASES.map(([answer]) => answer)];
    execFileSync(python!.path, words, { cwd: HOME, env, timeout: 240_000 });
    const folder = join(HOME, '.nbos-cells');
    const log = readdirSync(folder).find((name) => name.endsWith('.jsonl'))!;
    const lines = readFileSync(join(folder, log), 'utf8').trim().split('\n');
    const rows = lines.map((line) => JSON.parse(line));
    const logged = CASES.map(([answer], at) => {
      const { gpus, gpu_mb } = rows.findLast(({ cell }) => cell === at + 1);
      return [answer, gpus, gpu_mb];
    });
    assert.equal(logged, CASES);
  },
);

test.run();
