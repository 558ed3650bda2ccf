import { once } from 'node:events';
import { createServer, get, type IncomingMessage } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { AdminService } from '../../../../live/gateway/admin.ts';
import { headersForApp } from '../../../../live/gateway/server/app-proxy/headers.ts';
import { parseProxyTarget } from '../../../../live/gateway/server/app-proxy/proxy-target.ts';
import { findFreePort } from '../../../../live/protocol/wire/free-port.ts';
import { LIST_PORTS_PSEUDO_PORT } from '../../../../live/protocol/wire/port-forward.ts';
import { FakeAdmin, type Served, served } from './http-server.ts';

type Headers = Record<string, string>;
const OPENED = { 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
/** The second is as a host of 0.5.0 lists it. */
const PORTS = [
  [5000, 'mlflow [network]'],
  [6006, 'tensorboard'],
];

/** Ann's app, which answers with the headers that it gets. */
const echo = createServer(({ headers }, response) => response.end(JSON.stringify(headers)));
let site: Served;
let origin: string;
let app: string;
let ann: Headers;

/** Stands in for a host, on which every port of a kernel leads to `echo`. */
function forwarder(): AdminService['forward'] {
  const links: { stream: Readable | Socket; chunks: AsyncIterator<Buffer> }[] = [];
  return async (_kernel, _user, step) => {
    if (step.step === 'open') {
      const stream =
        step.port === LIST_PORTS_PSEUDO_PORT
          ? Readable.from([Buffer.from(JSON.stringify(PORTS))])
          : connect((echo.address() as AddressInfo).port, '127.0.0.1');
      return {
        connection: String(links.push({ stream, chunks: stream[Symbol.asyncIterator]() }) - 1),
      };
    }
    const { stream, chunks } = links[Number(step.connection)]!;
    if (step.step === 'read')
      return { data: (await chunks.next()).value?.toString('base64') ?? null };
    if (step.step === 'write') (stream as Socket).write(Buffer.from(step.data, 'base64'));
    else stream.destroy();
    return {};
  };
}

async function ask(url: string, headers: Headers) {
  const [response] = (await once(get(url, { headers }), 'response')) as [IncomingMessage];
  const cookie = response.headers['set-cookie']?.[0]?.split(';')[0] ?? '';
  return {
    status: response.statusCode,
    cookie,
    next: response.headers.location!,
    body: await text(response),
  };
}

async function addUser(name: string): Promise<Headers> {
  const { token } = await (
    await site.ask('/nbos/tokens', { method: 'POST', json: { name } })
  ).json();
  return { authorization: `token ${token}` };
}

/** The link with ann's ticket, and the cookie of the browser that has asked for it. */
async function ticket(): Promise<{ link: string; cookie: string }> {
  const { next, cookie } = await ask(app, OPENED);
  return { link: (await ask(next, ann)).next, cookie };
}

const seenByApp = async (headers: Headers): Promise<Headers> =>
  JSON.parse((await ask(app, headers)).body);

test.before(async () => {
  await once(echo.listen(0, '127.0.0.1'), 'listening');
  const appPort = await findFreePort();
  site = await served({ appPort, admin: Object.assign(new FakeAdmin(), { forward: forwarder() }) });
  origin = `http://127.0.0.1:${appPort}`;
  app = `${origin}/proxy/5000/`;
  ann = await addUser('ann');
  await site.ask('/api/kernels', { method: 'POST', headers: ann, json: { path: 'ann/a.ipynb' } });
});
test.after(async () => {
  await site.stop();
  echo.close().closeAllConnections();
});

test('no login cookie and no token reaches an app', async () => {
  const login = await ask(`${site.server.url}/?${ann['authorization']!.replace(' ', '=')}`, OPENED);
  assert.match(login.cookie, /^nbos-/);
  const { link, cookie } = await ticket();
  const visit = await ask(link, { ...OPENED, cookie });
  const all = `${login.cookie}; own=1; ${visit.cookie}; __Host-nbos-apps-1=a; jupyterhub-session-id=b`;
  const seen = await seenByApp({ ...ann, cookie: all });
  assert.equal([seen['cookie'], seen['authorization']], ['own=1', undefined]);
});

test("a user never gets the open connection to another's app", async () => {
  const bob = await addUser('bob');
  assert.is((await ask(app, ann)).status, 200);
  assert.is((await ask(app, bob)).status, 404);
});

test('a ticket works once, and only in the browser that has asked for it', async () => {
  const own = await ticket();
  for (const cookieOf of [
    () => '',
    () => own.cookie,
    (real: string) => real.replace(/=.*/, '=guess'),
  ]) {
    const { link, cookie } = await ticket();
    assert.is((await ask(link, { ...OPENED, cookie: cookieOf(cookie) })).status, 403);
  }
  for (const status of [307, 403])
    assert.is((await ask(own.link, { ...OPENED, cookie: own.cookie })).status, status);
});

test('the app proxy rewrites Host, Origin and Referer to localhost, and refuses other origins', async () => {
  const seen = await seenByApp({ ...ann, origin, referer: `${app}runs?a=1` });
  assert.equal(
    [seen['host'], seen['origin'], seen['referer'], `http://${seen['x-forwarded-host']}`],
    ['localhost:5000', 'http://localhost:5000', 'http://localhost:5000/runs?a=1', origin],
  );
  for (const foreign of [site.server.url, 'http://localhost:5000', 'null'])
    assert.is((await ask(app, { ...ann, origin: foreign })).status, 403);
});

test('with TLS, the origin has the scheme that the app is told of', () => {
  const secure = { origin: 'https://example.org:8444' };
  const seen = headersForApp(secure, {
    ...secure,
    gateway: '',
    target: parseProxyTarget('/proxy/2718/')!,
  });
  assert.equal([seen.origin, seen['x-forwarded-proto']], ['https://localhost:2718', 'https']);
});

test('the list says whose a port is, and who else reaches it', async () => {
  const ports: Headers[] = await (await site.ask('/nbos/apps', { headers: ann })).json();
  assert.equal(
    ports.map(({ program, title, reach }) => [program, title, reach]),
    [
      ['mlflow', 'ann/a.ipynb', 'network'],
      ['tensorboard', 'ann/a.ipynb', undefined],
    ],
  );
});

test('an error is a page in a tab, and plain for programs', async () => {
  for (const url of [`${origin}/nothing`, `${site.server.url}/nothing`]) {
    const { status, body } = await ask(url, { ...ann, ...OPENED });
    assert.is(status, 404);
    assert.match(body, 'did not open</h1>');
    assert.not.match((await ask(url, ann)).body, '<');
  }
});

test.run();
