import { once } from 'node:events';
import { request } from 'node:http';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WebSocket } from 'ws';
import type { HttpOptions } from '../../../../live/gateway/server/api/serve.ts';
import { fakeHub, ownerOf } from './fake-hub.ts';
import { fetched, type Served, served } from './http-server.ts';

const test = suite('users of a JupyterHub');
let hub: Awaited<ReturnType<typeof fakeHub>>;
let http: Served;
const start = async (
  limits: HttpOptions['limits'] = {},
  trustsAdmins = false,
  api = hub.api,
): Promise<void> => {
  http = await served({ jupyterhub: { api, trustsAdmins }, limits });
};
test.before.each(async () => {
  hub = await fakeHub();
});
test.after.each(async () => {
  await http.stop();
  await hub.stop();
});

const tokenOf = (name: string): string => name.padEnd(32, '0');
const as = (token: string, path = '/api/kernels', init: RequestInit = {}) =>
  fetched(`${http.server.url}${path}`, { headers: { authorization: `token ${token}` }, ...init });

test('a JupyterHub token authenticates its owner, and the hub is asked only once', async () => {
  await start();
  hub.owners.set(tokenOf('ada'), ownerOf('ada'));
  const body = JSON.stringify({ name: 'python3' });
  const made = await as(tokenOf('ada'), '/api/kernels', { method: 'POST', body });
  assert.is(made.status, 201);
  const { id } = await made.json();
  assert.is(http.service.of(id).user, 'ada');
  const client = new WebSocket(`${http.server.url}/api/kernels/${id}/channels`, {
    headers: { authorization: `token ${tokenOf('ada')}` },
  });
  await new Promise((resolve, reject) => client.on('open', resolve).on('error', reject));
  client.terminate();
  assert.equal(hub.asked, [tokenOf('ada')]);
  // Limits are set for names that the system knows.
  const put = { method: 'PUT', json: { kernels: 3 } };
  assert.is((await http.ask('/nbos/users/ada', put)).status, 200);
  assert.is((await as(tokenOf('ada'), '/nbos/tokens')).status, 403);
  assert.is((await as(tokenOf('bob'))).status, 403);
  assert.is((await http.ask('/api/kernels')).status, 200);
  assert.equal(hub.asked, [tokenOf('ada'), tokenOf('bob')]);
});

test('a JupyterHub token is refused once the hub forgets it or does not answer', async () => {
  await start({ hubAnswerMs: 0, hubWaitMs: 1_000 });
  hub.owners.set(tokenOf('ada'), ownerOf('ada'));
  assert.is((await as(tokenOf('ada'))).status, 200);
  hub.owners.delete(tokenOf('ada'));
  assert.is((await as(tokenOf('ada'))).status, 403);
  hub.owners.set(tokenOf('ada'), ownerOf('ada'));
  await hub.stop();
  const refused = await as(tokenOf('ada'));
  assert.is(refused.status, 503);
  assert.match((await refused.json()).message, /^JupyterHub cannot say whose token this is: /);
  assert.is((await http.ask('/api/kernels')).status, 200);
});

test('JupyterHub admins are administrators only if the operator enables that', async () => {
  hub.owners.set(tokenOf('eve'), ownerOf('eve', { admin: true }));
  await start();
  assert.is((await as(tokenOf('eve'), '/nbos/tokens')).status, 403);
  await http.stop();
  await start({}, true);
  assert.is((await as(tokenOf('eve'), '/nbos/tokens')).status, 200);
});

test('JupyterHub logins with reserved or invalid names, or unrelated tokens, are refused', async () => {
  await start();
  const refusals: [string, object, RegExp][] = [
    ['admin', ownerOf('admin'), /owns this system/],
    ['slash', ownerOf('../ada'), /not a valid user name/],
    ['shared', ownerOf('shared'), /not a valid user name/],
    ['service', ownerOf('ada', { kind: 'service' }), /does not open the notebook servers of ada/],
    // The server of Bob that Ada visits holds this one.
    ['visit', ownerOf('ada', { scopes: ['access:servers!server=bob/'] }), /does not open/],
    ['old', { kind: 'user', name: 'ada' }, /does not open/],
  ];
  for (const [name, owner, message] of refusals) {
    hub.owners.set(tokenOf(name), owner);
    const refused = await as(tokenOf(name));
    assert.is(refused.status, 403, name);
    assert.match((await refused.json()).message, message);
  }
  assert.equal(
    http.users.list().map(({ name }) => name),
    ['admin'],
  );
});

test('token guesses are throttled before the hub, and do not lock out known users', async () => {
  await start({ guesses: 2, hubAnswerMs: 0 });
  for (const name of ['ada', 'bob']) hub.owners.set(tokenOf(name), ownerOf(name));
  assert.is((await as('short')).status, 403);
  assert.is(hub.asked.length, 0);
  assert.is((await as(tokenOf('ada'))).status, 200);
  for (const name of ['a', 'b', 'c', 'd']) await as(tokenOf(name));
  assert.is(hub.asked.length, 3);
  assert.is((await as(tokenOf('ada'))).status, 200);
  assert.is((await as(tokenOf('bob'))).status, 429);
});

test('a browser gets a cookie that holds no token of the hub', async () => {
  await start();
  hub.owners.set(tokenOf('ada'), ownerOf('ada'));
  assert.is((await as(tokenOf('ada'))).status, 200);
  // What the hub said still counts, but we have forgotten the login.
  await http.users.remove('ada', 'jupyterhub');
  // fetch would say that it is no navigation.
  const opening = request(`${http.server.url}/?token=${tokenOf('ada')}`, {
    headers: { 'sec-fetch-mode': 'navigate' },
  });
  const [opened] = await once(opening.end(), 'response');
  opened.resume();
  assert.is(opened.statusCode, 303);
  const cookie: string = opened.headers['set-cookie'][0].split(';')[0];
  assert.not.ok(cookie.includes(tokenOf('ada')));
  const headers = { cookie, 'sec-fetch-site': 'same-origin' };
  const own = await (await fetched(`${http.server.url}/nbos/users`, { headers })).json();
  assert.is(own[0].name, 'ada');
});

test.run();
