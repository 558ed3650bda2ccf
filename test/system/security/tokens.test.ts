import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { type IncomingMessage, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import { openUserTokenStore, pathSecretOfToken } from '../../../live/gateway/users/user-tokens.ts';
import { fetched, type Served, served } from '../../live/gateway/server/http-server.ts';

/** Somebody who has no token, or has found one where it was left. */
const test = suite('tokens');
const PAGE = { 'sec-fetch-mode': 'navigate', 'sec-fetch-site': 'none' };
let http: Served;

test.before.each(async () => {
  http = await served();
});
test.after.each(() => http.stop());

const bearing = (token: string) => ({ headers: { authorization: `token ${token}` } });

interface Sent {
  method?: string;
  headers?: Record<string, string>;
}

/** A request with just these headers, which `fetch` does not send as they are. */
async function answerTo(path: string, sent: Sent = {}, on = http): Promise<IncomingMessage> {
  const { port } = on.server;
  const [answer] = await once(
    request({ host: '127.0.0.1', port, path, ...sent }).end(),
    'response',
  );
  answer.resume();
  return answer;
}

async function statusOf(path: string, sent: Sent = {}, on = http): Promise<number> {
  return (await answerTo(path, sent, on)).statusCode!;
}

/** What a WebSocket is answered with; 101 when it is opened. */
async function statusOfSocket(path: string, headers: Record<string, string>): Promise<number> {
  const socket = new WebSocket(http.server.url.replace('http', 'ws') + path, { headers });
  socket.on('error', () => undefined);
  const refused = once(socket, 'unexpected-response').then(([, response]) => {
    response.resume();
    return response.statusCode as number;
  });
  const status = await Promise.race([refused, once(socket, 'open').then(() => 101)]);
  socket.terminate();
  return status;
}

/** Opens an address that holds a secret as a browser does. */
async function cookieFrom(path: string): Promise<{ cookie: string; location: string }> {
  const { statusCode, headers } = await answerTo(path, { headers: PAGE });
  assert.is(statusCode, 303);
  const [set = ''] = headers['set-cookie'] ?? [];
  assert.match(set, /; HttpOnly; SameSite=Lax$/);
  return { cookie: set.split(';')[0]!, location: headers.location! };
}

test('repeated wrong guesses of a user-chosen token are throttled with 429 per network', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'nbos-guesses-'));
  const { users } = await openUserTokenStore(folder, 'hunter22');
  const { token } = await users.add('ann', false);
  const proxied = await served({ users, behindProxy: true });
  const from = (address: string, secret: string, path = '/api') =>
    statusOf(
      path,
      { headers: { authorization: `token ${secret}`, 'x-forwarded-for': `1.1.1.1, ${address}` } },
      proxied,
    );
  try {
    assert.is(await from('9.9.9.9', 'hunter22'), 200);
    // A client that was not told of a new token asks on with the old one.
    for (let times = 0; times < 50; times++) assert.is(await from('9.9.9.9', 'old'), 403);
    assert.is(await from('9.9.9.9', 'hunter22'), 200);
    for (let guess = 0; guess < 20; guess++) await from('9.9.9.9', `hunter${guess}`);
    for (let guess = 20; guess < 32; guess++)
      await from('9.9.9.9', '', `/t/${pathSecretOfToken(`hunter${guess}`)}/api`);
    assert.is(await from('9.9.9.9', 'hunter22'), 429);
    assert.is(await from('9.9.9.9', '', `/t/${pathSecretOfToken('hunter22')}/api`), 429);
    assert.is(await from('9.9.9.9', 'hunter33'), 429);
    assert.is(await from('9.9.9.9', token), 200, 'nobody finds that one out');
    assert.is(await from('9.9.9.8', 'hunter22'), 200, 'others are not concerned');
    const network = '2001:db8:0:1';
    for (let guess = 0; guess < 32; guess++) await from(`${network}::${guess}`, `x${guess}`);
    assert.is(await from(`${network}:5:6:7:8`, 'hunter22'), 429);
    assert.is(await from('2001:db8:0:2::1', 'hunter22'), 200);
  } finally {
    await proxied.stop();
    await rm(folder, { recursive: true });
  }
});

test('a browser keeps no token in its address; plain clients are served as they ask', async () => {
  const { token } = http;
  const secret = `/t/${pathSecretOfToken(token)}`;
  const all = {
    [`/api/contents/a%20b?TOKEN=${token}&content=0&token=${token}`]:
      '/api/contents/a%20b?content=0',
    [`${secret}/api/status`]: '/api/status',
    [`/?token=${token}`]: '/',
    [secret]: '/',
    [`//evil.example/?token=${token}`]: '//evil.example/',
  };
  for (const [address, clean] of Object.entries(all)) {
    const { cookie, location } = await cookieFrom(address);
    // As seen through a proxy that serves the gateway below a path.
    const seen = new URL(location, `https://proxy/nbos${address}`);
    assert.is(seen.href, `https://proxy/nbos${clean}`);
    assert.not.ok(cookie.includes(token));
    assert.is(await statusOf('/api', { headers: { ...PAGE, cookie } }), 200);
  }
  assert.is(await statusOf(`/api?token=${token}`), 200);
  assert.is(await statusOf(`${secret}/api`), 200);
  const answer = await http.ask('/api');
  assert.is(answer.headers.get('set-cookie'), null);
  assert.is(answer.headers.get('referrer-policy'), 'same-origin');
});

