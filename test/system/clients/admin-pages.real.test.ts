// own-network
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type {
  SystemStatus,
  TokenRecord,
  UserUsage,
} from '../../../live/protocol/api/admin-types.ts';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';
import {
  checkLayouts,
  confirm,
  downloadedBy,
  pressByKeyboard,
  untilInView,
  untilTrue,
} from './dashboard-page.ts';
import { logIn } from './lab-page.ts';

/** Each test goes on from the one before. */
const test = suite('a class that is run from the browser');
const missing = missingKernel || missingChromium;
const check = (name: string, body: () => Promise<void>) => testWithPart(test, missing, name, body);
const CLASS =
  'Kurs 7;;\r\nNachname;Vorname;Kennung\r\nMüller;Ann;ann\r\nØst;Jörg;Jörg\r\nB;Bob;bob\r\n';
const CODE = 'import time\nepochs = 90\ninput()';

let workspace: string;
let system: System;
let browser: Browser;
let admin: Page;
let ann: Page;
let links: Map<string, string>;

const button = (name: string) => admin.getByRole('button', { name, exact: true });
const tab = (name: string) => admin.getByRole('navigation').getByRole('link', { name });
const tokenOf = (name: string) => new URL(links.get(name)!).searchParams.get('token')!;
const printed = async <T>(...words: string[]): Promise<T> =>
  JSON.parse((await system.nbos([...words, '--json'])).stdout);

function fetchAs(name: string, method: string, path: string, body?: object): Promise<Response> {
  const headers = { authorization: `token ${tokenOf(name)}` };
  return fetch(system.url + path, { method, headers, ...(body && { body: JSON.stringify(body) }) });
}

async function newPage(): Promise<Page> {
  const permissions = ['clipboard-read', 'clipboard-write'];
  const page = await (await browser.newContext({ permissions, timezoneId: 'UTC' })).newPage();
  page.on('dialog', (dialog) => void dialog.accept());
  return page;
}

async function restartGateway(): Promise<void> {
  system.kill((await system.status()).gateway.pid);
  await admin.getByText('The gateway is not responding').first().waitFor();
  await system.start([
    'gateway',
    '--port',
    new URL(system.url).port,
    '--trust-users',
    '--workspace',
    workspace,
  ]);
  await admin.reload();
}

test.before(async () => {
  if (missing !== '') return;
  const site = ['--hosts', '2', '--gpus-per-host', '1', '--trust-users', '--split'];
  workspace = mkdtempSync(join(tmpdir(), 'nbos-class-'));
  system = await System.up([...NO_POOL, ...site, '--jupyterlab', 'none', '--workspace', workspace]);
  browser = await launchChromium();
  admin = await newPage();
  await admin.goto(`${system.url}/?token=${system.token}`);
});
test.after(async () => {
  await browser?.close();
  await system?.stop();
  if (workspace) rmSync(workspace, { recursive: true });
});

