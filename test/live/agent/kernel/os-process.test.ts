import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { LocalKernelProcess } from '../../../../live/agent/kernel/local/os-process.ts';

test('a process whose pid file cannot be written is not left running', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'nbos-process-'));
  mkdirSync(join(directory, 'pid'));
  const exits: string[] = [];
  const outcome = await LocalKernelProcess.start({
    argv: ['/bin/sleep', '20'],
    env: {},
    cwd: directory,
    reached: [],
    directory,
    niced: false,
    pooled: false,
    logBytes: 1_000,
    onExit: (exit) => exits.push(exit),
  }).catch((error) => error);
  rmSync(directory, { recursive: true });
  assert.instance(outcome, Error);
  assert.match(exits.join(), /ended by NotebookOS/);
});

test.run();
