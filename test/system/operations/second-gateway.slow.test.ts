import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

ownCache();
const test = suite('second gateway');

testWithPart(
  test,
  missingKernel,
  'a gateway in an empty folder goes on from a backup',
  async () => {
    const system = await System.up([...NO_POOL, '--split', '--hosts', '3', '--trust-users']);
    const folder = mkdtempSync(join(tmpdir(), 'nbos-second-'));
    const [file, data] = [join(folder, 'backup'), join(folder, 'data')];
    let left: unknown[] = [];
    try {
      const { id, client } = await system.notebook();
      await client.run('x = 40');
      const added = await system.json<{ token: string }>('/nbos/tokens', {
        method: 'POST',
        body: JSON.stringify({ name: 'ann' }),
      });
      assert.is((await system.nbos(['backup', file, '--data', system.data])).status, 0);
      await client.run('x += 1');
      const { gateway } = await system.status();
      system.kill(gateway.pid);
      await system.until('it is gone', () =>
        system.fetch('/healthz').then(
          () => false,
          () => true,
        ),
      );

      const restored = await system.nbos(['restore', file, '--data', data]);
      assert.is(restored.status, 0, restored.stderr);
      system.spawn(['gateway', '--data', data]);
      await system.untilAvailable(
        'the second one serves',
        async () => (await system.fetch('/healthz')).ok,
      );
      const again = await system.client(id);
      assert.is((await again.run('print(x + 1)')).text, '42\n');
      const authorization = `token ${added.token}`;
      const asAnn = await fetch(`${system.url}/api/kernels`, { headers: { authorization } });
      assert.equal([asAnn.status, await asAnn.json()], [200, []]);
    } finally {
      left = await system.stop();
      rmSync(folder, { recursive: true, force: true });
    }
    assert.equal(left, [], 'left behind');
  },
);

test.run();
