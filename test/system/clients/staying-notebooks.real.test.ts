// own-network
// time-limit: 600 s
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { TokenRecord } from '../../../live/protocol/api/admin-types.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';
import { checkLayouts, confirm } from './dashboard-page.ts';

/** Each test goes on from the one before. */
const test = suite('notebooks that must stay');
const missing = missingKernel || missingChromium;
const ON_A_TERMINAL = ['python3', '-c', 'import pty, sys; pty.spawn(sys.argv[1:])'];
const check = (name: string, body: () => Promise<void>) => testWithPart(test, missing, name, body);
const GENERATOR = 'x = 42; g = (i for i in range(9))';

let workspace: string;
let system: System;
let browser: Browser;
let admin: Page;
let token: string;

const button = (name: string) => admin.getByRole('button', { name, exact: true });
const tab = (name: string) => admin.getByRole('navigation').getByRole('link', { name });
const table = () => admin.locator('section[aria-labelledby=notebooks]');
const rowOf = (path: string) => table().getByRole('row', { name: path });

function fetchAsAnn(path: string, body: object): Promise<Response> {
  const headers = { authorization: `token ${token}` };
  return fetch(system.url + path, { method: 'POST', headers, body: JSON.stringify(body) });
}

/** Opens a notebook of Ann's, and runs `code` in it. `run` returns what a cell shows. */
async function open(path: string, code: string) {
  const session = { path, type: 'notebook', kernel: { name: 'python3' } };
  const answer = await fetchAsAnn('/api/sessions', session);
  const { id } = ((await answer.json()) as { kernel: { id: string } }).kernel;
  const client = await NotebookClient.open(system.url, token, id);
  const run = async (cell: string): Promise<string> =>
    (await client.run(cell, { metadata: { cellId: 'x' } })).text;
  await run(code);
  const executor = async () => {
    const { replicas, executor } = await system.kernel(id);
    return replicas.find((each) => each.id === executor)!;
  };
  return { id, run, executor };
}

async function openPanel(path: string): Promise<void> {
  await tab('Dashboard').click();
  await rowOf(path).getByRole('button').click();
}

test.before(async () => {
  if (missing !== '') return;
  workspace = mkdtempSync(join(tmpdir(), 'nbos-staying-'));
  const site = ['--hosts', '2', '--replicas', '1', '--trust-users', '--workspace', workspace];
  system = await System.up([...NO_POOL, ...LONG_HOST_TIMEOUT, ...site, '--jupyterlab', 'none']);
  const request = { method: 'POST', body: '{"name":"ann"}' };
  token = (await system.json<TokenRecord>('/nbos/tokens', request)).token!;
  browser = await launchChromium();
  admin = await browser.newPage();
  await admin.goto(`${system.url}/?token=${system.token}`);
});
test.after(async () => {
  await browser?.close();
  await system?.stop();
  if (workspace) rmSync(workspace, { recursive: true });
});

check('a drain that cannot finish says so, and "Hibernate anyway" ends it', async () => {
  const path = 'ann/stuck.ipynb';
  const { run, executor } = await open(path, GENERATOR);
  const { host } = await executor();
  await rowOf(path).getByText('Pinned').waitFor();
  await tab('Hosts').click();
  await button(`Drain ${host}`).click();
  await admin.getByText('1 notebook cannot move without a loss').waitFor();
  await confirm(admin, 'Drain');
  await admin.getByText('This drain cannot finish').waitFor();
  await admin.locator('.staying').getByText('g: generator').waitFor();
  assert.not.match(await admin.content(), 'Do not stop it yet');
  await checkLayouts(admin, 'stuck-drain');

  await openPanel(path);
  await admin.getByText(`The drain of ${host} cannot finish`).waitFor();
  await button('Move').click();
  await admin.getByRole('dialog').getByText(`cannot leave ${host}`).waitFor();
  assert.ok(await admin.getByRole('dialog').getByRole('button', { name: 'Move' }).isDisabled());
  await checkLayouts(admin, 'stuck-move');
  await button('Cancel').click();
  await admin.keyboard.press('Escape');

  await tab('Hosts').click();
  await button(`Hibernate anyway: ${path}`).click();
  await admin.getByRole('dialog').getByText('g: generator').waitFor();
  await checkLayouts(admin, 'hibernate-anyway');
  await confirm(admin, 'Hibernate anyway');
  await admin.getByRole('row', { name: new RegExp(`^${host} drained .*lose no work`) }).waitFor();
  assert.match(await run('pass'), 'admin (an administrator) hibernated this kernel');
  assert.match(await run('print(x + 1)'), '43');
  assert.is.not((await executor()).host, host);
  await button(`Enable ${host}`).click();
});

