// own-network
// time-limit: 2400 s
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { shellQuote } from '../../../core/config/shell-quote.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { launchFirefox, missingFirefox } from '../../support/firefox.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { choose, kernelIsIdle, logIn, typeInTerminal } from '../clients/lab-page.ts';
import { notebookOf } from '../clients/served-site.ts';
import { missingServer, Server } from './server.ts';

const URL = 'https://gpu.example.org:8443';
const LINK = `${URL}/hub/user-redirect/git-pull?repo=git://localhost/course&branch=main&urlpath=lab/tree/course/week1.ipynb`;
const WAIT_MS = 120_000;
const APPS = join(PROJECT_ROOT, '.cache/apps');
const MISSING = missingServer || (existsSync(APPS) ? '' : 'run .ci/install apps');

const CELLS = [
  `%load_ext tensorboard
from tensorboardX import SummaryWriter
weight, losses = 0.0, []
with SummaryWriter("runs/first") as writer:
    for step in range(40):
        weight -= 0.1 * (weight - 3)
        losses.append((weight - 3) ** 2)
        writer.add_scalar("loss", losses[-1], step)
%tensorboard --logdir runs`,
  'import plotly.express as px\npx.line(y=losses, title="Loss by step")',
  `import gradio as gr
gr.Interface(lambda x: f"predicted {weight * float(x):.0f}", "text", "label").launch()`,
];
const STREAMLIT = 'import streamlit as st\nif st.button("Ask"): st.write("answered by Streamlit")';
/** It ends when the test lets it. */
const DOWNLOAD = 'until [ -e ~/go ]; do sleep 1; done; git clone git://localhost/course ~/data/set';
const COMMIT = 'git add . && git -c user.name=T -c user.email=t@example.org commit -m week';

async function setUp(server: Server): Promise<string> {
  await server.run(`nbos install --python ${realpathSync(APPS)}/bin/python --url ${URL}
    useradd --create-home --shell /bin/bash ann
    install -d -o ann /srv/disk && ln -s /srv/disk /home/ann/data
    git init -b main /srv/course && cd /srv/course
    echo ${shellQuote(notebookOf(CELLS))} >week1.ipynb
    echo ${shellQuote(STREAMLIT)} >app.py
    echo runs >.gitignore
    ${COMMIT}
    systemd-run git daemon --export-all --base-path=/srv --listen=127.0.0.1`);
  // The student pastes this whole link into the login form.
  return (await server.addPeople('ann'))[0]!.link;
}

/** NBOS_PICTURES names a folder for a screenshot of each step. */
async function picture(page: Page, step: string): Promise<void> {
  const folder = process.env['NBOS_PICTURES'];
  const browser = page.context().browser()!.browserType().name();
  if (folder) await page.screenshot({ path: join(folder, `${browser}-${step}.png`) });
}

async function followLink(browser: Browser, token: string, work: (page: Page) => Promise<void>) {
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    viewport: { width: 1300, height: 900 },
  });
  context.setDefaultTimeout(WAIT_MS);
  const page = await context.newPage();
  try {
    await logIn(page, LINK, token);
    await page.getByText('git://localhost/course').waitFor();
    await picture(page, '1-link');
    await page.getByRole('button', { name: 'Fetch and open' }).click();
    await page.getByRole('tab', { name: 'week1.ipynb' }).click();
    await kernelIsIdle(page, WAIT_MS);
    await work(page);
  } catch (error) {
    await picture(context.pages().at(-1)!, 'failure');
    throw error;
  } finally {
    await browser.close();
  }
}

async function train(page: Page): Promise<void> {
  const runNext = () => choose(page, 'Run', 'Run Selected Cell');
  await runNext();
  await page.locator('iframe[id^=tensorboard]').scrollIntoViewIfNeeded();
  await page
    .frameLocator('iframe[id^=tensorboard]')
    .locator('scalar-card')
    .getByText('loss')
    .first()
    .waitFor();
  await picture(page, '2-tensorboard');
  await runNext();
  await page.locator('.jp-Notebook .js-plotly-plot').getByText('Loss by step').waitFor();
  await page.locator('.jp-Notebook .js-plotly-plot').scrollIntoViewIfNeeded();
  await picture(page, '3-plotly');
  await runNext();
  await page.locator('iframe[src*="/proxy/7860"]').scrollIntoViewIfNeeded();
  const gradio = page.frameLocator('iframe[src*="/proxy/7860"]');
  await gradio.getByRole('textbox').fill('2');
  await gradio.getByRole('button', { name: 'Submit' }).click();
  await gradio.getByText('predicted 6').waitFor();
  await picture(page, '4-gradio');
  await choose(page, 'File', 'Save Notebook');
}