check(
  'People adds one user by keyboard, and a class list after it has shown its names',
  async () => {
    await pressByKeyboard(tab('People'));
    await pressByKeyboard(button('Add people'));
    await admin.getByLabel('User names').and(admin.locator(':focus')).waitFor();
    await admin.keyboard.type('Ann');
    await pressByKeyboard(button('Add'));
    await pressByKeyboard(button('Copy the link of ann'));
    await admin.getByText('Copied').waitFor();
    const copied = await admin.evaluate('navigator.clipboard.readText()');
    await button('Quotas of ann').waitFor();

    const upload = (text: string) =>
      admin.getByLabel('class list').setInputFiles({
        name: 'class.csv',
        mimeType: 'text/csv',
        buffer: Buffer.from(text, 'latin1'),
      });
    await button('Add people').click();
    await admin.getByLabel('User names').fill('dora');
    const days = admin.getByLabel('Days for which a link works');
    const usualDays = await days.inputValue();
    await days.fill('400');
    await button('Add').click();
    await admin.getByRole('alert').getByText('at most 366 days').waitFor();
    await days.fill(usualDays);
    await admin.getByLabel('User names').fill('');
    await upload('Alpha;salpha\nBeta;sbeta');
    await button('Read the list').click();
    await admin.getByRole('alert').getByText('column 2: "salpha", "sbeta"').waitFor();
    await checkLayouts(admin, 'unclear-list');
    await admin.getByLabel('Column').fill('2');
    await button('Read the list').click();
    await admin.getByText('New: salpha, sbeta').waitFor();
    await admin.getByLabel('Column').fill('');
    await upload(CLASS);
    await button('Read the list').click();
    await admin.getByText('These keep their links: ann').waitFor();
    await checkLayouts(admin, 'class-list');
    await confirm(admin, 'Add 2 users');

    const section = admin.getByRole('region', { name: 'New sign-in links' });
    const [, ...rows] = (await downloadedBy(section.getByText('Download CSV'))).trim().split('\n');
    links = new Map(rows.map((row) => row.split(',').slice(0, 2) as [string, string]));
    assert.is(links.get('ann'), copied);
    const users = await printed<UserUsage[]>('users');
    assert.equal(
      users.map(({ name }) => name),
      ['admin', ...links.keys()],
    );
    assert.equal([...links.keys()], ['ann', 'jörg', 'bob']);
    await button('Quotas of bob').waitFor();
    await checkLayouts(admin, 'people');
    ann = await newPage();
    await ann.goto(links.get('ann')!);
    await ann.getByText('You have no open notebook.').waitFor();
  },
);

check('a student gets neither the pages nor their routes', async () => {
  for (const name of ['people', 'hosts']) {
    await ann.goto(`${system.url}/?page=${name}`);
    await ann.getByText('You have no open notebook.').waitFor();
    assert.not.match(await ann.content(), /People|Drain|bob/);
  }
  const refused = [
    'GET /nbos/tokens',
    'POST /nbos/tokens',
    'GET /nbos/settings',
    'POST /nbos/class-list',
    'PUT /nbos/users/ann',
    'DELETE /nbos/tokens/bob',
    'POST /nbos/tokens/ann/renew',
    'POST /nbos/tokens/bob/release',
    'POST /nbos/hosts/h1/drain',
    'POST /nbos/hosts/h1/enable',
    'GET /nbos/workloads',
  ];
  for (const route of refused) {
    const [method, path] = route.split(' ');
    assert.is((await fetchAs('ann', method!, path!)).status, 403, route);
  }
  const users = (await (await fetchAs('ann', 'GET', '/nbos/users')).json()) as UserUsage[];
  assert.equal(
    users.map(({ name }) => name),
    ['ann'],
  );
});

check(
  'a failed job leads to its exit code and log, and a log stays where its reader scrolled',
  async () => {
    const script = 'seq 1 300; echo no such data >&2; exit 3';
    await fetchAs('bob', 'POST', '/nbos/jobs', { command: ['sh', '-c', script], gpus: 1 });
    await tab('Dashboard').click();
    const row = admin
      .getByRole('region', { name: 'Jobs', exact: true })
      .getByRole('row', { name: /bob failed/ });
    await pressByKeyboard(row.getByRole('button'));
    const [{ id, exitCode }] = await printed<[JobStatus]>('jobs');
    const panel = admin.getByRole('region', { name: `Job ${id} of bob` });
    await panel.getByText(`failed with exit code ${exitCode}`).waitFor();
    await panel.locator('pre').getByText('no such data').waitFor();
    await checkLayouts(admin, 'job');
    await admin.evaluate('scrollTo(0, document.body.scrollHeight)');
    await untilInView(panel.getByRole('heading'));
    assert.not.match(await ann.content(), /no such data/);
    assert.is((await fetchAs('ann', 'GET', `/nbos/jobs/${id}/log`)).status, 404);
    await admin.keyboard.press('Escape');
    await panel.waitFor({ state: 'detached' });
    await admin.locator('.activity .bad').getByRole('button').click();
    await panel.locator('pre').getByText('no such data').waitFor();
    await admin.keyboard.press('Escape');

    const ticks = 'seq 1 300; i=0; while sleep 0.2; do i=$((i+1)); echo tick $i; done';
    await fetchAs('ann', 'POST', '/nbos/jobs', { command: ['sh', '-c', ticks], gpus: 0 });
    await ann.getByRole('region', { name: 'Jobs', exact: true }).getByRole('button').click();
    const log = ann.locator('.notebook pre');
    await log.getByText('tick 1').waitFor();
    const length = await log.evaluate((box) => {
      box.scrollTop = 0;
      return box.textContent.length;
    });
    await untilTrue(ann, `document.querySelector('.notebook pre').textContent.length > ${length}`);
    assert.is(await log.evaluate((box) => box.scrollTop), 0);
    await ann.getByRole('button', { name: 'Cancel' }).click();
  },
);

