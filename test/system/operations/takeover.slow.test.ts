import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { Pair, type Place } from './pair.ts';

ownCache();
const test = suite('takeover');

testWithPart(test, missingKernel, 'a second gateway takes cells and settings over', async () => {
  const pair = new Pair();
  const { system } = pair;
  let left: unknown[] = [];
  try {
    await pair.start();
    const [first, second] = pair.gateways as [Place, Place];
    const { id, client } = await system.notebook();
    await client.run('x = 40');
    await pair.untilWaits(second, first);

    const code = 'import time\nprint("begun")\ntime.sleep(3)\nx += 1\nprint(x)';
    const running = client.execute(code);
    await client.printed('begun\n');
    const drained = await system.fetch('/nbos/hosts/h4/drain', { method: 'POST' });
    assert.is(drained.status, 200);
    const { token } = await system.json<{ token: string }>('/nbos/tokens', {
      method: 'POST',
      body: JSON.stringify({ name: 'ann' }),
    });
    const again = await pair.failOver(id, client.session, 1);
    assert.is((await again.run('print(x + 1)')).text, '42\n');
    assert.is((await again.follow(running.msgId).done)['status'], 'ok');
    const asAnn = await fetch(`${second.url}/api/kernels`, {
      headers: { authorization: `token ${token}` },
    });
    assert.is(asAnn.status, 200);
    await system.untilAvailable('h4 is drained', async () =>
      (await system.status()).hosts.some((host) => host.id === 'h4' && host.state === 'drained'),
    );

    pair.gateway(0);
    await pair.untilWaits(first, second);
    assert.is((await again.run('print(x)')).text, '41\n');

    // A gateway that hangs for a while still believes that it leads when it goes on.
    const { pid } = (await system.status()).gateway;
    const third = await pair.failOver(id, client.session, 0, 'SIGSTOP');
    assert.is((await third.run('x += 1\nprint(x)')).text, '42\n');
    process.kill(pid, 'SIGCONT');
    await pair.untilWaits(second, first);
    assert.is((await third.run('print(x)')).text, '42\n');
  } finally {
    left = await pair.stop();
  }
  assert.equal(left, [], 'left behind');
});

test.run();
