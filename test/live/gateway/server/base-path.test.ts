import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import { served } from './http-server.ts';

// `/nbos` is also how the admin API begins.
for (const base of ['/team/notebooks', '/nbos'])
  test(`the gateway serves under ${base}, whether or not the proxy strips the prefix`, async () => {
    const origin = 'https://example.org';
    const http = await served({ publicUrl: origin + base, behindProxy: true });
    const top = `http://127.0.0.1:${http.server.port}`;
    const open = async (path: string): Promise<IncomingMessage> => {
      const headers = { 'sec-fetch-mode': 'navigate' };
      return (await once(get(top + path, { headers }), 'response'))[0].resume();
    };
    try {
      assert.is(http.server.url, top + base);
      http.service.folder = http.folder;
      await writeFile(join(http.folder, 'logo-32x32.png'), '');
      assert.is((await open(`${base}?token=t`)).headers.location, `${base}/?token=t`);
      for (const sent of [base, '']) {
        const { headers } = await open(`${sent}/?token=${http.token}`);
        assert.is(headers.location, './');
        const [cookie, ...attributes] = headers['set-cookie']![0]!.split('; ');
        assert.equal(attributes, [`Path=${base}`, 'HttpOnly', 'SameSite=Lax', 'Secure']);
        const ask = (path: string, method = 'GET') =>
          fetch(top + sent + path, { method, headers: { authorization: `token ${http.token}` } });
        for (const path of ['/nbos/status', '/healthz', '/api', '/metrics', '/?a=1'])
          assert.is((await ask(path)).status, 200, path);
        assert.match(
          await (await ask('/api/kernelspecs')).text(),
          `"${base}/kernelspecs/python3/logo`,
        );
        const location = (await ask('/api/kernels', 'POST')).headers.get('location')!;
        assert.ok(location.startsWith(`${base}/api/kernels/`));
        const channels = `${top}${sent}${location.slice(base.length)}/channels`;
        const socket = new WebSocket(channels, { origin, headers: { cookie } });
        await once(socket, 'open');
        socket.terminate();
        const foreign = new WebSocket(channels, {
          origin: 'https://other.org',
          headers: { cookie },
        });
        assert.match((await once(foreign, 'error'))[0].message, '403');
      }
    } finally {
      await http.stop();
    }
  });

test.run();
