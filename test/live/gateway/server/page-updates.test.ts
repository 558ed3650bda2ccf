import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { TokenRecord, UserUsage } from '../../../../live/protocol/api/admin-types.ts';
import type { ClusterStatus, UserStatus } from '../../../../live/protocol/api/status-parts.ts';
import { WatchingPage } from '../../../support/watching-page.ts';
import { until } from '../control/control-plane-kit.ts';
import { type Served, served } from './http-server.ts';

let http: Served;
test.before.each(async () => {
  http = await served();
});
test.after.each(() => http.stop());

function open(token: string, ...names: string[]): Promise<WatchingPage> {
  const headers = { authorization: `token ${token}` };
  return WatchingPage.open(http.server.url, { headers }, names);
}

async function tokenOf(name: string): Promise<string> {
  return (await (await http.ask('/nbos/tokens', { method: 'POST', json: { name } })).json()).token;
}

function refusalOf(opening: Promise<WatchingPage>): Promise<string> {
  return opening.then(
    () => 'accepted',
    ({ message }: Error) => message,
  );
}

/** Makes the cluster's status large, and lets the test change one field of it. */
function largeCluster(bytes: number): { policy: string; readings: boolean[] } {
  const state = { policy: 'first', readings: [] as boolean[] };
  const status = http.admin.clusterStatus();
  http.admin.clusterStatus = (isForAdmin?: boolean) => {
    state.readings.push(isForAdmin!);
    const url = (isForAdmin ? 'a' : 'u').repeat(bytes);
    return { ...status, gateway: { ...status.gateway, url, policy: state.policy } };
  };
  return state;
}

test('users share one reading of the cluster, and get only what has changed', async () => {
  const cluster = largeCluster(50_000);
  const tokens = [await tokenOf('ann'), await tokenOf('bob'), http.token];
  const pages = await Promise.all(tokens.map((token) => open(token, 'cluster')));
  await Promise.all(pages.map((page) => page.until('cluster')));
  cluster.policy = 'second';
  cluster.readings.length = 0;
  const isChanged = ({ gateway }: ClusterStatus): boolean => gateway.policy === 'second';
  const seen = await Promise.all(pages.map((page) => page.until('cluster', isChanged)));
  assert.equal(
    seen.map(({ gateway }) => gateway.url[0]),
    ['u', 'u', 'a'],
  );
  assert.is(
    cluster.readings.filter((isForAdmin) => isForAdmin).length * 2,
    cluster.readings.length,
  );
  assert.ok(pages.every(({ bytes }) => bytes < 51_000));
});

test("a user gets neither another user's values nor an administrator's", async () => {
  const [annToken, bobToken] = [await tokenOf('ann'), await tokenOf('bob')];
  writeFileSync(join(http.folder, 'ann/a.ipynb'), '{}');
  symlinkSync('../ann/a.ipynb', join(http.folder, 'bob/link.ipynb'));
  const files = ['file:ann/a.ipynb', 'file:bob/link.ipynb', 'file:bob/../ann/a.ipynb'];
  const names = ['own', 'users', 'usage:', 'tokens', 'nothing', ...files];
  const admin = await open(http.token, ...names);
  const ann = await open(annToken, ...names);
  await Promise.all([admin.until('tokens'), ann.until('file:ann/a.ipynb')]);
  const bob = await open(bobToken, ...names);
  assert.equal((await bob.until<UserStatus>('own')).user, { id: 'bob', admin: false });
  assert.equal(
    (await bob.until<UserUsage[]>('users')).map(({ name }) => name),
    ['bob'],
  );
  assert.equal(await bob.until('usage:'), []);
  assert.match(await bob.errorOf('tokens'), 'Only an admin');
  assert.match(await bob.errorOf('nothing'), 'Reload this page');
  for (const file of files) assert.match(await bob.errorOf(file), 'No such file');
  assert.equal([...bob.values.keys()], ['own', 'users', 'usage:']);
});

test('a page hears when another program writes, replaces, deletes or creates a file', async () => {
  const file = join(http.folder, 'a.ipynb');
  writeFileSync(file, '1');
  const page = await open(http.token, 'file:a.ipynb');
  let stamp = await page.until<string>('file:a.ipynb');
  const changes = [
    () => writeFileSync(file, '22'),
    () => {
      writeFileSync(`${file}.new`, '33');
      renameSync(`${file}.new`, file);
    },
    () => rmSync(file),
    () => writeFileSync(file, '4'),
  ];
  for (const [at, change] of changes.entries()) {
    change();
    stamp = await page.until<string>('file:a.ipynb', (now) => now !== stamp);
    assert.is(stamp === '', at === 2);
  }
});

test('a revoked token, a sign-out and an expired cookie each end the socket', async () => {
  const { url } = http.server;
  const token = await tokenOf('ann');
  const pass = http.users.withToken(token)!;
  const browserOf = (cookieMs?: number, origin = url) => {
    const cookie = http.users.cookieFor(pass, cookieMs, '0123456789abcdef');
    return { headers: { cookie: `nbos-${http.server.port}=${cookie}`, origin } };
  };
  const foreign = WatchingPage.open(url, browserOf(undefined, 'http://example.org'), []);
  assert.match(await refusalOf(foreign), '403');

  const browser = browserOf();
  const signedIn = await WatchingPage.open(url, browser, ['own']);
  await fetch(`${url}/nbos/sign-out`, { ...browser, method: 'POST', redirect: 'manual' });
  await signedIn.closed;
  assert.match(await refusalOf(WatchingPage.open(url, browser, [])), '403');

  await (await WatchingPage.open(url, browserOf(2_000), ['own'])).closed;

  const page = await open(token, 'own');
  await http.ask('/nbos/tokens/ann', { method: 'DELETE' });
  await page.closed;
  assert.match(await refusalOf(open(token)), '403');
});

test('nothing piles up for a page that does not read, and it catches up afterwards', async () => {
  // Each version is more than a socket's buffers in the operating system hold.
  const bytes = 12_000_000;
  const cluster = largeCluster(1);
  const slow = await open(http.token, 'cluster');
  await slow.until('cluster');
  slow.socket.pause();
  for (const letter of 'abc') {
    cluster.policy = letter.repeat(bytes);
    cluster.readings.length = 0;
    await until(() => cluster.readings.length > 0, 'the cluster is read', 60_000);
  }
  slow.socket.resume();
  await slow.until<ClusterStatus>('cluster', ({ gateway }) => gateway.policy[0] === 'c');
  assert.ok(slow.bytes < 2.5 * bytes, 'the version in between was left out');
});

test('a user can watch only so many values, and a malformed request ends the socket', async () => {
  const token = await tokenOf('ann');
  mkdirSync(join(http.folder, 'ann/many'));
  const names = Array.from({ length: 201 }, (_, at) => `file:ann/many/${at}.ipynb`);
  const page = await open(token, ...names);
  assert.match(await page.errorOf(names[200]!), 'too many');
  assert.is(await page.until(names[199]!), '');
  page.socket.send('{"watch": 1}');
  assert.is(await page.closed, 1008);
});

test("the page People shows an administrator's change in the next round", async () => {
  const page = await open(http.token, 'tokens');
  await page.until('tokens');
  await tokenOf('ann');
  await page.until<TokenRecord[]>('tokens', (all) => all.some(({ name }) => name === 'ann'));
});

test.run();