check(
  "a notebook's panel comes into view with the whole code, and its link needs a login",
  async () => {
    const session = { path: 'ann/train.ipynb', type: 'notebook', kernel: { name: 'python3' } };
    const { kernel } = (await (await fetchAs('ann', 'POST', '/api/sessions', session)).json()) as {
      kernel: { id: string };
    };
    const client = await system.client(kernel.id);
    const running = client.execute(CODE, { allowStdin: true });
    await admin.setViewportSize({ width: 1_280, height: 600 });
    await admin
      .getByRole('row', { name: /train\.ipynb.*Running/ })
      .getByRole('button')
      .click();
    const panel = admin.getByRole('region', { name: 'ann/train.ipynb' });
    await untilInView(panel.getByRole('button', { name: 'Shut down' }));
    assert.is(await panel.locator('.code').innerText(), CODE);
    await checkLayouts(admin, 'panel');

    await admin.waitForURL(/notebook=/);
    for (const [name, count] of [
      ['ann', 1],
      ['bob', 0],
    ] as const) {
      const other = await newPage();
      await logIn(other, admin.url(), tokenOf(name));
      await other.getByText('hosts in service').waitFor();
      assert.is(other.url(), admin.url());
      await other.getByRole('heading', { name: 'Your longest waits' }).waitFor();
      if (count > 0) await other.locator('.code').waitFor();
      else assert.not.match(await other.content(), /train|epochs/);
      await other.close();
    }
    client.send('stdin', 'input_reply', { value: '' });
    await running.done;
  },
);

check(
  'a wait is listed for its owner and the administrator, and found after a restart',
  async () => {
    await system.nbos(['quota', 'bob', '--gpus', '1']);
    const clientOf = async (path: string) => {
      const session = { path, type: 'notebook', kernel: { name: 'python3' } };
      const { kernel } = (await (
        await fetchAs('bob', 'POST', '/api/sessions', session)
      ).json()) as { kernel: { id: string } };
      return system.client(kernel.id);
    };
    const first = await clientOf('bob/first.ipynb');
    const second = await clientOf('bob/second.ipynb');
    const holding = first.execute('input()', { allowStdin: true });
    await admin.getByRole('row', { name: /first\.ipynb.*Running/ }).waitFor();
    const waiting = second.execute('pass');
    const waits = admin.getByRole('region', { name: 'Longest waits' });
    const row = waits.getByRole('row', { name: /second\.ipynb, cell \[[*1]]/ });
    await row.getByText('so far').waitFor();
    await checkLayouts(admin, 'live-wait');
    first.send('stdin', 'input_reply', { value: '' });
    await Promise.all([holding.done, waiting.done]);
    await row.getByText('so far').waitFor({ state: 'detached' });
    assert.not.match(await ann.content(), /second\.ipynb/);
    await restartGateway();
    await row.getByText('that the user may hold at once').waitFor();
    await row.getByRole('link').click();
    await admin.getByText(/^Viewing the past: .* UTC$/).waitFor();
    await admin
      .locator('.notebook details[open] .status')
      .getByText(/waiting/i)
      .waitFor();
    for (const { id, user } of (await system.status()).kernels)
      if (user === 'bob') await system.fetch(`/api/kernels/${id}?final`, { method: 'DELETE' });
  },
);

