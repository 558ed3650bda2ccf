import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { fetched, type Served, served } from './http-server.ts';

const test = suite('users over HTTP');
let http: Served;
test.before(async () => {
  http = await served();
});
test.after(() => http.stop());

test('a token that has ended is refused with its date, a valid one of the same user is not', async () => {
  const old = await http.users.add('ada', false, -2);
  const valid = await http.users.add('ada', false, 1, 'laptop');
  const as = (token: string) =>
    fetched(`${http.server.url}/api/kernels`, { headers: { authorization: `token ${token}` } });
  const refused = await as(old.token);
  assert.is(refused.status, 403);
  const { message, hint } = await refused.json();
  assert.is(message, `The token of ada expired on ${old.endsAt!.slice(0, 10)}`);
  assert.match(hint, /nbos token add/);
  const page = await fetched(`${http.server.url}/?token=${old.token}`);
  assert.is(page.status, 403);
  assert.match(await page.text(), /^The token in this address is not valid here, or not any more/);
  assert.is((await as(valid.token)).status, 200);
  await http.users.remove('ada');
});

test('the login form gives a cookie for a valid token from its own page only', async () => {
  const { token } = await http.users.add('eve', false, 1);
  const logIn = async (given: string, site = 'same-origin', cookie = '') => {
    const { status, headers } = await fetched(`${http.server.url}/`, {
      method: 'POST',
      redirect: 'manual',
      headers: { 'sec-fetch-site': site, cookie },
      body: new URLSearchParams({ token: given }),
    });
    return { status, cookie: headers.get('set-cookie')?.split(';')[0] ?? '' };
  };
  const { status, cookie } = await logIn(` ${token} `);
  assert.is(status, 303);
  assert.is((await fetched(`${http.server.url}/api/kernels`, { headers: { cookie } })).status, 200);
  assert.equal(await logIn('wrong', 'same-origin', cookie), { status: 403, cookie: '' });
  assert.equal(await logIn(token, 'cross-site'), { status: 403, cookie: '' });
  await http.users.remove('eve');
});

test('limits of users are seen by themselves, and changed by administrators', async () => {
  const { token } = await http.users.add('ada', false);
  const headers = { authorization: `token ${token}` };
  const own = await (await fetched(`${http.server.url}/nbos/users`, { headers })).json();
  assert.equal(
    own.map(({ name }: { name: string }) => name),
    ['ada'],
  );
  const put = { method: 'PUT', json: { kernels: 3 } };
  const body = JSON.stringify(put.json);
  const refused = await fetched(`${http.server.url}/nbos/users/ada`, { ...put, headers, body });
  assert.is(refused.status, 403);
  assert.is((await (await http.ask('/nbos/users/ada', put)).json()).kernels.most, 3);
  assert.is((await http.ask('/nbos/users/nobody', put)).status, 404);
  assert.is((await http.ask('/nbos/users/ada', { method: 'PUT', json: { cores: 3 } })).status, 400);
  await http.users.remove('ada');
});

test.run();