check('Hibernate shows its progress through a reload, until the save ends', async () => {
  const path = 'ann/slow.ipynb';
  const { id, run, executor } = await open(path, GENERATOR);
  const { pid } = await executor();
  /** The last save waits for the process for as long as `meanwhile` lasts. */
  const whileSaving = async (stopped: number, meanwhile: () => Promise<void>): Promise<void> => {
    process.kill(stopped, 'SIGSTOP');
    await meanwhile().finally(() => process.kill(stopped, 'SIGCONT'));
  };
  await openPanel(path);
  await whileSaving(pid, async () => {
    await button('Hibernate').click();
    await confirm(admin, 'Hibernate');
    const progress = rowOf(path).getByText(/Hibernating for .*admin asked: saving its variables/);
    await progress.waitFor();
    await admin.reload();
    await progress.waitFor();
    await checkLayouts(admin, 'hibernating');
  });
  await rowOf(path).getByText('Hibernated by admin.').waitFor();
  await admin.locator('.activity li', { hasText: 'slow.ipynb was hibernated by admin' }).waitFor();
  assert.match(await run('pass'), 'admin (an administrator) hibernated this kernel');
  await rowOf(path).getByText('Hibernated by admin.').waitFor({ state: 'detached' });
  await admin.keyboard.press('Escape');

  await run(GENERATOR);
  assert.match((await system.nbos(['sleep', path])).stderr, /would lose unsaved state: g: /);
  let told = '';
  await whileSaving((await executor()).pid, async () => {
    const command = system.spawn(['sleep', id, '--force'], ON_A_TERMINAL);
    for (const stream of [command.stdout!, command.stderr!])
      stream.on('data', (text) => (told += text));
    await system.until('the command shows its step', async () => told.includes('saving its'));
    assert.not.match(told, 'hibernated');
  });
  await system.until('the command ends', async () => told.includes('hibernated'));
});

check('idle notebooks are hibernated and shut down together, and Ann is told', async () => {
  const pinned = await open('ann/pinned.ipynb', GENERATOR);
  const spared = await open('ann/spared.ipynb', 'y = 1');
  const wanted = { action: 'shut-down', kernels: [spared.id], idleDays: 0 };
  assert.is((await fetchAsAnn('/nbos/idle-kernels', wanted)).status, 403);
  await table()
    .getByRole('row', { name: /spared.*Idle.* [1-9]\d+ B/ })
    .waitFor();
  const dialog = admin.getByRole('dialog');
  const select = async (): Promise<void> => {
    await button('Select idle notebooks').click();
    await dialog.getByText('No notebook has idled for that long.').waitFor();
    await dialog.getByLabel('Idle for more than').fill('0');
    await dialog.getByRole('checkbox', { name: 'spared.ipynb' }).uncheck();
  };
  await select();
  await dialog.locator('li', { hasText: 'pinned.ipynb' }).getByText('g: generator').waitFor();
  await checkLayouts(admin, 'idle-notebooks');
  await confirm(admin, 'Hibernate 2 notebooks');
  await table().getByText('2 of 2 idle notebooks hibernated.').waitFor();
  await checkLayouts(admin, 'idle-hibernated');
  const states = async () =>
    (await system.status()).kernels.map(({ notebookState }) => notebookState.is);
  assert.equal(await states(), ['hibernated', 'hibernated', 'hibernated', 'idle']);
  assert.match(await pinned.run('pass'), 'admin (an administrator) hibernated this kernel');

  await rowOf('ann/pinned.ipynb').getByText('Idle').waitFor();
  await select();
  await dialog.getByLabel('Shut down:').check();
  await confirm(admin, 'Shut down 3 notebooks');
  await table().getByText('3 of 3 idle notebooks shut down.').waitFor();
  assert.equal(await states(), ['idle']);
  const ann = await browser.newPage();
  await ann.goto(`${system.url}/?token=${token}`);
  await ann.getByText('was shut down by admin').nth(2).waitFor();
  assert.not.match(await ann.content(), 'idle notebooks');
});

test.run();