test("another site's page cannot use the cookie", async () => {
  const { cookie } = await cookieFrom(`/?token=${http.token}`);
  const { id } = await (await http.ask('/api/kernels', { method: 'POST' })).json();
  const make = (headers: Record<string, string>) =>
    statusOf('/api/kernels', { method: 'POST', headers: { cookie, ...headers } });
  assert.is(await make({ 'sec-fetch-site': 'same-origin' }), 201);
  assert.is(await make({ origin: http.server.url }), 201);
  for (const site of ['cross-site', 'same-site', 'none'])
    assert.is(await make({ 'sec-fetch-site': site, origin: http.server.url }), 403, site);
  for (const origin of ['http://evil.example', 'null', `${http.server.url}.evil.example`])
    assert.is(await make({ origin }), 403, origin);
  assert.is(await make({}), 403);
  assert.is(await make({ 'sec-fetch-mode': 'navigate', 'sec-fetch-site': 'cross-site' }), 403);
  const change = (path: string, site: string) =>
    statusOf(path, { method: 'POST', headers: { cookie, 'sec-fetch-site': site } });
  assert.is(await change(`/nbos/kernels/${id}/sleep`, 'same-origin'), 204);
  for (const path of ['sleep', 'migrate'])
    assert.is(await change(`/nbos/kernels/${id}/${path}`, 'cross-site'), 403, path);
  assert.equal(http.admin.sent, [id]);
  const image = { cookie, 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'no-cors' };
  assert.is(await statusOf('/api/contents', { headers: image }), 403);
  const channels = `/api/kernels/${id}/channels`;
  assert.is(await statusOfSocket(channels, { cookie, origin: http.server.url }), 101);
  assert.is(await statusOfSocket(channels, { cookie, origin: 'http://evil.example' }), 403);
  assert.is(await statusOfSocket(channels, { cookie }), 403);
});

test('a cookie cannot be made, prolonged, or used after its token', async () => {
  const { token } = await http.users.add('ann', false);
  const { cookie } = await cookieFrom(`/?token=${token}`);
  const opens = (text: string) => statusOf('/api', { headers: { ...PAGE, cookie: text } });
  const [name, value] = cookie.split('=') as [string, string];
  const [, end, code] = value.split('~') as [string, string, string];
  assert.is(await opens(cookie), 200);
  const later = String(Number(end) + 1);
  for (const forged of [`admin~${end}~${code}`, `ann~${later}~${code}`, `ann~${end}~`, '', '~~'])
    assert.is(await opens(`${name}=${forged}`), 403, forged);
  await http.users.remove('ann');
  assert.is(await opens(cookie), 403);
  await http.users.add('ann', false);
  assert.is(await opens(cookie), 403);
});

test('a token that has ended opens nothing, and its connections are closed', async () => {
  const keys = await mkdtemp(join(tmpdir(), 'nbos-ended-'));
  const { token } = await (await openUserTokenStore(keys)).users.add('ann', false);
  const file = join(keys, 'tokens.json');
  const stored = JSON.parse(await readFile(file, 'utf8'));
  stored.tokens[1].endsAt = new Date(Date.now() + 3_000).toISOString();
  await writeFile(file, JSON.stringify(stored));
  const late = await served({ users: (await openUserTokenStore(keys)).users });
  try {
    const make = { method: 'POST', ...bearing(token) };
    const { id } = await (await fetched(`${late.server.url}/api/kernels`, make)).json();
    const address = `${late.server.url.replace('http', 'ws')}/api/kernels/${id}/channels`;
    const socket = new WebSocket(address, bearing(token));
    const [code] = await once(socket, 'close');
    assert.is(code, 1011);
    const refused = await fetched(`${late.server.url}/api`, bearing(token));
    assert.is(refused.status, 403);
    assert.match((await refused.json()).message, /token of ann expired on/);
  } finally {
    await late.stop();
    await rm(keys, { recursive: true });
  }
});

test('no secret is in the log, whatever becomes of the request', async () => {
  const { token, log } = http;
  const secret = pathSecretOfToken(token);
  const { cookie } = await cookieFrom(`/?token=${token}`);
  http.service.get = () => {
    throw new Error('a fault of ours');
  };
  const paths = ['/api', '/none', '/api/kernels/x', '/api/kernels/x/channels', '/api/contents/x'];
  for (const path of paths)
    for (const address of [`${path}?a=1&token=${token}`, `/t/${secret}${path}`, path]) {
      const headers = { cookie, referer: `http://localhost/t/${secret}/?token=${token}` };
      for (const method of ['GET', 'POST', 'PUT']) await statusOf(address, { method, headers });
      await statusOfSocket(address, headers);
    }
  const text = log.join('\n');
  assert.match(text, /a fault of ours/);
  for (const each of [token, secret, cookie.split('~').at(-1)!]) assert.not.ok(text.includes(each));
});

test.run();
