import { once } from 'node:events';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { UnixAccounts } from '../../../../live/gateway/grants/unix-accounts.ts';
import { OPENID_SETTINGS_SCHEMA } from '../../../../live/gateway/server/openid/client.ts';
import { ACCOUNTS_SCHEMA } from '../../../../live/protocol/grants/account-and-dataset-settings.ts';
import { NSS_USER_LOOKUP } from '../../../../live/protocol/grants/unix-user-lookup.ts';
import { findFreePort } from '../../../../live/protocol/wire/free-port.ts';
import { CLIENT, FakeProvider, type ProviderKind } from './fake-provider.ts';
import { type Served, served } from './http-server.ts';

const test = suite('people of an OpenID provider');
const ADA = { email: 'Ada@example.org', email_verified: true, groups: ['lab'] };
let provider: FakeProvider;
let http: Served;

async function start(settings: object = {}, limits = {}, accounts?: UnixAccounts): Promise<void> {
  const port = await findFreePort();
  const openid = OPENID_SETTINGS_SCHEMA.parse({
    issuer: provider.url,
    clientId: CLIENT.id,
    clientSecret: CLIENT.secret,
    url: `http://127.0.0.1:${port}/`,
    allow: { groups: ['lab'] },
    ...settings,
  });
  http = await served({ port, openid, limits, accounts });
}

test.before.each(async () => {
  provider = new FakeProvider();
  await provider.start();
  provider.person = ADA;
});
test.after.each(async () => {
  await http.stop();
  await provider.stop();
});

/** As much of a browser as it takes: it keeps cookies, and says that it opens a page. */
class Browser {
  readonly cookies = new Map<string, string>();

  async open(address: string, form?: Record<string, string>, site = 'same-origin') {
    const cookie = [...this.cookies].map(([name, value]) => `${name}=${value}`).join('; ');
    const headers = {
      cookie,
      'sec-fetch-mode': 'navigate',
      'sec-fetch-site': site,
      ...(form === undefined ? {} : { 'content-type': 'application/x-www-form-urlencoded' }),
    };
    const method = form === undefined ? 'GET' : 'POST';
    const sending = request(new URL(address, http.server.url), { method, headers });
    sending.end(form === undefined ? '' : `${new URLSearchParams(form)}`);
    const [answer] = await once(sending, 'response');
    for (const each of answer.headers['set-cookie'] ?? []) {
      assert.match(each, /HttpOnly/);
      const [, name, value] = /^([^=]+)=([^;]*)/.exec(each)!;
      this.cookies.set(name!, value!);
    }
    const { location = '' } = answer.headers;
    return { status: answer.statusCode as number, location, text: await text(answer) };
  }

  /** Up to the address with which the provider sends it back. */
  async begin(): Promise<string> {
    const sent = await this.open('/nbos/sign-in');
    assert.is(sent.status, 303, sent.text);
    return (await fetch(sent.location, { redirect: 'manual' })).headers.get('location')!;
  }

  async signIn() {
    return this.open(await this.begin());
  }
}

test('an OpenID user signs in, opens the dashboard, and creates a token', async () => {
  await start();
  const browser = new Browser();
  const door = await browser.open('/');
  assert.is(door.status, 403);
  assert.ok(door.text.includes(`href="${http.server.url}/nbos/sign-in"`));
  const back = await browser.signIn();
  assert.is(back.location, `${http.server.url}/nbos/account`);
  assert.is((await browser.open('/')).status, 200);
  assert.ok(JSON.parse((await browser.open('/nbos/status')).text).hasAccount);
  assert.match((await browser.open(back.location)).text, /signed in as ada@example\.org/);
  const wish = { label: '<laptop>', days: '30' };
  const foreign = await browser.open('/nbos/account', wish, 'cross-site');
  assert.is(foreign.status, 403);
  const made = await browser.open('/nbos/account', wish);
  assert.match(made.text, /"&lt;laptop&gt;" until \d{4}/);
  const token = /<pre id="token">(\w+)</.exec(made.text)![1]!;
  const { user, endsAt } = http.users.withToken(token)!;
  assert.equal(user, { id: 'ada@example.org', admin: false });
  assert.ok(Math.abs(endsAt - Date.now() - 30 * 86_400_000) < 60_000);
  assert.is((await browser.open('/nbos/account', wish)).status, 409);
  // Only a signed-in person can make tokens, not a program that has one.
  const headers = { authorization: `token ${token}` };
  for (const method of ['GET', 'POST'])
    assert.is((await fetch(`${http.server.url}/nbos/account`, { method, headers })).status, 403);
  await http.users.remove('ada@example.org');
  assert.is((await browser.open('/')).status, 403);
});

