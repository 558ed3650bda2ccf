// own-network
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../skip.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

const missing = missingKernel || missingChromium;
const test = suite('workloads in the page');

testWithPart(test, missing, 'an admin plays a workload, and changes and stops it', async () => {
  const system = await System.up([
    ...NO_POOL,
    '--hosts',
    '1',
    '--gpus-per-host',
    '2',
    '--trust-users',
    ...['--jupyterlab', 'none'],
  ]);
  const browser = await launchChromium();
  const opened = async (token: string) => {
    const page = await (await browser.newContext()).newPage();
    await page.goto(`${system.url}/?token=${token}`);
    await page.getByText('Everything is in order.').waitFor();
    return page;
  };
  try {
    const page = await opened(system.token);
    const button = (name: string) => page.getByRole('button', { name, exact: true });
    await page.getByText('Replay a trace').click();
    await page.locator('input[type=file]').setInputFiles({
      name: 'garbage.csv',
      mimeType: 'text/csv',
      buffer: Buffer.from('this is\nno trace'),
    });
    await page.getByText('This trace cannot be replayed.').waitFor();
    assert.ok(await button('Start').isDisabled());
    await button('Generate').click();
    await page.getByText(/^6 notebooks run \d+ cells/).waitFor();
    await page.getByLabel('Synthetic trace preset').selectOption('A few users, three hours');
    await page.getByLabel('Model size in GB').fill('0.5');
    await button('Generate').click();
    const name = page.getByRole('textbox', { name: 'Name' });
    await name.fill('demo');
    await page.getByText(/^10 notebooks run \d+ cells in 3 h\.$/).waitFor();
    assert.is(await name.inputValue(), 'demo', 'a trace that is ready later leaves the name');
    await button('Start').click();
    await page.getByText('runs 60 times as fast as the trace').waitFor();
    await page.locator('.details input[type=range]').fill('3');
    await page.getByText('runs 1000 times as fast as the trace').waitFor();
    await page
      .getByText(/^running on h1/)
      .first()
      .waitFor();
    await button('Pause').click();
    await page.getByText('paused', { exact: true }).waitFor();

    // While it is paused: at this speed the workload may end before a second page has loaded.
    const { token } = await system.json<{ token: string }>('/nbos/tokens', {
      method: 'POST',
      body: JSON.stringify({ name: 'ann' }),
    });
    assert.is(await (await opened(token)).getByText('Workloads').count(), 0);

    await page.reload();
    await button('Resume').click();
    await page.getByText('runs 1000 times as fast as the trace').waitFor();
    await button('Stop').click();
    await page.getByText('stopped', { exact: true }).waitFor();
    assert.equal((await system.status()).kernels, []);
    await button('Delete').click();
    await button('Delete').waitFor({ state: 'detached' });
  } finally {
    await browser.close();
    assert.equal(await system.stop(), []);
  }
});

test.run();
