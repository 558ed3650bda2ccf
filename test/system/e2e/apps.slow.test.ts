import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, get, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { checkAppUrl } from '../../../live/gateway/server/app-proxy/addresses.ts';
import type { ListeningPort } from '../../../live/protocol/api/apps.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';
import { echoingSocket, webApp } from './web-app.ts';

type Headers = Record<string, string>;
const OPENED = { 'sec-fetch-mode': 'navigate' };

let system: System;
let port: number;
/** the address of ann's app, which runs as a job */
let app: string;
let ann: Headers;
const check = (name: string, body: () => Promise<void>) =>
  testWithPart(test, missingKernel, name, body);

/** Unlike `fetch`, this sends any header, and follows no redirect. */
async function ask(url: string, headers: Headers = {}) {
  const [response] = (await once(get(url, { headers }), 'response')) as [IncomingMessage];
  const cookie = response.headers['set-cookie']?.[0]?.split(';')[0] ?? '';
  const { statusCode: status, headers: all } = response;
  return { status, all, cookie, next: all.location!, body: await text(response) };
}

async function addUser(name: string, admin = false): Promise<Headers> {
  const body = JSON.stringify({ name, admin });
  const { token } = await system.json<{ token: string }>('/nbos/tokens', { method: 'POST', body });
  return { authorization: `token ${token}` };
}

const listed = async (user: Headers): Promise<ListeningPort[]> =>
  JSON.parse((await ask(`${system.url}/nbos/apps`, user)).body);

async function startJob(code: string, at: number): Promise<string> {
  const body = JSON.stringify({ gpus: 0, cpus: 0.1, command: ['python', '-c', code] });
  await fetch(`${system.url}/nbos/jobs`, { method: 'POST', headers: ann, body });
  await system.until('it listens', async () =>
    (await listed(ann)).some((each) => each.port === at),
  );
  return (await ask(`${system.url}/proxy/${at}/`, ann)).next;
}

/** The last link on a browser's way in, and the cookie that it has by then. */
async function ticket(): Promise<[string, Headers]> {
  const { next, cookie } = await ask(app, OPENED);
  return [(await ask(next, ann)).next, { ...OPENED, cookie }];
}

async function visit(): Promise<Headers> {
  return { cookie: (await ask(...(await ticket()))).cookie };
}

test.before(async () => {
  if (missingKernel) return;
  system = await System.up(['--hosts', '1', '--trust-users', ...NO_POOL, ...LONG_HOST_TIMEOUT]);
  ann = await addUser('ann');
  port = await findFreePort();
  app = await startJob(`${webApp(port)}\nserver.wait()`, port);
});
test.after(async () => void (await system?.stop()));

check("a job's app has another origin, and passes large bodies and many requests", async () => {
  assert.is.not(new URL(app).origin, system.url);
  assert.equal(
    (await listed(ann)).map((each) => [each.port, each.reach]),
    [[port, 'host']],
  );
  const body = randomBytes(3_000_000);
  const echoed = await fetch(app, { method: 'POST', headers: ann, body });
  assert.ok(body.equals(Buffer.from(await echoed.arrayBuffer())));
  const pages = await Promise.all(Array.from({ length: 60 }, (_, at) => ask(app + at, ann)));
  for (const [at, page] of pages.entries()) assert.match(page.body, `app at /${at} `);
  assert.is((await ask(`${app}?location=/login`, ann)).next, `/proxy/${port}/login`);
  assert.is(
    (await ask(new URL('/a.css', app).href, { referer: app })).next,
    `/proxy/${port}/a.css`,
  );
  assert.is((await ask(new URL('/api/me', app).href, ann)).status, 404);
});

check('only the owner can reach an app, and ports of other processes give 404', async () => {
  const boss = await addUser('boss', true);
  assert.equal(
    [(await ask(app, ann)).status, (await ask(app, boss)).status, (await ask(app)).status],
    [200, 404, 403],
  );
  assert.equal(await listed(boss), []);
  assert.match(await echoingSocket(app, boss).then(String, String), '404');
  const other = await findFreePort();
  const server = createServer((_, response) => response.end()).listen(other, '127.0.0.1');
  const { status } = await ask(new URL(`/proxy/${other}/`, app).href, ann);
  server.close();
  assert.is(status, 404);
});

