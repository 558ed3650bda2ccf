// time-limit: 900 s
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { test } from 'uvu';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { choose, kernelIsIdle, logIn, typeInTerminal } from '../clients/lab-page.ts';
import { missingServer, Server } from '../install/server.ts';
import { readSteps } from './page.ts';

const URL = 'https://localhost:8443';
const WAIT_MS = 180_000;

/** NBOS_PICTURES=docs/tutorials renews the page's pictures. */
async function picture(page: Page, name: string, height: number): Promise<void> {
  const folder = process.env['NBOS_PICTURES'];
  const clip = { x: 0, y: 0, width: 1200, height };
  if (folder) await page.screenshot({ path: join(folder, name), clip });
}

async function visit(browser: Browser): Promise<Page> {
  const viewport = { width: 1200, height: 760 };
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport });
  page.setDefaultTimeout(WAIT_MS);
  return page;
}

async function run(page: Page, code: string): Promise<void> {
  await page.locator('.jp-Notebook .jp-CodeCell .cm-content').last().fill(code);
  await page.keyboard.press('Shift+Enter');
}

async function follow(server: Server, browser: Browser): Promise<void> {
  const [clone, training, ...rest] = readSteps('first-visit.md');
  if (clone?.kind !== 'command' || training?.kind !== 'cell') throw new Error('other steps');
  const lastLine = (text: string) => text.trim().split('\n').at(-1)!;
  const link = lastLine(await server.run('nbos login && nbos kernels && nbos login', 'ann'));
  let page = await visit(browser);
  await page.goto(link);
  // JupyterLab opens the Launcher at its start only if nothing else is open yet.
  await page.getByRole('tab', { name: 'Launcher' }).waitFor();
  await choose(page, 'File', 'New', 'Terminal');
  await typeInTerminal(page, clone.line.replace('YOUR_REPOSITORY', '/tmp/course.git'));
  await server.until('test "$(stat -c %U /home/ann/course/.git)" = ann');
  await page.getByRole('tab', { name: 'Launcher' }).click();
  await page.locator('.jp-LauncherCard[data-category=Notebook]').first().click();
  await kernelIsIdle(page, WAIT_MS);
  await run(page, training.code);
  await page.getByText(/: weight 3\.0/).waitFor();
  await page.getByText('On a shared GPU').waitFor();
  await choose(page, 'File', 'Save Notebook');
  await page.getByRole('dialog').getByRole('textbox').fill('train.ipynb');
  await page
    .getByRole('dialog')
    .getByRole('button', { name: /^Rename/ })
    .click();
  await server.until('grep linspace /home/ann/train.ipynb && nbos kernels | grep train.ipynb');
  await page.close();

  page = await visit(browser);
  await page.goto(link);
  await page.getByText('works only once').waitFor();
  await logIn(page, URL, lastLine(await server.run('nbos token add ann')));
  for (const text of ['Running', 'GB free', 'Pretend A100, 8 GB', 'GPU time'])
    await page.getByText(text).waitFor();
  await picture(page, 'first-visit-home.png', 380);
  await page.getByRole('link', { name: 'train.ipynb' }).click();
  const output = page.getByText(/: weight 3\.0/);
  await output.filter({ hasNotText: await output.innerText() }).waitFor();
  await choose(page, 'Kernel', 'Interrupt Kernel');
  await page.getByText('KeyboardInterrupt').first().waitFor();
  for (const step of rest) {
    if (step.kind !== 'cell') throw new Error('other steps');
    await kernelIsIdle(page, WAIT_MS);
    // Each cell must end before the next is sent, because `%undo` refuses in a Run All.
    const ended = page.locator('.jp-InputPrompt').getByText(/^\[\d+\]/);
    const count = await ended.count();
    await run(page, step.code);
    await ended.nth(count).waitFor();
    if (step.shown) await page.getByText(step.shown).waitFor();
  }
  await picture(page, 'first-visit.png', 760);
  await page.getByText(/^RAM \d/).waitFor({ state: 'attached' });

  await choose(page, 'Kernel', 'Shut Down Kernel');
  await server.until('nbos closed | grep train.ipynb');
  page.on('dialog', (dialog) => void dialog.accept());
  await page.goto(URL);
  await page.getByRole('button', { name: 'Delete variables' }).click();
  await server.until('nbos closed | grep "no closed notebook"');

  await server.run('rm /etc/needrestart/conf.d/nbos.conf; systemctl restart nbos');
  await server.until('nbos hosts');
  page = await visit(browser);
  await logIn(page, URL, lastLine(await server.run('nbos token add ann --admin --label ops')));
  await page.getByText('needrestart restarts the service').waitFor();
}

testWithPart(
  test,
  missingServer || missingChromium,
  'the steps of the tutorial work as printed, in a browser on an installed server',
  () =>
    Server.use({ gpus: 2 }, async (server) => {
      await server.run(`nbos install --python /opt/lab/bin/python --url ${URL}
      useradd --create-home --shell /bin/bash ann`);
      await server.run('git init --bare /tmp/course.git', 'ann');
      const browser = await launchChromium((path) => server.inNetwork(path));
      await follow(server, browser).finally(() => browser.close());
    }),
);

test.run();
