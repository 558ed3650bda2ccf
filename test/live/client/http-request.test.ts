import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { AdminClient } from '../../../live/client/admin-client.ts';

const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
  if (request.url === '/moved') response.writeHead(308, { location: '/echo' }).end();
  else if (request.url === '/echo') request.pipe(response);
  else response.write('{', () => request.url === '/cut' && response.destroy());
});

function client(scheme = 'http'): AdminClient {
  const { port } = server.address() as AddressInfo;
  return new AdminClient({ url: `${scheme}://127.0.0.1:${port}`, token: '' });
}

test.before(async () => void (await once(server.listen(0, '127.0.0.1'), 'listening')));
test.after(() => server.close().closeAllConnections());

test('a body arrives whole, also after a redirect', async () => {
  const body = '€'.repeat(50_000);
  assert.is(await client().json('/echo', { method: 'DELETE', body }), body);
  assert.is(await client().json('/moved', { method: 'PUT', body: '€' }), '€');
});

test('an answer that stalls or breaks off, and a wrong scheme, are explained', async () => {
  assert.match(await client().send('/stall', { timeoutMs: 50 }).catch(String), 'answer in time');
  assert.match(await client().send('/cut').catch(String), 'nothing answers at');
  assert.match(await client('https').send('/echo').catch(String), 'does not speak TLS');
});

test.run();