check('a proxied app can neither read nor overwrite the login cookie or token', async () => {
  const { cookie } = await visit();
  const { body } = await ask(app, {
    cookie: `nbos-1=login; own=1; ${cookie}`,
    referer: `${system.url}/t/login`,
  });
  assert.match(body, "'Cookie': 'own=1'");
  assert.not.match(body, 'login');
  assert.not.match((await ask(app, ann)).body, 'token');
  assert.not.match((await ask(app, { ...ann, cookie: cookie! })).body, 'token');
  assert.not.match(
    (await ask(`${system.url}/proxy/${port}/?${ann['authorization']!.replace(' ', '=')}`)).next,
    'token',
  );
  for (const header of [
    'set-cookie=nbos-1=x',
    'set-cookie==nbos-1=x',
    'clear-site-data=x',
    'x-accel-redirect=x',
    'access-control-allow-origin=x',
  ])
    assert.is((await ask(`${app}?${header}`, ann)).all[header.split('=')[0]!], undefined, header);
  assert.is((await ask(`${app}?set-cookie=own=2`, ann)).cookie, 'own=2');
  assert.is((await ask(`${system.url}/api/me`, { cookie: cookie! })).status, 403);
});

check('a ticket works once, and only in the browser that has asked for it', async () => {
  const [link, browser] = await ticket();
  const [second] = await ticket();
  assert.is((await ask(second, browser)).status, 403);
  assert.equal([(await ask(link, browser)).status, (await ask(link, browser)).status], [307, 403]);
});

check('requests of other sites and for other host names are refused', async () => {
  const browser = await visit();
  for (const more of [
    { 'sec-fetch-site': 'same-site' },
    { origin: system.url },
    { host: 'example.org' },
  ])
    assert.is((await ask(app, { ...browser, ...more })).status, 403);
  assert.is((await ask(app, { ...browser, host: new URL(system.url).host })).status, 421);
});

check('an app that speaks no proper HTTP gets a 502', async () => {
  const answers = [
    'nonsense',
    'HTTP/1.1 001 x',
    'HTTP/1.1 101 x',
    'HTTP/1.1 101 x\r\nConnection: upgrade\r\nUpgrade: websocket',
  ];
  const at = await findFreePort();
  const code = `import socket
server = socket.create_server(('127.0.0.1', ${at}))
while True:
    with server.accept()[0] as link:
        answer = ${JSON.stringify(answers)}[int(link.recv(9999)[5:6])]
        link.sendall(answer.encode() + b'\\r\\n\\r\\n')`;
  const broken = await startJob(code, at);
  for (const [number, answer] of answers.entries())
    assert.is((await ask(broken + number, ann)).status, 502, answer);
});

for (const [method, path] of [
  ['POST', 'sign-out'],
  ['DELETE', 'tokens/ann'],
] as const)
  check(`${method} /nbos/${path} ends a visit and its WebSockets`, async () => {
    const browser = await visit();
    const closed = once(await echoingSocket(app, browser), 'close');
    if (method === 'POST') await fetch(`${system.url}/nbos/${path}`, { method, headers: ann });
    else await system.json(`/nbos/${path}`, { method });
    await closed;
    assert.is((await ask(app, browser)).status, 403);
  });

test("apps cannot be given the gateway's origin", () => {
  const site = { host: '', publicUrl: 'https://example.org/gpu' };
  checkAppUrl({ ...site, appUrl: 'https://apps.example.org' });
  for (const appUrl of [
    'https://EXAMPLE.org:443',
    'https://example.org/apps',
    'http://apps.example.org',
    'apps',
  ])
    assert.throws(() => checkAppUrl({ ...site, appUrl }), /--app-url/);
});

test.run();
