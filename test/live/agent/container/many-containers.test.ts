import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { inspect } from 'node:util';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { createEngineClient } from '../../../../live/agent/container/engine-client.ts';

test('a request does not turn the sockets of other containers into text', async () => {
  const server = createServer((request, response) => request.url === '/_ping' && response.end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const seen = { sockets: 0, inspected: 0 };
  subscribe('net.client.socket', (message) => {
    seen.sockets++;
    const { socket } = message as { socket: object };
    Object.assign(socket, { [inspect.custom]: () => ++seen.inspected });
  });
  const engine = createEngineClient(
    `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`,
    {},
  );
  const waits = Promise.allSettled(['a', 'b'].map((id) => engine.exitCode(id)));
  await engine.ask('a ping', (docker) => docker.ping());
  server.close().closeAllConnections();
  await waits;
  assert.equal(seen, { sockets: 3, inspected: 0 });
});

test.run();
