import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { SiteChangeLog } from '../../../../live/gateway/site-change-log.ts';
import { openUserTokenStore } from '../../../../live/gateway/users/user-tokens.ts';
import type { SiteChange } from '../../../../live/protocol/api/site-changes.ts';
import { siteChangeLine } from '../../../../web/activity-log.ts';
import { type Served, served } from './http-server.ts';

let http: Served;
test.before.each(async () => {
  http = await served();
});
test.after.each(() => http.stop());

async function signIn(token: string): Promise<string> {
  const body = new URLSearchParams({ token });
  const options = { method: 'POST', body, redirect: 'manual' } as const;
  const { url } = http.server;
  const answer = await fetch(`${url}/`, { ...options, headers: { origin: url } });
  return answer.headers.get('set-cookie')!.split(';')[0]!;
}

function withCookie(cookie: string, method: string, path: string): Promise<Response> {
  const headers = { cookie, 'sec-fetch-site': 'same-origin' };
  return fetch(http.server.url + path, { method, headers, redirect: 'manual' });
}

test('a sign-out ends that cookie for good, and leaves her other browsers signed in', async () => {
  // The cookies of a token that ends soon all expire at the same moment.
  const { token } = await http.users.add('ann', false, 1);
  const [classroom, laptop] = [await signIn(token), await signIn(token)];
  assert.is((await withCookie(classroom, 'POST', '/nbos/sign-out')).status, 303);
  const cookies = [classroom, laptop, await signIn(token)];
  const answers = await Promise.all(
    cookies.map((each) => withCookie(each, 'GET', '/api/contents')),
  );
  assert.equal(
    answers.map(({ status }) => status),
    [403, 200, 200],
  );
  const { users: restarted } = await openUserTokenStore(join(http.folder, '../keys'));
  const userOf = (cookie: string) => restarted.withCookie(cookie.split('=')[1]!)?.user.id;
  assert.equal(cookies.map(userOf), [undefined, 'ann', 'ann']);
  assert.is(userOf(classroom.replace(/~(\d+)~/, '~0$1~')), undefined);
});

test('after very many sign-outs, no cookie that was signed out comes back', async () => {
  const { users } = http;
  const pass = users.withToken((await users.add('ann', false)).token)!;
  const cookies: string[] = [];
  for (let login = 0; login < 103; login++) {
    cookies.push(users.cookieFor(pass, undefined, login.toString(16).padStart(16, '0')));
    assert.ok(users.withCookie(cookies[login]!));
    await users.endCookie(cookies[login]!);
  }
  assert.not(cookies.some((cookie) => users.withCookie(cookie)));
});

test('nobody is added as admin, who can still get further tokens', async () => {
  const add = (json: object) => http.ask('/nbos/tokens', { method: 'POST', json });
  const refused = await add({ name: 'admin', label: 'link' });
  assert.is(refused.status, 400);
  assert.match(await refused.text(), 'is reserved');
  assert.is((await add({ name: 'admin', label: 'laptop', admin: true })).status, 201);
});

test('changes to people and hosts are recorded, with who made them', async () => {
  for (const [method, path, json] of [
    ['POST', 'tokens', { name: 'ann', label: 'link' }],
    ['POST', 'tokens', { name: 'ann', label: 'ci', admin: true }],
    ['POST', 'tokens', { name: 'ann', label: 'link' }],
    ['POST', 'tokens/ann/renew', { label: 'link' }],
    ['POST', 'tokens', { name: 'ann', label: 'link', replaces: true, days: 0 }],
    ['POST', 'tokens', { name: 'ann', label: 'link', replaces: true }],
    ['PUT', 'users/ann', { gpus: 2, weight: null }],
    ['DELETE', 'tokens/ann?label=link'],
    ['DELETE', 'tokens/ann'],
    ['POST', 'hosts/h1/drain'],
  ] as const)
    await http.ask(`/nbos/${path}`, { method, json });
  const folder = mkdtempSync(join(tmpdir(), 'nbos-changes-'));
  const open = () => new SiteChangeLog(folder, pino({ level: 'silent' }));
  for (const change of http.admin.changes) open().add(change as SiteChange);
  const linesFor = (id: string): string[] =>
    open()
      .seenBy({ id, admin: id === 'admin' })
      .map(siteChangeLine)
      .map(({ name, text }) => `${name} ${text}`);
  const seen = ['admin', 'ann', 'h1'].map(linesFor);
  rmSync(folder, { recursive: true });
  const ofAnn = [
    'ann was added, with a sign-in link, by admin',
    'ann was given the token "ci" with an administrator\'s rights by admin',
    'ann had a sign-in link renewed by admin',
    'ann had a sign-in link replaced by admin',
    'ann had limits changed (GPUs: 2; weight: the default) by admin',
    'ann had a sign-in link revoked by admin',
    'ann was removed by admin',
  ];
  assert.equal(seen, [[...ofAnn, 'Host h1 was told to drain by admin'], ofAnn, []]);
});

test.run();