async function leaveWork(server: Server, page: Page): Promise<void> {
  await server.until('grep -q plotly.v1 /home/ann/course/week1.ipynb');
  await server.run('test -d /home/ann/.cache/gradio && test ! -e /tmp/gradio');
  await choose(page, 'File', 'New', 'Terminal');
  await typeInTerminal(page, `tmux new -d '${DOWNLOAD}'`);
  await typeInTerminal(page, `tmux new -d -s py; tmux send -t py 'which python >~/py; exit' Enter`);
  await server.until('grep .nbos/packages /home/ann/py');
  await typeInTerminal(page, 'nohup streamlit run ~/course/app.py &');
  await server.until('ss -ltn | grep :8501');
  await picture(page, '5-terminal');
  await typeInTerminal(page, 'exit');
  await page.locator('.jp-Terminal').waitFor({ state: 'detached' });
}

/** The file that a menu item downloads. */
async function downloaded(page: Page, ...labels: string[]): Promise<[string, Buffer]> {
  const click = async (): Promise<void> => {
    await choose(page, ...labels);
    // JupyterLab asks whether to sanitize the page.
    if (labels.includes('HTML')) await page.locator('.jp-Dialog .jp-mod-accept').click();
  };
  const [download] = await Promise.all([page.waitForEvent('download'), click()]);
  return [download.suggestedFilename(), readFileSync(await download.path())];
}

async function comeBack(server: Server, page: Page): Promise<void> {
  const fileItem = (name: string) =>
    page.locator('.jp-DirListing-item').getByText(name, { exact: true });
  await fileItem('week2.md').waitFor();
  await page.getByRole('tab', { name: 'Jobs' }).click();
  await page.getByText(/Still running: .*tmux/).waitFor();
  await server.run('touch /home/ann/go');
  await server.until('test -e /srv/disk/set/week2.md');
  await page.getByRole('button', { name: 'Apps' }).click();
  await page.getByRole('link', { name: 'tensorboard on port 6006' }).waitFor();
  await picture(page, '6-return');
  const opening = page.context().waitForEvent('page');
  await page.getByRole('link', { name: 'streamlit on port 8501' }).click();
  const tab = await opening;
  await tab.getByRole('button', { name: 'Ask' }).click();
  await tab.getByText('answered by Streamlit').waitFor();
  await picture(tab, '7-streamlit');
  await tab.close();
  await page.getByRole('button', { name: 'OK', exact: true }).click();
  await page.getByRole('tab', { name: 'week1.ipynb' }).click();

  const exported = async (format: string) =>
    (await downloaded(page, 'File', 'Save and Export Notebook As', format)).join();
  assert.match(await exported('HTML'), /^week1\.html,<!DOCTYPE.*Running on local URL/s);
  assert.match(await exported('Executable Script'), /^week1\.py,.*run_line_magic\('tensorboard'/s);
  await fileItem('runs').click({ button: 'right' });
  const [, input] = await downloaded(page, 'Download as an archive');
  assert.match(String(execFileSync('tar', ['-tz'], { input })), 'runs/first/events');

  // The home and the data disk are different file systems.
  await page.evaluate(
    `fetch('/api/contents/ann/data/set/app.py', { method: 'DELETE' }).then(String)`,
  );
  await choose(page, 'View', 'Show Hidden Files');
  await fileItem('.gitignore').click({ button: 'right' });
  await choose(page, 'Show the trash…');
  await page.getByText('ann/data/set/app.py, deleted').waitFor();
  await picture(page, '8-trash');
  await page.getByRole('button', { name: 'Restore', exact: true }).click();
  await server.until('test -e /srv/disk/set/app.py');
  const view = await page.context().newPage();
  await view.goto(`${URL}/nbconvert/html/ann/course/week1.ipynb`);
  assert.is(await view.evaluate('origin'), 'null');
  await picture(view, '9-export');
  // Use another tab: Firefox's driver fails a navigation if an iframe of the page that it leaves
  // fails to load meanwhile, and the export has the iframes of TensorBoard and Gradio.
  const fetching = await page.context().newPage();
  await fetching.goto(`${LINK}&targetpath=data`);
  await fetching.getByRole('button', { name: 'Fetch and open' }).click();
  await fetching.getByText('a folder data that is no copy of').waitFor();
}

const BROWSERS = [
  ['Chromium', missingChromium, launchChromium],
  ['Firefox', missingFirefox, launchFirefox],
] as const;

for (const [name, missing, launch] of BROWSERS)
  testWithPart(test, MISSING || missing, `a student takes a course with only ${name}`, () =>
    Server.use({ gpus: 1 }, async (server) => {
      const token = await setUp(server);
      const open = () => launch((path) => server.onLaptop(path));
      await followLink(await open(), token, (page) =>
        train(page).then(() => leaveWork(server, page)),
      );
      await server.run(`cd /srv/course && touch week2.md && ${COMMIT}`);
      await followLink(await open(), token, (page) => comeBack(server, page));
      assert.not.match(await server.run('journalctl --unit nbos'), 'MaxListenersExceededWarning');
    }),
  );

test.run();
