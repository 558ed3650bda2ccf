import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { KernelProcess, startTime } from '../../../live/agent/kernel/os-process.ts';
import { testWithPart } from '../../skip.ts';
import { eventually } from '../wire/eventually.ts';

test('a process whose pid file cannot be written is not left running', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'nbos-process-'));
  mkdirSync(join(directory, 'pid'));
  const exits: string[] = [];
  const outcome = await KernelProcess.start({
    ...{ argv: ['/bin/sleep', '20'], env: {}, cwd: directory, reached: [], directory },
    ...{ niced: false, pooled: false, logBytes: 1_000 },
    onExit: (exit) => exits.push(exit),
  }).catch((error) => error);
  rmSync(directory, { recursive: true });
  assert.instance(outcome, Error);
  assert.match(exits.join(), /ended by NotebookOS/);
});

const missing = existsSync('/proc/self/stat') ? '' : 'there is no /proc';

testWithPart(test, missing, 'a pause includes programs in sessions of their own', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'nbos-process-'));
  const script = `setsid sh -c 'setsid sh -c "echo \\$\\$ >new; mv new child; exec sleep 100" & wait' & wait`;
  const kernel = await KernelProcess.start({
    ...{ argv: ['/bin/sh', '-c', script], env: { PATH: process.env['PATH']! }, cwd: directory },
    ...{ reached: [], directory, niced: false, pooled: false, logBytes: 1_000 },
    onExit: () => {},
  });
  try {
    await eventually(() => existsSync(join(directory, 'child')));
    const child = Number(readFileSync(join(directory, 'child'), 'utf8'));
    const isStopped = (): boolean => /\) T /.test(readFileSync(`/proc/${child}/stat`, 'utf8'));
    kernel.pause();
    await eventually(isStopped);
    kernel.resume();
    await eventually(() => !isStopped());
    kernel.pause();
    await kernel.kill();
    await eventually(async () => (await startTime(child)) === '');
  } finally {
    await kernel.kill();
    rmSync(directory, { recursive: true });
  }
});

test.run();
