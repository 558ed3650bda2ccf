import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { Router } from 'zeromq';
import { isGatewayListening } from '../../../live/agent/links/is-gateway-listening.ts';

test('a link port answers the probe; a silent or closed port does not', async () => {
  const router = new Router({ linger: 0 });
  await router.bind('tcp://127.0.0.1:*');
  assert.ok(await isGatewayListening(router.lastEndpoint!, 60_000));
  router.close();
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  const endpoint = `tcp://127.0.0.1:${(silent.address() as AddressInfo).port}`;
  assert.not.ok(await isGatewayListening(endpoint, 50));
  await once(silent.close(), 'close');
  assert.not.ok(await isGatewayListening(endpoint, 60_000));
});

test.run();
