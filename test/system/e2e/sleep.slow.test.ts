import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { statusText } from '../../../cli/live/inspect/status-text.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { System } from './system.ts';

const SOON = ['standbyWarmMin=0.01', 'forgetAfterDays=0.00005'];

ownCache();
const test = suite('sleep');
const what =
  'a notebook that nobody uses gives up its processes, then its hosts, and loses nothing';

testWithPart(test, missingKernel, what, async () => {
  const options = SOON.flatMap((option) => ['--set', option]);
  const system = await System.up(['--hosts', '3', ...options]);
  let left: unknown[] = [];
  try {
    const { id, client } = await system.notebook();
    await client.run('import math\nx = list(range(1000))\ndef f(a):\n    return a + 1');
    // A generator cannot be saved, but one that is used up must not keep the kernel awake.
    await client.run('used = (a for a in x)\ntotal = sum(used)');
    const sleeps = async (replicas: number): Promise<boolean> => {
      const kernel = await system.kernel(id);
      const isAtRest = kernel.replicas.every(
        ({ process, pid }) => process === 'resting' && pid === 0,
      );
      return kernel.state === 'asleep' && isAtRest && kernel.replicas.length === replicas;
    };
    // Not by a short `hibernateAfterMin`: on a busy machine that would cut an answer off.
    const sleep = () => system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
    await sleep();
    await system.until('it sleeps', () => sleeps(3));
    const probeCode = 'x.append(f(1))\nprint(len(x), round(math.pi, 2))';
    assert.is((await client.run(probeCode)).text, '1001 3.14\n');

    // The store forgets what the hosts believe to be saved.
    await system.until('it is saved', async () => (await system.kernel(id)).store?.saved === true);
    rmSync(join(system.data, 'store', 'kernels', id), { recursive: true });
    client.close();
    await sleep();
    await system.until('no host has a log of it', () => sleeps(0));
    assert.match(statusText(await system.status()), /hibernated .* only there/);
    const again = await system.client(id);
    // JupyterLab takes an answer only once the kernel has also said that it is idle.
    const asked = await again.ask('shell', 'inspect_request', { code: 'x', cursor_pos: 1 });
    assert.is(asked.content['found'], true);
    await again.next(
      ({ parent_header: { msg_id }, content }) =>
        msg_id === asked.parent_header.msg_id && content['execution_state'] === 'idle',
    );
    assert.is((await again.run(probeCode)).text, '1002 3.14\n');
    again.close();
  } finally {
    left = await system.stop();
  }
  assert.equal(left, [], 'left behind');
});

test.run();
