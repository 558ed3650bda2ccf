import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { openStore } from '../../../live/stores/open-store.ts';
import { RetryingStore } from '../../../live/stores/retrying-store.ts';
import { matchesNoProxy } from '../../../live/stores/s3-https-agent.ts';
import { testWithPart } from '../../support/skip.ts';

Object.assign(process.env, { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' });
const folder = mkdtempSync(join(tmpdir(), 'nbos-s3-'));
const CERTIFY =
  'req -x509 -newkey ed25519 -nodes -keyout key -out ca -subj /CN=s3 -addext subjectAltName=IP:127.0.0.1';
const made = spawnSync('openssl', CERTIFY.split(' '), { cwd: folder });
const missing = made.status === 0 ? '' : 'there is no openssl';
const servers: Server[] = [];
test.after(() => {
  for (const server of servers) server.close();
  rmSync(folder, { recursive: true });
});

async function portOf(server: Server): Promise<number> {
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

const LISTING = '<Result><Contents><Key>x</Key><Size>5</Size></Contents></Result>';
const withoutLength: RequestListener = ({ url }, response) =>
  response.writeHead(200).end(url!.includes('list-type') ? LISTING : 'hello');

/** The object's text, or the error. */
async function read(endpoint: string, env: Record<string, string>): Promise<string> {
  const store = new RetryingStore(openStore(`s3://b?endpoint=${endpoint}`, env), { tries: 1 });
  const text = await store.readWhole('x', '').then(String, String);
  await store.close();
  return text;
}

test('an answer without Content-Length is read', async () => {
  assert.is(
    await read(`http://127.0.0.1:${await portOf(createServer(withoutLength))}`, {}),
    'hello',
  );
});

testWithPart(test, missing, 'the proxy and the authority of the AWS tools are used', async () => {
  const [key, cert] = ['key', 'ca'].map((name) => readFileSync(join(folder, name)));
  const port = await portOf(createTlsServer({ key, cert }, withoutLength));
  const tunnels: string[] = [];
  const proxy = createServer().on('connect', ({ url, headers }, socket) => {
    if (headers['proxy-authorization'] !== `Basic ${btoa('me:p@ss')}`)
      return void socket.end('HTTP/1.1 407 Log in\r\n\r\n');
    tunnels.push(url!);
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined);
  });
  const [endpoint, address] = [`https://127.0.0.1:${port}`, `127.0.0.1:${await portOf(proxy)}`];
  const [AWS_CA_BUNDLE, HTTPS_PROXY] = [join(folder, 'ca'), `http://me:p%40ss@${address}`];
  assert.is(await read(endpoint, { AWS_CA_BUNDLE }), 'hello');
  assert.is(await read(endpoint, { AWS_CA_BUNDLE, HTTPS_PROXY, NO_PROXY: '127.0.0.1' }), 'hello');
  assert.equal(tunnels, []);
  assert.is(await read(endpoint, { AWS_CA_BUNDLE, HTTPS_PROXY }), 'hello');
  assert.is(tunnels[0], `127.0.0.1:${port}`);
  assert.match(await read(endpoint, { HTTPS_PROXY }), /self.signed/);
  assert.match(await read(endpoint, { HTTPS_PROXY: address }), '(HTTPS_PROXY): it answered 407');
  assert.match(await read(endpoint, { AWS_CA_BUNDLE: folder }).catch(String), 'AWS_CA_BUNDLE: ');
});

test('NO_PROXY names hosts, domains, ports and networks', () => {
  for (const list of ['*', 'a, lab.test', '.LAB.test', '*.lab.test', 's3.lab.test:443'])
    assert.ok(matchesNoProxy(list, 's3.lab.test', 443), list);
  for (const list of ['', 'ab.test', 's3.lab.test:80', '10.0.0.0/8'])
    assert.not.ok(matchesNoProxy(list, 's3.lab.test', 443), list);
  assert.ok(matchesNoProxy('10.0.0.0/8', '10.1.2.3', 443));
  assert.not.ok(matchesNoProxy('10.0.0.0/16', '10.1.2.3', 443));
});

test.run();
