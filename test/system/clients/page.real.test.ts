// own-network
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

const missing = missingKernel || missingChromium;
const test = suite('the page of a system');
const UP = [
  '--jupyterlab',
  'none',
  ...NO_POOL,
  '--hosts',
  '4',
  '--gpus-per-host',
  '2',
  '--trust-users',
  '--split',
];

/** A picture of one pixel. */
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const CODE = `from IPython.display import display
print("epoch", 1)
display({"image/png": "${PIXEL}"}, raw=True)
input()`;

async function opened(browser: Browser, system: System, token: string): Promise<Page> {
  const page = await (await browser.newContext()).newPage();
  const wrong: string[] = [];
  page.on('console', (message) => wrong.push(message.text()));
  page.on('pageerror', (error) => wrong.push(String(error)));
  await page.goto(`${system.url}/?token=${token}`);
  await page.getByText('Everything is in order.').waitFor();
  await page.getByText('hosts in service').waitFor();
  assert.equal(wrong, []);
  assert.is(page.url(), `${system.url}/`, 'the token is not in the address');
  return page;
}

async function notebook(system: System, path: string): Promise<string> {
  const kernel = { name: 'python3' };
  const body = JSON.stringify({ path, type: 'notebook', kernel });
  const session = { method: 'POST', body };
  return (await system.json<{ kernel: { id: string } }>('/api/sessions', session)).kernel.id;
}

/** Does something to the notebook that is open, and answers the question that comes first. */
async function act(page: Page, name: string): Promise<void> {
  await page.getByRole('region', { name: /ipynb/ }).getByRole('button', { name }).click();
  const question = page.getByRole('dialog');
  assert.match(await question.innerText(), /lost|stop|Variables|variables/);
  await question.getByRole('button', { name }).click();
}

/** The page, and the notebook of its user with a cell that waits for input. */
async function watched(page: Page, system: System) {
  const id = await notebook(system, 'train.ipynb');
  const client = await system.client(id);
  const running = client.execute(CODE, { allowStdin: true });
  await page.getByRole('button', { name: /GPU \d of h\d: admin train\.ipynb, running/ }).click();
  assert.is(await page.getByText('has a replica').count(), 3);
  await page.getByRole('button', { name: 'GPUs requested' }).waitFor();
  const details = page.getByRole('region', { name: 'train.ipynb' });
  await details.getByRole('log').getByText('epoch 1').waitFor();
  const figure = details.getByAltText('Figure from the cell');
  await figure.waitFor();
  assert.is(await figure.getAttribute('src'), `data:image/png;base64,${PIXEL}`);
  assert.is(
    await figure.evaluate((image) => Object(image).naturalWidth),
    1,
    'the browser shows it',
  );
  await details.getByText(/It started on h\d/).waitFor();
  // By keyboard: out of the details, and in again.
  await page.keyboard.press('Escape');
  await details.waitFor({ state: 'detached' });
  await page.keyboard.press('Enter');
  await details.waitFor();
  return {
    id,
    answer: async () => {
      client.send('stdin', 'input_reply', { value: '' });
      await running.done;
      await details.getByText('succeeded').waitFor();
    },
  };
}

testWithPart(
  test,
  missing,
  'a user sees his notebook at work, moves it, and lets it sleep',
  async () => {
    const system = await System.up(UP);
    const browser = await launchChromium();
    try {
      const page = await opened(browser, system, system.token);
      const { token } = await system.json<{ token: string }>('/nbos/tokens', {
        method: 'POST',
        body: JSON.stringify({ name: 'ann' }),
      });
      const other = await opened(browser, system, token);
      const { id, answer } = await watched(page, system);
      await other.getByLabel(/GPU \d of h\d: another user, running/).waitFor();
      await page.getByText('What if', { exact: true }).waitFor();
      assert.is(await other.getByText('What if', { exact: true }).count(), 0);
      await other.getByText('0 running', { exact: true }).waitFor();
      await other.getByText('All users together: 1 running').waitFor();
      assert.not.match(await other.content(), /train/);
      await answer();
      await other.setViewportSize({ width: 390, height: 844 });
      const wide = await other.evaluate('document.documentElement.scrollWidth');
      assert.is(wide, 390, 'a phone shows all of its width');
      const usual = page.viewportSize()!;
      for (const width of [620, 1_010, 1_200]) {
        await page.setViewportSize({ width, height: usual.height });
        const excess = await page
          .locator('section:has(#notebooks)')
          .evaluate((card) => card.scrollWidth - card.clientWidth);
        assert.is(excess, 0, `the table of notebooks fits its card at ${width} pixels`);
      }
      await page.setViewportSize(usual);

      const before = (await system.kernel(id)).replicas.map(({ host }) => host);
      await act(page, 'Move');
      await page
        .getByText(/Moved a replica from h\d to h\d/)
        .first()
        .waitFor();
      const after = (await system.kernel(id)).replicas.map(({ host }) => host);
      assert.is(after.filter((host) => !before.includes(host)).length, 1);

      await act(page, 'Hibernate');
      await page.getByRole('row', { name: /train\.ipynb.*Hibernated/ }).waitFor();
      assert.is((await system.kernel(id)).state, 'asleep');
      await act(page, 'Shut down');
      await page.getByText('Nobody has an open notebook.').waitFor();
      assert.equal((await system.status()).kernels, []);
    } finally {
      await browser.close();
      await system.stop();
    }
  },
);

testWithPart(
  test,
  missing,
  'a page that stays open tells of a lost host, and of a gateway that restarts',
  async () => {
    const system = await System.up(UP);
    const browser = await launchChromium();
    try {
      const page = await opened(browser, system, system.token);
      const { hosts, gateway } = await system.status();
      system.kill(hosts.find(({ id }) => id === 'h3')!.pid);
      await page.getByText('Host h3 is down.').waitFor();
      system.kill(gateway.pid);
      await page.getByText('The gateway is not responding').waitFor();
      await system.start(['gateway', '--port', new URL(system.url).port, '--trust-users']);
      await page.getByText('The gateway is not responding').waitFor({ state: 'hidden' });
      await notebook(system, 'later.ipynb');
      await page.getByRole('row', { name: /later\.ipynb/ }).waitFor();
    } finally {
      await browser.close();
      await system.stop();
    }
  },
);

test.run();
