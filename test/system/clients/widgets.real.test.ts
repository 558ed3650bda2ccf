// own-network
// time-limit: 400 s
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Locator } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { NO_POOL, System } from '../e2e/system.ts';
import { kernelIsIdle } from './lab-page.ts';
import { JUPYTER_PYTHON, missingJupyter } from './python.ts';

const missing = missingJupyter || missingChromium;
const test = suite<Record<string, never>>('widgets with binary data in JupyterLab');
const PAGE_MS = 60_000;
const SHOWN_MS = 30_000;

/** A picture of one pixel. */
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const SOURCE = `import base64, ipywidgets
ipywidgets.Image(value=base64.b64decode("${PIXEL}"))`;

interface Picture {
  naturalWidth: number;
}

let system: System;
let browser: Browser;
const folder = mkdtempSync(join(tmpdir(), 'nbos-widgets-'));

test.before(async () => {
  if (missing !== '') return;
  system = await System.up([...NO_POOL, '--python', JUPYTER_PYTHON]);
  const installed = await system.nbos(['kernelspec', 'install', '--prefix', folder]);
  assert.is(installed.status, 0, installed.stderr);
  browser = await launchChromium();
});
test.after(async () => {
  await browser?.close();
  if (system !== undefined) assert.equal(await system.stop(), [], 'processes left behind');
  rmSync(folder, { recursive: true, force: true });
});

/** Runs the cell in a JupyterLab of its own until `find` finds something under it, for `check`. */
async function inLab(
  kernel: string,
  words: readonly string[],
  find: (output: Locator) => Locator,
  check: (found: Locator) => Promise<unknown> = async () => undefined,
): Promise<void> {
  const cell = { cell_type: 'code', execution_count: null, metadata: {}, outputs: [] };
  const kernelspec = { name: kernel, display_name: kernel, language: 'python' };
  const cells = [{ ...cell, source: SOURCE }];
  const notebook = { cells, metadata: { kernelspec }, nbformat: 4, nbformat_minor: 5 };
  writeFileSync(join(folder, `${kernel}.ipynb`), JSON.stringify(notebook));
  const port = await findFreePort();
  const url = `http://127.0.0.1:${port}`;
  const lab = startLab(kernel, [`--ServerApp.port=${port}`, ...words]);
  try {
    await system.untilAvailable(
      'JupyterLab serves',
      async () => (await fetch(`${url}/api`)).ok,
      PAGE_MS,
    );
    const page = await browser.newPage();
    await page.goto(`${url}/lab/tree/${kernel}.ipynb?token=lab-token`);
    await kernelIsIdle(page, PAGE_MS);
    const found = find(page.locator('.jp-Notebook .jp-Cell-outputArea').first()).first();
    await page.locator('.jp-Notebook .cm-content').first().click();
    await page.keyboard.press('Control+Enter');
    await found.waitFor({ timeout: 4 * SHOWN_MS });
    await check(found);
  } finally {
    lab.kill('SIGTERM');
    await new Promise((resolve) => lab.once('exit', resolve));
  }
}

function startLab(name: string, words: readonly string[]): ChildProcess {
  const usual = ['-m', 'jupyterlab', '--no-browser', '--allow-root', '--LabApp.news_url='];
  return spawn(JUPYTER_PYTHON, [...usual, ...words], {
    cwd: folder,
    env: {
      ...process.env,
      NBOS_URL: system.url,
      NBOS_TOKEN: system.token,
      JUPYTER_GATEWAY_AUTH_TOKEN: system.token,
      JUPYTER_TOKEN: 'lab-token',
      JUPYTER_PATH: join(folder, 'share', 'jupyter'),
      JUPYTER_CONFIG_DIR: folder,
      JUPYTERLAB_SETTINGS_DIR: folder,
      // Another one's would open its notebook too, and ask for its kernel.
      JUPYTERLAB_WORKSPACES_DIR: join(folder, name),
    },
    stdio: 'ignore',
  });
}

testWithPart(test, missing, 'the kernel "NotebookOS" shows a picture in a plain JupyterLab', () =>
  inLab(
    'nbos',
    [],
    (output) => output.locator('img'),
    (image) => {
      const width = () => image.evaluate((img) => (img as unknown as Picture).naturalWidth);
      return system.until('the picture is there', async () => (await width()) === 1);
    },
  ),
);

testWithPart(test, missing, 'with --gateway-url a note under the cell says what to do', () =>
  inLab('python3', [`--gateway-url=${system.url}`], (output) =>
    output.getByText('nbos extension install'),
  ),
);

test.run();
