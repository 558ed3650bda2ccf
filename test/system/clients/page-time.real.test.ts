// own-network
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { textOf } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

const missing = missingKernel || missingChromium;
const test = suite('the past and what if on the page of a system');

/** What the page says of the shown moment. */
const BANNER = 'Viewing the past';

async function opened(browser: Browser, { url, token }: System): Promise<Page> {
  const page = await (await browser.newContext()).newPage();
  const origins = new Set<string>();
  page.on('request', (request) => origins.add(new URL(request.url()).origin));
  await page.goto(`${url}/?token=${token}`);
  await page.getByRole('slider').waitFor();
  assert.equal([...origins], [url], 'no request leaves the address of the gateway');
  return page;
}

testWithPart(
  test,
  missing,
  'the dashboard rewinds by keyboard, tries another policy, and survives a gateway crash',
  async () => {
    const system = await System.up([...NO_POOL, '--hosts', '3', '--gpus-per-host', '2', '--split']);
    const browser = await launchChromium();
    try {
      const { id, client } = await system.notebook();
      await client.run('import time; time.sleep(1)');
      const page = await opened(browser, system);
      await page.getByRole('slider').focus();
      await page.keyboard.press('Home');
      await page.getByText(BANNER).waitFor();
      await page.getByRole('button', { name: 'Back to now' }).click();
      await page.getByText(BANNER).waitFor({ state: 'detached' });

      await page.getByLabel('the policy were').selectOption('reservation');
      await page.getByRole('button', { name: 'Simulate', exact: true }).click();
      await page.getByText(/Simulated with reservation on at most 3 hosts/).waitFor();
      await page.getByRole('row', { name: 'cells completed 1 1' }).waitFor();

      // The gateway that comes next has another page.
      const loaded = page.waitForEvent('load', { timeout: 60_000 });
      await page.context().route('**/web/worker.js', async (route) => {
        const response = await route.fetch();
        await route.fulfill({ response, body: `${await response.text()}\n// newer` });
      });
      const { gateway } = await system.status();
      system.kill(gateway.pid);
      await page.getByText('The gateway is not responding').first().waitFor();
      await system.start(['gateway', '--port', new URL(system.url).port]);
      await page.getByText('The gateway is not responding').waitFor({ state: 'hidden' });
      await loaded;
      await (await system.client(id)).run('time.sleep(0)');
      // What was before is still there: both cells are in the what-if.
      await page.getByLabel('the policy were').selectOption('reservation');
      await page.getByRole('button', { name: 'Simulate', exact: true }).click();
      await page.getByRole('row', { name: 'cells completed 2 2' }).waitFor();
    } finally {
      await browser.close();
      await system.stop();
    }
  },
);

testWithPart(test, missing, 'a restart behind a proxy is not taken for an upgrade', async () => {
  const system = await System.up([...NO_POOL, '--hosts', '1', '--split']);
  const browser = await launchChromium();
  try {
    const page = await browser.newPage();
    // The first request starts the worker, which then fetches its own script to compare it later.
    let requests = 0;
    await page.context().route('**/web/worker.js', async (route) => {
      if (++requests === 2) await route.fulfill({ status: 502, body: 'Bad Gateway' });
      else await route.continue();
    });
    let loads = 0;
    page.on('load', () => loads++);
    const refused = page.waitForResponse((response) => response.status() === 502);
    await page.goto(`${system.url}/?token=${system.token}`);
    await refused;
    const cell = (await system.notebook()).client.execute('print(1); input()', {
      allowStdin: true,
    });
    cell.done.catch(() => {});
    await system.until('the cell runs', async () => textOf(cell.outputs) !== '');

    system.kill((await system.status()).gateway.pid);
    await page.getByText('The gateway is not responding').first().waitFor();
    await page.getByText('The current state is unknown.').waitFor();
    await system.start(['gateway', '--port', new URL(system.url).port]);
    // The worker shows the new gateway's notebook only after it has looked for an upgrade.
    const body = JSON.stringify({ path: 'later.ipynb', type: 'notebook' });
    await system.json('/api/sessions', { method: 'POST', body });
    await page.getByRole('row', { name: /later\.ipynb/ }).waitFor();
    assert.is(loads, 1);
    await page.getByText('had unfinished work on h1 when the gateway started').waitFor();
  } finally {
    await browser.close();
    await system.stop();
  }
});

test.run();
