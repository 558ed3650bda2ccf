import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { redactUrl } from '../../../../live/gateway/http/secret-in-url-path.ts';
import {
  FIRST_ADMIN_NAME,
  openUserTokenStore,
  pathSecretOfToken,
} from '../../../../live/gateway/users/user-tokens.ts';

let keys: string;
test.before.each(async () => {
  keys = join(await mkdtemp(join(tmpdir(), 'nbos-users-')), 'keys');
});
test.after.each(() => rm(join(keys, '..'), { recursive: true }));

const codeOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'no error',
    (error) => error.code,
  );

test('the first admin has a token, the same after a restart', async () => {
  const first = await openUserTokenStore(keys);
  assert.match(first.adminToken, /^[0-9a-f]{48}$/);
  assert.equal(first.users.withToken(first.adminToken)?.user, {
    id: FIRST_ADMIN_NAME,
    admin: true,
  });
  assert.is(first.users.withToken(''), undefined);
  const second = await openUserTokenStore(keys);
  assert.is(second.adminToken, first.adminToken);
  assert.equal(second.users.withPath(pathSecretOfToken(first.adminToken))?.user, {
    id: FIRST_ADMIN_NAME,
    admin: true,
  });
});

test('files are for their owner only, and hold no token but the admin.token', async () => {
  const { users, adminToken } = await openUserTokenStore(keys);
  const { token } = await users.add('ada', false);
  for (const file of await readdir(keys))
    assert.is((await stat(join(keys, file))).mode & 0o777, 0o600, file);
  assert.is((await stat(keys)).mode & 0o777, 0o700);
  assert.equal((await readdir(keys)).sort(), ['admin.token', 'tokens.json']);
  const text = await readFile(join(keys, 'tokens.json'), 'utf8');
  for (const secret of [token, adminToken, pathSecretOfToken(token)])
    assert.not.ok(text.includes(secret));
  assert.is(JSON.parse(text).v, 2);
});

test("NBOS_TOKEN becomes the first admin's, and the one before ends", async () => {
  const before = await openUserTokenStore(keys);
  const ada = await before.users.add('ada', false);
  const { users, adminToken } = await openUserTokenStore(keys, 'Correct-Horse');
  assert.is(adminToken, 'Correct-Horse');
  assert.equal(users.withToken('Correct-Horse')?.user, { id: FIRST_ADMIN_NAME, admin: true });
  assert.is(users.withToken(before.adminToken), undefined);
  assert.equal(users.withToken(ada.token)?.user, { id: 'ada', admin: false });
  assert.equal(users.withPath(pathSecretOfToken('Correct-Horse'))?.user, {
    id: FIRST_ADMIN_NAME,
    admin: true,
  });
  assert.is(await codeOf(openUserTokenStore(keys, 'has space in it')), 'request-invalid');
  assert.is(await codeOf(openUserTokenStore(keys, 'short')), 'request-invalid');
});

test('changes at the same time all count, and a removed token stays out after a restart', async () => {
  const { users } = await openUserTokenStore(keys);
  const twice = await Promise.all([
    codeOf(users.add('eve', false)),
    codeOf(users.add('eve', true)),
  ]);
  assert.equal(twice.sort(), ['no error', 'user-exists']);
  for (let round = 0; round < 20; round++) {
    const { token } = await users.add('ada', false);
    await Promise.all([users.add(`user${round}`, false), users.remove('ada')]);
    const after = (await openUserTokenStore(keys)).users;
    assert.is(after.withToken(token), undefined);
    assert.ok(after.has(`user${round}`));
  }
});

test('users can be added and removed, and duplicate or invalid names are refused', async () => {
  const { users } = await openUserTokenStore(keys);
  const ada = await users.add('ada', true);
  assert.equal(
    users.list().map(({ name, admin }) => [name, admin]),
    [
      [FIRST_ADMIN_NAME, true],
      ['ada', true],
    ],
  );
  assert.ok(users.list().every((record) => record.token === undefined));
  assert.is(await codeOf(users.add('ada', false)), 'user-exists');
  for (const name of ['', 'Ada', '../x', 'a b', 'x'.repeat(201), 'shared'])
    assert.is(await codeOf(users.add(name, false)), 'request-invalid', name);
  await users.remove('ada');
  assert.is(users.withToken(ada.token), undefined);
  assert.is(await codeOf(users.remove('ada')), 'user-unknown');
  assert.is(await codeOf(users.remove(FIRST_ADMIN_NAME)), 'request-invalid');
});

