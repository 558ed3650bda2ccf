// time-limit: 900 s
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type APIRequestContext, type Browser, type Page, request } from 'playwright-core';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { skipAloud } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { Keycloak, missingKeycloak } from './keycloak.ts';
import { blocksOfManual, NO_OPENSSL, writeCertificate } from './kit.ts';

const WANTED = process.env['NBOS_KEYCLOAK'] === '1';
/** Replaces the default of ten minutes, which one test has to wait for. */
const FRESH_MS = 30_000;

let folder: string;
let browser: Browser;
let http: APIRequestContext;
let keycloak: Keycloak;
let system: System;

function nightly(name: string, body: () => Promise<void>): void {
  if (WANTED) test(name, body);
  else skipAloud(test, name, 'runs in npm run nightly:parts, or with NBOS_KEYCLOAK=1');
}

async function start(): Promise<void> {
  assert.is(missingKeycloak || missingChromium || missingKernel || NO_OPENSSL, '');
  folder = mkdtempSync(join(tmpdir(), 'nbos-keycloak-'));
  for (const name of ['keycloak', 'work']) mkdirSync(join(folder, name));
  http = await request.newContext({ ignoreHTTPSErrors: true, timeout: 120_000 });
  keycloak = new Keycloak(join(folder, 'keycloak'), await findFreePort(), http);
  await keycloak.started;
  system = System.on(join(folder, 'data'));
  system.url = `https://127.0.0.1:${await findFreePort()}`;
  const secret = randomBytes(16).toString('hex');
  await addRealm(secret);
  await startGateway(secret);
  browser = await launchChromium();
}

async function addRealm(secret: string): Promise<void> {
  const mapper = {
    name: 'groups',
    protocol: 'openid-connect',
    protocolMapper: 'oidc-group-membership-mapper',
    // The admin console turns `full.path` on by default.
    config: { 'claim.name': 'groups', 'full.path': 'true', 'id.token.claim': 'true' },
  };
  const redirectUris = [`${system.url}/nbos/sign-in/callback`];
  await keycloak.admin('POST', '', {
    realm: 'lab',
    enabled: true,
    groups: [{ name: 'gpu-users' }, { name: 'guests' }],
    clients: [{ clientId: 'notebookos', secret, redirectUris, protocolMappers: [mapper] }],
  });
}

async function startGateway(secret: string): Promise<void> {
  const settings = blocksOfManual('Login with OpenID Connect', 'login.md')[0]!
    .replace('https://login.example.org', keycloak.url)
    .replace('https://GATEWAY:8888', system.url)
    .replace('"..."', `"${secret}"`);
  const file = join(folder, 'openid.json');
  writeFileSync(file, settings, { mode: 0o600 });
  writeCertificate(folder, '127.0.0.1');
  const trusted = ['cert.pem', 'keycloak/cert.pem'].map((name) => readFileSync(join(folder, name)));
  writeFileSync(join(folder, 'trusted.pem'), Buffer.concat(trusted));
  process.env['NODE_EXTRA_CA_CERTS'] = join(folder, 'trusted.pem');
  system.spawn([
    ...['up', '--hosts', '1', '--replicas', '1', ...LONG_HOST_TIMEOUT],
    ...['--data', system.data, '--workspace', join(folder, 'work'), '--openid', file],
    ...['--tls-cert', join(folder, 'cert.pem'), '--tls-key', join(folder, 'key.pem')],
    ...['--port', new URL(system.url).port, '--set', `freshSignInMs=${FRESH_MS}`, '--trust-users'],
  ]);
  await system.until('the gateway serves', async () => /^ready https:/m.test(system.output));
}

/** Adds a member of gpu-users, and returns the account's path in Keycloak's admin API. */
function addAccount(username: string, changes: object = {}): Promise<string> {
  return keycloak.admin('POST', '/lab/users', {
    username,
    firstName: username,
    lastName: 'Example',
    email: `${username}@example.org`,
    emailVerified: true,
    enabled: true,
    groups: ['/gpu-users'],
    credentials: [{ type: 'password', value: keycloak.password }],
    ...changes,
  });
}

const textOf = (page: Page): Promise<string> => page.innerText('body');

/** Clicks, and returns the text of the page that follows. */
async function click(page: Page, role: 'link' | 'button', name: string): Promise<string> {
  await Promise.all([page.waitForEvent('load'), page.getByRole(role, { name }).click()]);
  // Chromium cancels its requests when a network interface appears, as in tests of containers.
  assert.not.match(page.url(), 'chrome-error:', `the request behind "${name}" failed`);
  return textOf(page);
}