test('signing out ends the login in all browsers, and leaves tokens alone', async () => {
  await start();
  const [browser, other] = [new Browser(), new Browser()];
  for (const each of [browser, other]) await each.signIn();
  const { token } = await http.users.add('ada@example.org', false);
  assert.is((await other.open('/nbos/sign-out', {}, 'cross-site')).status, 403);
  assert.is((await other.open('/')).status, 200);
  assert.is((await browser.open('/nbos/sign-out', {})).status, 303);
  for (const each of [browser, other]) assert.is((await each.open('/')).status, 403);
  assert.match((await browser.open('/')).text, 'You are signed out.');
  assert.match((await other.open('/nbos/account')).text, '/nbos/sign-in">Sign in</a>');
  assert.ok(http.users.withToken(token));
  await browser.signIn();
  assert.is((await browser.open('/')).status, 200);
});

test('only a login that the provider has just confirmed makes tokens', async () => {
  await start({}, { freshSignInMs: 0 });
  const browser = new Browser();
  await browser.signIn();
  const { text } = await browser.open('/nbos/account', { label: 'laptop', days: '1' });
  assert.match(text, /Sign in again to make a token/);
  assert.is(http.users.list().length, 2);
});

test('the OpenID callback works once, and only in the browser that began the sign-in', async () => {
  await start();
  const [browser, other] = [new Browser(), new Browser()];
  const address = await browser.begin();
  await other.begin();
  assert.is((await other.open(address)).status, 403);
  const forged = new URL(address);
  forged.searchParams.set('state', 'x'.repeat(43));
  assert.is((await browser.open(forged.href)).status, 403);
  const kept = new Map(browser.cookies);
  assert.is(
    (await browser.open(`${address}&next=https://evil.example`)).location,
    `${http.server.url}/nbos/account`,
  );
  assert.is((await browser.open(address)).status, 403);
  // Who has kept the cookie as well is refused by the provider.
  const thief = new Browser();
  for (const [name, value] of kept) thief.cookies.set(name, value);
  assert.match((await thief.open(address)).text, /has not confirmed who you are/);
  assert.is((await thief.open('/')).status, 403);
});

test('sign-in refuses an ID token with a wrong audience, nonce or signature', async () => {
  await start();
  for (const wrong of [{ aud: 'another' }, { nonce: 'another' }, { isForged: true }]) {
    provider.wrong = wrong;
    const refused = await new Browser().signIn();
    assert.is(refused.status, 403, JSON.stringify(wrong));
    assert.match(refused.text, /has not confirmed who you are/);
  }
  provider.wrong = {};
  assert.is((await new Browser().signIn()).status, 303);
});

test('sign-in refuses users who are not allowed, and reserved or invalid names', async () => {
  await start({ claim: 'nick', allow: { groups: ['lab'], email: ['eve@example.org'] } });
  const refusals: [object, RegExp][] = [
    [{ nick: 'eve', groups: ['others'] }, /eve may not use this system/],
    [{ nick: 'eve', email: 'eve@example.org' }, /eve may not use this system/],
    [{ nick: 'admin', groups: ['lab'] }, /owns this system/],
    [{ nick: '../ada', groups: ['lab'] }, /not a valid user name/],
    [{ groups: ['lab'] }, /did not send your nick/],
  ];
  for (const [person, message] of refusals) {
    provider.person = { ...person };
    const refused = await new Browser().signIn();
    assert.is(refused.status, 403, JSON.stringify(person));
    assert.match(refused.text, message);
  }
  assert.not.ok(http.users.has('eve'));
  await http.stop();
  await start({ allow: 'everyone' });
  provider.person = { email: 'ada@example.org', email_verified: false };
  assert.match((await new Browser().signIn()).text, /did not send your email, or has not verif/);
});

/** Starts a gateway with a provider of this kind. */
async function startWith(kind: ProviderKind, settings: object, client = CLIENT): Promise<void> {
  await provider.stop();
  provider = new FakeProvider(kind);
  provider.client = client;
  await provider.start();
  await start({ clientId: client.id, clientSecret: client.secret, ...settings });
}

/** The name under which a person gets in, or the page that refuses them. */
async function outcomeOf(person: Record<string, unknown>): Promise<string> {
  provider.person = person;
  const browser = new Browser();
  const back = await browser.signIn();
  if (back.status !== 303) return back.text;
  return JSON.parse((await browser.open('/api/me')).text).identity.username;
}

test('Google takes its client as it stands, and tells the domain of a Workspace', async () => {
  const client = { id: '123-abc.apps.googleusercontent.com', secret: 'GOCSPX-a_b-c' };
  await startWith('google', { allow: { hd: ['Example.org'] } }, client);
  assert.is(await outcomeOf({ ...ADA, hd: 'example.org' }), 'ada@example.org');
  assert.match(await outcomeOf(ADA), /may not use this system.*did not send your hd/);
  provider.client = { ...client, secret: 'renewed' };
  assert.match(await outcomeOf(ADA), /invalid_client/);
});