test("every token but the first admin's has an end, and a new one can follow", async () => {
  const { users } = await openUserTokenStore(keys);
  const { token, endsAt } = await users.add('ada', false, 30);
  const days = (Date.parse(endsAt!) - Date.now()) / 86_400_000;
  assert.ok(days > 29.9 && days <= 30, `${days} days`);
  assert.is(users.list()[0]!.endsAt, undefined);
  // As a system wrote it that knew of no ends, and as time passes.
  const file = join(keys, 'tokens.json');
  const stored = JSON.parse(await readFile(file, 'utf8'));
  const write = (end?: string) => {
    stored.tokens[1].endsAt = end;
    return writeFile(file, JSON.stringify(stored));
  };
  await write();
  const older = (await openUserTokenStore(keys)).users;
  assert.ok(older.withToken(token)!.endsAt > Date.now() + 80 * 86_400_000);
  assert.is((await openUserTokenStore(keys)).users.list()[1]!.endsAt, older.list()[1]!.endsAt);
  await write('2020-01-01T00:00:00.000Z');
  const late = (await openUserTokenStore(keys)).users;
  assert.ok(late.withToken(token)!.endsAt < Date.now());
  const renewed = await late.add('ada', false);
  assert.is(late.withToken(token), undefined);
  assert.ok(late.withToken(renewed.token)!.endsAt > Date.now());
});

test('a user has several tokens, and each opens and ends alone', async () => {
  const { users } = await openUserTokenStore(keys);
  const first = await users.add('ada', false);
  const laptop = await users.add('ada', false, 5, 'laptop');
  assert.is(await codeOf(users.add('ada', false, 5, 'laptop')), 'user-exists');
  const again = (await openUserTokenStore(keys)).users;
  const pass = again.withToken(laptop.token)!;
  assert.equal(pass.user, { id: 'ada', admin: false });
  assert.ok(pass.endsAt < again.withToken(first.token)!.endsAt);
  const cookie = again.cookieFor(pass);
  assert.is(again.withCookie(cookie)?.label, 'laptop');
  await again.remove('ada', 'laptop');
  assert.equal([again.withToken(laptop.token), again.withCookie(cookie)], [undefined, undefined]);
  assert.ok(again.withToken(first.token));
  assert.is(await codeOf(again.remove('ada', 'laptop')), 'user-unknown');
  await again.add('ada', false, 5, 'laptop');
  await again.remove('ada');
  assert.not.ok(again.has('ada'));
});

test('the first admin may have further tokens, also where nobody else may come', async () => {
  const { users, adminToken } = await openUserTokenStore(keys, '', false);
  const ci = await users.add(FIRST_ADMIN_NAME, true, 30, 'ci');
  const next = (await openUserTokenStore(keys, '', false)).users;
  for (const token of [ci.token, adminToken])
    assert.equal(next.withToken(token)?.user, { id: FIRST_ADMIN_NAME, admin: true });
});

test('an OpenID user keeps a valid cookie when their record is renewed or reloaded', async () => {
  const { users } = await openUserTokenStore(keys);
  const pass = await users.vouched('ada', false, 'openid', 1);
  const cookie = users.cookieFor(pass);
  assert.equal(await users.vouched('ada', false, 'openid', 1), pass);
  const longer = await users.vouched('ada', true, 'openid', 30);
  assert.ok(longer.endsAt > pass.endsAt + 28 * 86_400_000);
  assert.equal(users.withCookie(cookie)?.user, { id: 'ada', admin: true });
  assert.is(users.list().filter(({ name }) => name === 'ada').length, 1);
  // A token of that label would be mixed up with the record.
  assert.is(await codeOf(users.add('ada', false, 1, 'openid')), 'request-invalid');
  assert.is(await codeOf(users.vouched(FIRST_ADMIN_NAME, false, 'openid', 1)), 'request-invalid');
  const next = (await openUserTokenStore(keys)).users;
  assert.is(next.withCookie(cookie)?.user.id, 'ada');
});

test('a second user is refused with users-exposed when hosts cannot isolate users', async () => {
  const alone = await openUserTokenStore(keys, '', false);
  assert.is(await codeOf(alone.users.add('ada', false)), 'users-exposed');
  const trusting = await openUserTokenStore(keys);
  await trusting.users.add('ada', false);
  await trusting.users.add('bob', false);
  const refused = await openUserTokenStore(keys, '', false).catch((error) => error);
  assert.is(refused.code, 'users-exposed');
  assert.match(refused.message, /with them ada and bob could read/);
  assert.match(refused.hint, /--docker.*--trust-users/);
});

test('a broken or newer file is named, not overwritten', async () => {
  await openUserTokenStore(keys);
  const file = join(keys, 'tokens.json');
  for (const [text, code] of [
    ['{', 'file-corrupt'],
    ['{}', 'file-corrupt'],
    ['{"v":1,"salt":"a","tokens":[{"user":"x"}]}', 'file-corrupt'],
    ['{"v":99,"tokens":[]}', 'format-version'],
  ] as const) {
    await writeFile(file, text);
    assert.is(await codeOf(openUserTokenStore(keys)), code, text);
    assert.is(await readFile(file, 'utf8'), text);
  }
});

test('redactUrl hides tokens, secret paths and sign-in codes', () => {
  assert.is(redactUrl('/api?a=1&token=abc&b=2'), '/api?a=1&token=…&b=2');
  assert.is(
    redactUrl('http://h:1/t/0123/api/kernels?TOKEN=x'),
    'http://h:1/t/…/api/kernels?TOKEN=…',
  );
  assert.is(redactUrl('/api/kernels'), '/api/kernels');
  assert.is(redactUrl('/nbos/signed-in?code=x&state=y'), '/nbos/signed-in?code=…&state=…');
});

test.run();
