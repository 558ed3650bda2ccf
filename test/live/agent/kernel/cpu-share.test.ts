import { type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { KernelCpuPriority, NICE_VALUES } from '../../../../live/agent/kernel/cpu-priority.ts';
import { skipAloud } from '../../../support/skip.ts';
import { eventually } from '../../protocol/wire/eventually.ts';

const NAME = 'the session of a standby gives way to those of cells, and gets its share back';

if (existsSync('/proc/self/autogroup'))
  test(NAME, async () => {
    const child = spawn('sleep', ['60'], { detached: true, stdio: 'ignore' });
    await once(child, 'spawn');
    const share = new KernelCpuPriority(child.pid!, () => child.exitCode === null);
    const session = (): string =>
      readFileSync(`/proc/${child.pid}/autogroup`, 'utf8').trim().split(' ').pop()!;
    try {
      await eventually(() => session() === '5');
      share.set(NICE_VALUES.later);
      await eventually(() => session() === '10');
      share.set(NICE_VALUES.cells);
      await eventually(() => session() === '5');
      assert.is(getPriority(child.pid), NICE_VALUES.cells);
    } finally {
      child.kill();
    }
  });
else skipAloud(test, NAME, 'this system does not share its CPU among sessions');

const FIRST = 'a service of root comes before kernels; what a terminal has started does not';

/** nice value of the session of a new process that put its session first */
async function askedFirst(options: SpawnOptions): Promise<string> {
  const module = new URL('../../../../live/launch/raise-cpu-priority.js', import.meta.url).href;
  const code = `(await import('${module}')).raiseSessionPriority();
    console.log((await import('node:fs')).readFileSync('/proc/self/autogroup', 'utf8'))`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], options);
  let text = '';
  child.stdout!.on('data', (piece: Buffer) => {
    text += piece.toString();
  });
  await once(child, 'close');
  return text.trim().split(' ').pop()!;
}

if (existsSync('/proc/self/autogroup') && process.getuid?.() === 0)
  test(FIRST, async () => {
    const own = readFileSync('/proc/self/autogroup', 'utf8').trim().split(' ').pop();
    assert.is(await askedFirst({ detached: true }), '-10');
    assert.is(await askedFirst({}), own);
  });
else skipAloud(test, FIRST, 'only root may put a session first, on a system that has them');

test.run();
