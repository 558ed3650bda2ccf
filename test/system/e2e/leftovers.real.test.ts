import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { TORCH_PYTHON } from '../../live/helper/python.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { MovableClock } from './movable-clock.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const GRAPH = 'import os, torch\nw = torch.ones(2, requires_grad=True); loss = (w * w).sum()';
const MINUTE_IN_DAYS = 1 / 1440;
const missing = existsSync(TORCH_PYTHON) ? '' : 'no Python with PyTorch: .ci/install cuda';

ownCache();

testWithPart(
  test,
  missing,
  'a leftover holds a drain up for ten minutes, and no sleep',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-leftovers-'));
    const clock = new MovableClock(folder);
    const words = ['--hosts', '2', '--python', TORCH_PYTHON, ...NO_POOL, ...LONG_HOST_TIMEOUT];
    const system = await System.up(words, undefined, clock.prefix);
    try {
      const { id, client } = await system.notebook();
      const pid = async (): Promise<string> => (await client.run('print(os.getpid())')).text;
      await client.run(GRAPH);
      assert.is((await system.nbos(['sleep', id])).stderr, '');

      await client.run(GRAPH);
      const before = await pid();
      const { replicas, saving } = await system.until('the cell is saved', async () => {
        const kernel = await system.kernel(id);
        return kernel.saving?.state !== 'lagging' && kernel;
      });
      assert.match(`${saving!.state} ${saving!.reason}`, /^caveats loss: graph/);
      const { host } = replicas[0]!;
      assert.is((await system.nbos(['hosts', 'drain', host])).status, 0);
      clock.pass(9 * MINUTE_IN_DAYS);
      await system.until(
        'time has passed',
        async () => (await system.kernel(id)).idleMs! > 480_000,
      );
      assert.is(await pid(), before);

      clock.pass(2 * MINUTE_IN_DAYS);
      await system.until('it has moved', async () =>
        (await system.kernel(id)).replicas.every((each) => each.host !== host),
      );
      assert.is((await client.run('print(loss.item())')).text, '2.0\n');
      assert.match(
        String((await client.run('loss.backward()')).reply['evalue']),
        'Run cell [2] again',
      );
    } finally {
      await system.stop();
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

test.run();