check('quotas and usage are those of the commands, also after a restart', async () => {
  await tab('People').click();
  await button('Quotas of ann').click();
  await admin.getByLabel('most GPU-hours').fill('40');
  await admin.getByLabel('most CPUs').fill('2');
  await button('Save').click();
  await admin.getByRole('alert').getByText("cannot limit a user's memory or CPUs").waitFor();
  await checkLayouts(admin, 'quotas');
  await admin.getByLabel('most CPUs').fill('');
  await confirm(admin, 'Save');
  await admin.waitForURL(/page=people/);
  await restartGateway();
  await admin.getByRole('row', { name: /^ann.* of 40/ }).waitFor();
  const users = await printed<UserUsage[]>('users');
  assert.equal(
    users.filter(({ gpuHours }) => gpuHours.most === 40).map(({ name }) => name),
    ['ann'],
  );
  const usage = admin.getByRole('region', { name: 'Usage' });
  await usage.getByRole('cell', { name: 'bob' }).waitFor();
  assert.is(
    await downloadedBy(usage.getByRole('button')),
    (await system.nbos(['usage', '--csv'])).stdout,
  );
});

check('a replaced link and a removed user stop working, after a question', async () => {
  await button('Link of bob').click();
  await admin.getByLabel('Replace it').check();
  await admin.getByLabel('Days').fill('99999');
  await button('Apply').click();
  await admin.getByRole('dialog').getByRole('alert').waitFor();
  assert.is((await fetchAs('bob', 'GET', '/api/me')).status, 200, 'a refusal keeps the old link');
  await admin.getByLabel('Days').fill('7');
  await confirm(admin, 'Apply');
  assert.is((await fetchAs('bob', 'GET', '/api/me')).status, 403);
  links.set('bob', await admin.getByLabel('Sign-in link of bob').inputValue());
  assert.is((await fetchAs('bob', 'GET', '/api/me')).status, 200);

  await button('Remove ann').click();
  // The focus starts on Cancel.
  await admin.getByRole('dialog').waitFor();
  await admin.keyboard.press('Enter');
  await admin.getByRole('dialog').waitFor({ state: 'detached' });
  await fetchAs('ann', 'PUT', '/api/contents/ann/notes.txt', {
    type: 'file',
    format: 'text',
    content: 'mine',
  });
  await button('Remove ann').click();
  await confirm(admin, 'Remove');
  await button('Remove ann').waitFor({ state: 'detached' });
  await ann.getByText('ask your administrator').waitFor();
  assert.equal((await printed<SystemStatus>('status')).kernels, []);
  assert.equal(await printed('closed'), []);

  await button('Add people').click();
  await admin.getByLabel('User names').fill('ann');
  await confirm(admin, 'Add');
  await checkLayouts(admin, 'not-added');
  await button('It is the same person').click();
  await confirm(admin, 'Add again');
  links.set('ann', await admin.getByLabel('Sign-in link of ann').inputValue());
  assert.is((await fetchAs('ann', 'GET', '/api/contents/ann/notes.txt')).status, 200);
  assert.not.ok(
    (await system.json<TokenRecord[]>('/nbos/tokens')).some(
      (each) => each.admin && each.name !== 'admin',
    ),
  );
});

check('Hosts drains and enables, and its command brings a dead host back', async () => {
  const shows = async (id: string, state: string): Promise<void> => {
    await admin.getByRole('row', { name: new RegExp(`^${id} ${state} `) }).waitFor();
    const { hosts } = await printed<SystemStatus>('status');
    assert.is(hosts.find((each) => each.id === id)!.state, state);
  };
  await tab('Hosts').click();
  await pressByKeyboard(button('Drain h1'));
  await pressByKeyboard(button('Drain'));
  await shows('h1', 'drained');
  system.kill((await system.status()).hosts.find(({ id }) => id === 'h2')!.pid);
  await shows('h2', 'down');
  await checkLayouts(admin, 'hosts');
  const command = await admin.locator('.command code').innerText();
  assert.not.match(await (await fetchAs('bob', 'GET', '/nbos/status')).text(), system.data);
  await button('Enable h1').click();
  await shows('h1', 'up');
  await tab('Dashboard').click();
  await admin.getByText(`run "${command}" there`).waitFor();
  await admin.waitForURL(`${system.url}/`);
  await admin.goBack();
  system.spawn(command.replace('npx nbos ', '').split(' '));
  await shows('h2', 'up');
});

test.run();