/** Signs in with a browser that has no cookies yet. */
async function signIn(username: string): Promise<Page> {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(120_000);
  await page.goto(system.url);
  await click(page, 'link', 'Sign in');
  await page.fill('#username', username);
  await page.fill('#password', keycloak.password);
  await click(page, 'button', 'Sign In');
  return page;
}

async function openAccount(page: Page): Promise<number> {
  return (await page.goto(`${system.url}/nbos/account`))!.status();
}

async function askForToken(page: Page, label: string): Promise<string> {
  assert.is(await openAccount(page), 200);
  await page.fill('[name=label]', label);
  return click(page, 'button', 'Make a token');
}

async function makeToken(page: Page): Promise<string> {
  assert.match(await askForToken(page, 'laptop'), 'This is your token');
  return page.innerText('#token');
}

/** The status of reading a path of the contents API, or of writing `content` to it. */
async function statusOf(token: string, path = '', content?: string): Promise<number> {
  const answer = await http.fetch(`${system.url}/api/contents/${path}`, {
    headers: { authorization: `token ${token}` },
    ...(content && { method: 'PUT', data: { type: 'file', format: 'text', content } }),
  });
  return answer.status();
}

async function nbos(...words: string[]): Promise<void> {
  const { status, stderr } = await system.nbos(words);
  assert.is(status, 0, stderr);
}

if (WANTED) test.before(start);
test.after(async () => {
  await browser?.close();
  await system?.stop();
  await keycloak?.stop();
  if (folder !== undefined) rmSync(folder, { recursive: true, force: true });
});

nightly("the manual's file admits its group and its address, and nobody else", async () => {
  const cases: [string, object, string][] = [
    ['ann', { groups: [] }, 'signed in as ann@example.org'],
    ['bob', {}, 'signed in as bob@example.org'],
    ['guest', { groups: ['/guests'] }, 'guest@example.org may not use this system'],
    ['unverified', { emailVerified: false }, 'has not verified it'],
  ];
  for (const [name, changes, expected] of cases) {
    await addAccount(name, changes);
    assert.match(await textOf(await signIn(name)), expected);
  }
});

nightly("signing out ends all logins, but neither tokens nor Keycloak's session", async () => {
  await addAccount('cleo');
  const other = await signIn('cleo');
  const page = await signIn('cleo');
  const token = await makeToken(page);
  for (const each of [page, other]) assert.is(await openAccount(each), 200);
  await click(page, 'button', 'Sign out');
  for (const each of [page, other]) assert.is(await openAccount(each), 403);
  assert.is(await statusOf(token), 200);
  assert.match(await click(page, 'link', 'Sign in'), 'signed in as cleo@example.org');
  assert.is(await openAccount(other), 403);
});

nightly('a disabled account cannot sign in, or make tokens after freshSignInMs', async () => {
  const account = await addAccount('dan');
  const page = await signIn('dan');
  const staleAt = Date.now() + FRESH_MS;
  const token = await makeToken(page);
  await keycloak.admin('PUT', account, { enabled: false });
  assert.match(await textOf(await signIn('dan')), 'Account is disabled');
  await system.until('the login is stale', async () => Date.now() > staleAt, 2 * FRESH_MS);
  assert.match(await askForToken(page, 'second'), 'Sign in again to make a token');
  await click(page, 'link', 'Sign in');
  assert.is(new URL(page.url()).origin, keycloak.url);
  assert.is(await statusOf(token), 200);

  await nbos('token', 'remove', 'dan@example.org');
  assert.is(await statusOf(token), 403);
  assert.is(await openAccount(page), 403);
});

nightly("a new account with a removed user's address gets nothing of that user", async () => {
  const email = 'eve@example.org';
  const account = await addAccount('eve');
  const former = await signIn('eve');
  const token = await makeToken(former);
  assert.is(await statusOf(token, `${email}/diary.txt`, 'private'), 201);
  await keycloak.admin('PUT', account, {
    email: 'left@example.org',
    firstName: 'E',
    lastName: 'E',
  });
  await addAccount('heir', { email });
  const heir = await signIn('heir');
  assert.match(await textOf(heir), 'nbos token release');

  await nbos('token', 'remove', email);
  assert.match(await click(heir, 'link', 'Sign in'), 'removed');
  assert.is(await openAccount(heir), 403);
  assert.match(await textOf(await signIn('eve')), 'removed');
  assert.match((await system.nbos(['token', 'release', email])).stderr, '--keep-files');

  renameSync(join(folder, 'work', email), join(folder, 'archived'));
  await nbos('token', 'release', email);
  assert.match(await click(heir, 'link', 'Sign in'), `signed in as ${email}`);
  assert.is(await statusOf(await makeToken(heir), `${email}/diary.txt`), 404);
  assert.is(await statusOf(token), 403);
  assert.is(await openAccount(former), 403);
});

test.run();
