// time-limit: 600 s
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { System } from '../e2e/system.ts';
import { HOSTILE_CELLS, LIES, LYING_RECORDS, TOOLS } from './hostile-cells.ts';

ownCache();

/** Each of its cells may have to say everything again. */
const ENDED_MS = 300_000;
const test = suite<Record<string, never>>('what a kernel says harms that kernel only');
let system: System;

test.before(async () => {
  if (missingKernel === '') system = await System.up(['--hosts', '1', '--replicas', '1']);
});
test.after(async () => {
  if (missingKernel === '') assert.equal(await system.stop(), [], 'processes left behind');
});

for (const [what, code] of Object.entries(HOSTILE_CELLS))
  testWithPart(test as never, missingKernel, what, async () => {
    const { pid } = (await system.status()).gateway;
    const neighbour = await system.notebook();
    const { id } = await system.json<{ id: string }>('/api/kernels', {
      method: 'POST',
      body: JSON.stringify({ name: 'python3', env: { KERNEL_GPUS: '0' } }),
    });
    const hostile = await system.client(id, { takesGarbage: true });
    // Its own client may not understand what it gets: what counts is that the cell has ended.
    const options = { stopOnError: false };
    hostile.execute(TOOLS + code, options);
    // Those after it meet what it left behind.
    const after = what === LYING_RECORDS ? LIES : 2;
    for (let count = 0; count < after; count++) hostile.execute('pass', options);
    const last = join(system.data, `last-${id}`);
    hostile.execute(`open(${JSON.stringify(last)}, 'w').close()`, options);
    await system.until(
      'all its cells have ended',
      async () => {
        const { queue } = await system.kernel(id);
        return existsSync(last) && queue.length === 0;
      },
      ENDED_MS,
    );
    assert.is((await neighbour.client.run('print("well")')).text, 'well\n');
    assert.is((await system.status()).gateway.pid, pid);
    for (const kernel of [id, neighbour.id])
      await system.fetch(`/api/kernels/${kernel}`, { method: 'DELETE' });
  });

test.run();
