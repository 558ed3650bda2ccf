import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { WatchingPage } from '../../support/watching-page.ts';
import { runProgram } from '../clients/python.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';
import { NO_OPENSSL, RUN_CELL, writeCertificate } from './kit.ts';
import { missingNginx, startNginx } from './nginx.ts';

testWithPart(
  test,
  missingNginx || NO_OPENSSL || missingKernel,
  "the manual's nginx configuration passes cells, large notebooks, cookies and a page's updates",
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nbos-nginx-'));
    const workspace = join(folder, 'workspace');
    mkdirSync(workspace);
    writeCertificate(folder, '127.0.0.1');
    const certificate = join(folder, 'cert.pem');
    const port = await findFreePort();
    const url = `https://127.0.0.1:${port}/notebooks`;
    const system = await System.up([
      ...NO_POOL,
      ...['--hosts', '1', '--replicas', '1', '--workspace', workspace, ...LONG_HOST_TIMEOUT],
      ...['--behind-proxy', '--url', url],
    ]);
    const nginx = startNginx(folder, port, new URL(system.url).origin);
    const ask = async (method: string, path: string, body?: object): Promise<IncomingMessage> => {
      const headers = path.includes('?token=')
        ? { 'sec-fetch-mode': 'navigate' }
        : { authorization: `token ${system.token}` };
      const asked = request(url + path, { method, headers, ca: readFileSync(certificate) });
      const [response] = await once(asked.end(JSON.stringify(body)), 'response');
      return response.resume();
    };
    try {
      await system.untilAvailable(
        'nginx serves',
        async () => (await ask('GET', '/api')).statusCode === 200,
      );
      const env = { NODE_EXTRA_CA_CERTS: certificate, NBOS_URL: url, NBOS_TOKEN: system.token };
      const cell = await runProgram(process.execPath, [RUN_CELL, 'print(6 * 7)'], { env });
      assert.match(cell.output, / 42\n$/);

      // As large as the gateway takes by default.
      const data = Buffer.alloc(47 << 20, 'x');
      const file = { type: 'file', format: 'base64', content: data.toString('base64') };
      assert.is((await ask('PUT', '/api/contents/large.bin', file)).statusCode, 201);
      assert.ok(readFileSync(join(workspace, 'large.bin')).equals(data));

      const cookie = String((await ask('GET', `/?token=${system.token}`)).headers['set-cookie']);
      assert.match(cookie, /; Path=\/notebooks/);
      assert.match(cookie, /; Secure/);

      const headers = { cookie: cookie.split(';')[0]!, origin: new URL(url).origin };
      const browser = { headers, ca: readFileSync(certificate) };
      const page = await WatchingPage.open(url, browser, ['file:large.bin']);
      await page.until('file:large.bin', (stamp) => stamp !== '');
      rmSync(join(workspace, 'large.bin'));
      await page.until('file:large.bin', (stamp) => stamp === '');
    } finally {
      nginx.kill('SIGKILL');
      assert.equal(await system.stop(), []);
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

test.run();