test('Entra vouches for an address with xms_edov, and leaves out too many groups', async () => {
  const client = { id: '00001111-aaaa-2222-bbbb-3333cccc4444', secret: 'a8Q~b.c-d_e+f/g=' };
  const allow = { groups: ['lab'], roles: ['Gpu.User'], email: ['Bo@example.org'] };
  await startWith('entra', { allow }, client);
  assert.match(await outcomeOf(ADA), /add the optional claims email and xms_edov/);
  assert.match(await outcomeOf({ ...ADA, xms_edov: false }), /has not verified it/);
  const ada = { ...ADA, xms_edov: true };
  assert.is(await outcomeOf(ada), 'ada@example.org');
  assert.is(await outcomeOf({ email: 'bo@Example.org', xms_edov: '1' }), 'bo@example.org');
  const groups = ['lab', ...Array.from({ length: 200 }, (_, at) => `g${at}`)];
  assert.match(await outcomeOf({ ...ada, groups }), /in more groups than the provider sends/);
  assert.is(await outcomeOf({ ...ada, groups, roles: ['Gpu.User'] }), 'ada@example.org');
  await http.stop();
  await startWith('entra', { claim: 'upn' });
  const upn = 'Ann_home.example#EXT#@lab.onmicrosoft.com';
  assert.is(await outcomeOf({ upn, groups: ['lab'] }), upn.toLowerCase());
});

test('Keycloak tells groups as paths and roles inside a claim', async () => {
  const allow = { groups: ['/lab'], 'realm_access.roles': ['gpu'] };
  await startWith('keycloak', { claim: 'preferred_username', allow });
  assert.is(await outcomeOf({ preferred_username: 'müller', groups: ['lab'] }), 'müller');
  assert.is(await outcomeOf({ preferred_username: '_svc', roles: ['gpu'] }), '_svc');
  assert.match(await outcomeOf({ preferred_username: 'eve', roles: ['GPU'] }), /may not use/);
});

test('people keep the names that they have, and a name stays with its account', async () => {
  await startWith('postOnly', { allow: 'everyone' });
  for (const email of ["o'neil@example.org", 'ann+gpu@example.org', '李@example.org'])
    assert.is(await outcomeOf({ email, email_verified: true }), email);
  for (const email of ['\u212aate@example.org', '__proto__', 'a b', `${'ü'.repeat(100)}@a`])
    assert.match(await outcomeOf({ email, email_verified: true }), /not a valid user name/);
  assert.is(await outcomeOf(ADA), 'ada@example.org');
  const successor = { ...ADA, sub: 's2' };
  assert.match(await outcomeOf(successor), /belongs to another account.*nbos token release/);
  await http.users.release('ada@example.org');
  assert.is(await outcomeOf(successor), 'ada@example.org');
});

test('below a path, redirects and cookies stay below it', async () => {
  const port = await findFreePort();
  const url = `http://127.0.0.1:${port}/lab`;
  const client = { clientId: CLIENT.id, clientSecret: CLIENT.secret };
  const openid = OPENID_SETTINGS_SCHEMA.parse({
    issuer: provider.url,
    ...client,
    url,
    allow: 'everyone',
  });
  http = await served({ port, openid, publicUrl: url });
  const begun = await fetch(`${url}/nbos/sign-in`, { redirect: 'manual' });
  assert.match(begun.headers.get('set-cookie')!, 'Path=/lab;');
  const browser = new Browser();
  const { location } = await browser.signIn();
  assert.is(location, `${url}/nbos/account`);
  assert.match((await browser.open(location)).text, /signed in as ada/);
});

test('a session has an end, and a provider that is away lets nobody in', async () => {
  await start({}, { signInMs: 1 });
  const browser = new Browser();
  assert.is((await browser.signIn()).status, 303);
  assert.is((await browser.open('/')).status, 403);
  assert.match((await browser.open('/nbos/users')).text, /must sign in again/);
  await http.stop();
  await start();
  await provider.stop();
  assert.match((await browser.open('/nbos/sign-in')).text, /provider does not answer/);
});

test('a sign-in brings its Unix account, and fails without one', async () => {
  const accounts = new UnixAccounts({
    settings: () => ACCOUNTS_SCHEMA.parse({ from: 'claims' }),
    directory: NSS_USER_LOOKUP,
    workspace: '/home',
    own: { name: 'nbos', uid: 999, gid: 999, groups: [], folder: '', home: '' },
    file: { read: () => undefined, write: () => {} },
  });
  await start({}, {}, accounts);
  const browser = new Browser();
  assert.match((await browser.signIn()).text, /no number in the claim uidNumber/);
  assert.is((await browser.open('/')).status, 403);
  provider.person = { ...ADA, uidNumber: 2001, gidNumber: 2002 };
  assert.is((await browser.signIn()).status, 303);
  const { uid, gid } = await accounts.of('ada@example.org');
  assert.equal([uid, gid], [2001, 2002]);
});

test.run();
