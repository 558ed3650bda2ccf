import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { ECHO_SERVER } from './echo-server.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

testWithPart(
  test,
  missingKernel,
  "nbos forward reaches ports of one's own kernel only",
  async () => {
    const system = await System.up([
      ...NO_POOL,
      '--hosts',
      '1',
      '--set',
      'replicas=1',
      '--trust-users',
      ...LONG_HOST_TIMEOUT,
    ]);
    try {
      const { id, client } = await system.notebook();
      const port = /port (\d+)/.exec((await client.run(ECHO_SERVER)).text)![1]!;
      const forward = system.spawn(['forward', id, port]);
      const local = await system.until(
        'it listens',
        async () => /:(\d+) leads/.exec(system.output)?.[1],
      );
      const sent = [randomBytes(2_000_000), randomBytes(1)];
      const echoed = sent.map((bytes) => buffer(connect(Number(local), '127.0.0.1').end(bytes)));
      assert.ok(Buffer.concat(await Promise.all(echoed)).equals(Buffer.concat(sent)));
      forward.kill('SIGINT');
      assert.equal(await once(forward, 'exit'), [0, null]);

      const foreign = await system.nbos(['forward', id, new URL(system.url).port]);
      assert.match(foreign.stderr, 'no process of this kernel listens on it');
      const { token } = JSON.parse(
        (await system.nbos(['token', 'add', 'eve', '--admin', '--json'])).stdout,
      );
      const answer = await fetch(`${system.url}/nbos/kernels/${id}/forward`, {
        method: 'POST',
        headers: { authorization: `token ${token}`, 'content-type': 'application/json' },
        body: JSON.stringify({ step: 'open', port: Number(port) }),
      });
      assert.match(await answer.text(), "only a kernel's owner");
    } finally {
      assert.equal(await system.stop(), []);
    }
  },
);

test.run();
