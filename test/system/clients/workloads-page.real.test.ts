// own-network
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';
import { checkLayouts, confirm, downloadedBy } from './dashboard-page.ts';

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
    await page.locator('input[type=file]').setInputFiles({
      name: 'jobs.csv',
      mimeType: 'text/csv',
      buffer: Buffer.from('job,t0,secs,cards\na,0,3600,1\nb,30,100,1\n'),
    });
    await page.getByText("--columns 'submit=?,duration=?,id=job'").waitFor();
    await checkLayouts(page, 'workload-form');
    await page.getByLabel('Columns').fill('submit=t0:s,duration=nothing');
    await button('Upload again').click();
    await page.getByText('has no column "nothing"').waitFor();
    await page.getByLabel('Columns').fill("--columns 'submit=t0:s,duration=secs:s,gpus=cards'");
    await page.keyboard.press('Enter');
    await page.getByText('2 notebooks run 2 cells in 1 h.').waitFor();
    const stored = await system.json<{ cells: number }>('/nbos/traces/jobs.csv/check');
    assert.is(stored.cells, 2, 'the stored trace needs no columns');
    await page.locator('input[type=file]').setInputFiles({
      name: 'jobs.csv',
      mimeType: 'text/csv',
      buffer: Buffer.from(
        'job_id,num_gpu,submit_time,iterations,model_name,duration,interval\n0,abc,0,1,a,60,0\n',
      ),
    });
    await page.getByRole('dialog', { name: 'Replace the trace jobs.csv?' }).waitFor();
    await button('Replace').click();
    await page.getByText(/found "abc".*\(at .*2.*num_gpu/).waitFor();
    const notebooks = page.getByRole('spinbutton', { name: 'notebooks' });
    await notebooks.fill('2.5');
    await button('Generate').click();
    await notebooks.and(page.locator(':invalid:focus')).waitFor();
    await notebooks.fill('6');
    await button('Generate').click();
    await page.getByText(/^6 notebooks run \d+ cells/).waitFor();
    await page.getByLabel('Synthetic trace preset').selectOption('A few users, three hours');
    await page.getByLabel('Model size in GB').fill('0.5');
    await button('Generate').click();
    const name = page.getByRole('textbox', { name: 'Name' });
    await name.fill('demo');
    await page.getByText(/^10 notebooks run \d+ cells in 3 h\.$/).waitFor();
    assert.is(await name.inputValue(), 'demo', 'a trace that is ready later leaves the name');
    await button('Start').dblclick();
    await page.getByText('runs 60 times as fast as the trace').waitFor();
    assert.is(await page.getByText('there is a workload').count(), 0);
    const slider = page.locator('.details input[type=range]');
    await slider.press('ArrowRight');
    await page.getByText('runs 90 times as fast as the trace').waitFor();
    await page
      .getByText(/^running on h1/)
      .first()
      .waitFor();
    await page.getByText(/^[1-9]\d* of \d+ cells/).waitFor();
    await button('Pause').click();
    await page.getByText('paused', { exact: true }).waitFor();

    const { token } = await system.json<{ token: string }>('/nbos/tokens', {
      method: 'POST',
      body: JSON.stringify({ name: 'ann' }),
    });
    assert.is(await (await opened(token)).getByText('Workloads').count(), 0);

    await page.reload();
    // At a high speed, the workload could end before it is stopped.
    await slider.press('Home');
    await button('Resume').click();
    await page.getByText('runs 1 times as fast as the trace').waitFor();
    await button('Stop').click();
    await confirm(page, 'Stop');
    await page.getByText('stopped', { exact: true }).waitFor();
    assert.equal((await system.status()).kernels, []);
    await page.getByText(/^replayed .*: [\d.]+ (min|h) of 3 h$/).waitFor();
    assert.match(await downloadedBy(page.getByRole('link', { name: 'cells.csv' })), 'completed');
    assert.is((await system.fetch('/nbos/workloads/demo/files/report.html')).status, 200);
    await checkLayouts(page, 'workload');
    await button('Delete').click();
    await confirm(page, 'Cancel');
    assert.is((await system.fetch('/nbos/workloads/demo')).status, 200);
    await button('Delete').click();
    await confirm(page, 'Delete');
    await button('Delete').waitFor({ state: 'detached' });
  } finally {
    await browser.close();
    assert.equal(await system.stop(), []);
  }
});

test.run();
