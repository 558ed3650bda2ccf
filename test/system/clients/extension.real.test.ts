// own-network
// time-limit: 600 s
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { works } from '../../cli/live/run-nbos.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { LONG_HOST_TIMEOUT, System } from '../e2e/system.ts';
import { JUPYTER_PYTHON, missingJupyter } from './python.ts';

/**
 * The toolbar in JupyterLab and Notebook 7, through the kernelspec. `jupyterlab.real.test.ts` has
 * it in gateway mode. NBOS_PICTURES names a folder for screenshots.
 */
const test = suite('the extension in a browser');
const missing = missingJupyter || missingChromium;
const WAIT = { timeout: 60_000 };
const folder = mkdtempSync(join(tmpdir(), 'nbos-extension-'));

let system: System;
let server: ChildProcess;
let startServer: () => Promise<unknown>;
let browser: Browser;
let page: Page;
let url = '';
const errors: string[] = [];

/** Code that runs until the test has made the file. */
const held = (name: string): string =>
  `import os, time\nwhile not os.path.exists(${JSON.stringify(join(folder, name))}):\n    time.sleep(0.1)`;

function writeNotebook(name: string, kernel: string, sources: readonly string[]): void {
  const empty = { cell_type: 'code', execution_count: null, metadata: {}, outputs: [] };
  const cells = sources.map((source, at) => ({ ...empty, id: `c${at}`, source }));
  const metadata = { kernelspec: { name: kernel, display_name: kernel, language: 'python' } };
  const notebook = { cells, metadata, nbformat: 4, nbformat_minor: 5 };
  writeFileSync(join(folder, name), JSON.stringify(notebook));
}

test.before(async () => {
  if (missing !== '') return;
  const hostTypes = [
    { name: 'small', gpus: 2, gpuType: 'L4', vramMb: 2 * 24_576, maxHosts: 1 },
    { name: 'large', gpus: 2, gpuType: 'H100', vramMb: 2 * 81_920, maxHosts: 1 },
  ];
  const settings = [
    '--set',
    `hostTypes=${JSON.stringify(hostTypes)}`,
    '--set',
    'replicas=1',
    '--set',
    'gpuHoursPerWeek=20',
    '--policy',
    'fair',
    ...LONG_HOST_TIMEOUT,
  ];
  system = await System.up(['--python', JUPYTER_PYTHON, '--hosts', '1', ...settings]);
  writeNotebook('train.ipynb', 'nbos', [
    `# nbos: background\nweights = bytes(40_000_000)\n${held('trained')}`,
    // The process ends slowly, so that the next cell arrives while it hibernates.
    'import atexit, socket\natexit.register(time.sleep, 60)\nlistener = socket.create_server(("127.0.0.1", 0))',
    'print("size", len(weights))',
  ]);
  writeNotebook('all.ipynb', 'nbos', [
    'done = []',
    '%%gpus 9\ndone += ["train"]',
    'print("saved")',
  ]);
  writeNotebook('ask.ipynb', 'nbos', [
    '%xmode Minimal\nfor n in 1, 2: print("epoch", n); input(f"Rate {n}?")\nraise TimeoutError',
  ]);
  writeNotebook('undo.ipynb', 'nbos', [
    '%gpus 0\nrows = [1, 2]',
    'rows.clear(); print("cleared", len(rows))',
    'print("rows", rows)',
    'stream = (row for row in rows)',
    'import sys; sys.setrecursionlimit(4321); print("limit", 4321)',
  ]);
  writeNotebook('plain.ipynb', 'python3', ['print("plain", 6 * 7)']);
  const places = ['JUPYTER_DATA_DIR', 'JUPYTER_CONFIG_DIR', 'JUPYTERLAB_SETTINGS_DIR'];
  const env = {
    ...process.env,
    ...Object.fromEntries(places.map((name) => [name, join(folder, '.jupyter')])),
    NBOS_URL: system.url,
    NBOS_TOKEN: system.token,
    JUPYTER_TOKEN: 'lab-token',
  };
  for (const what of ['kernelspec', 'extension']) await works([what, 'install'], env);
  const settingsOfLab = join(folder, '.jupyter', '@jupyterlab', 'apputils-extension');
  mkdirSync(settingsOfLab, { recursive: true });
  writeFileSync(join(settingsOfLab, 'notification.jupyterlab-settings'), '{"fetchNews": "false"}');
  const port = await findFreePort();
  url = `http://127.0.0.1:${port}`;
  const words = ['-m', 'jupyterlab', '--no-browser', '--allow-root', `--ServerApp.port=${port}`];
  const offline = ['--LabApp.news_url=', '--LabApp.extension_manager=readonly'];
  startServer = () => {
    server = spawn(JUPYTER_PYTHON, [...words, ...offline], { cwd: folder, env, stdio: 'ignore' });
    return system.untilAvailable('JupyterLab serves', async () => (await fetch(`${url}/api`)).ok);
  };
  browser = await launchChromium();
  page = await browser.newPage({ viewport: { width: 1280, height: 460 } });
  page.on('pageerror', ({ stack = '' }) => stack.includes('notebookos') && errors.push(stack));
  await startServer();
});

test.after(async () => {
  await browser?.close();
  if (server?.kill('SIGTERM')) await new Promise((resolve) => server.once('exit', resolve));
  if (system !== undefined) assert.equal(await system.stop(), [], 'processes left behind');
  rmSync(folder, { recursive: true, force: true });
  assert.equal(errors, []);
});

const button = () => page.locator('.nbos-Indicator button:visible');
const cell = (index: number) => page.locator('.jp-Notebook:visible .jp-Cell').nth(index);

async function picture(name: string, of = page): Promise<void> {
  const into = process.env['NBOS_PICTURES'];
  if (into) await of.screenshot({ path: join(into, `${name}.png`) });
}

async function says(text: string): Promise<void> {
  await button()
    .getByText(text, { exact: true })
    .waitFor(WAIT)
    .catch(async (error) => {
      await picture('failure');
      assert.unreachable(`expected "${text}" in "${await button().allInnerTexts()}": ${error}`);
    });
}

async function run(index: number): Promise<void> {
  await cell(index).locator('.cm-content').click();
  await page.keyboard.press('Control+Enter');
}

async function choose(label: string): Promise<void> {
  await button().click();
  await page.locator('.nbos-Menu').getByText(label, { exact: true }).click();
}

testWithPart(
  test,
  missing,
  'the JupyterLab toolbar chooses GPUs, and shows waiting, suspension and hibernation',
  async () => {
    await page.goto(`${url}/lab/tree/train.ipynb?token=lab-token`);
    await says('1 GPU on demand');
    await choose('At least 80 GB');
    await choose('2 GPUs');
    await says('2 GPUs on demand');
    await button().click();
    await page.locator('.nbos-Menu .lm-mod-toggled').getByText('At least 80 GB').waitFor(WAIT);
    await page.locator('.nbos-Menu').getByText('L4', { exact: true }).click();
    const { client: neighbour } = await system.notebook({ KERNEL_GPUS: '1' });
    neighbour.execute(`print("in")\n${held('left')}`);
    await neighbour.printed('in\n');
    await run(0);
    await says('Waiting for 2 GPUs');
    await cell(0).getByText('begin it with %%gpus 1').waitFor(WAIT);
    await cell(0).getByText('2 GPUs of type L4').waitFor(WAIT);
    await picture('waiting');
    writeFileSync(join(folder, 'left'), '');
    await says('Holding 2 GPUs');
    // The button of a reloaded page needs kernel_info, which the busy kernel cannot answer.
    await page.keyboard.press('Control+s');
    await page.reload();
    await says('Holding 2 GPUs');
    await page.locator('.jp-Notebook-ExecutionIndicator[data-status=busy]').waitFor(WAIT);
    await button().click();
    await page.locator('.nbos-Menu .lm-mod-toggled').getByText('2 GPUs').waitFor(WAIT);
    await picture('holding');
    // A notebook that is still loading may take the focus from the open menu at any time.
    await cell(0).focus();
    await page.keyboard.press('Escape');
    await page.locator('.nbos-Menu').waitFor({ ...WAIT, state: 'detached' });
    neighbour.execute(held('left again'));
    await says('Suspended');
    await button().click();
    await picture('suspended');
    await page.keyboard.press('Escape');
    writeFileSync(join(folder, 'left again'), '');
    await says('Holding 2 GPUs');
    writeFileSync(join(folder, 'trained'), '');
    await run(1);
    await says('Pinned');
    await says('listener: socket');
    await picture('pinned button');
    assert.is(await cell(1).locator('.jp-OutputArea-output').count(), 0, 'a pin gets no note');
    await button().click();
    await picture('pinned');
    await page.keyboard.press('Escape');
    await says('2 GPUs on demand');
    await choose('Hibernate');
    await page.locator('.jp-Dialog').getByText('would differ').waitFor(WAIT);
    await page.locator('.jp-Dialog').getByRole('button', { name: 'Hibernate' }).click();
    await says('Hibernated');
    await choose('No GPU');
    await picture('hibernated');
    const { kernels } = await system.status();
    assert.is(kernels.find(({ path }) => path.endsWith('train.ipynb'))?.state, 'asleep');
    await run(2);
    await cell(2).getByText('size 40000000').waitFor(WAIT);
    await says('No GPU');
    assert.equal(await page.locator('.jp-Dialog').allInnerTexts(), []);
    const opened = page.context().waitForEvent('page');
    await choose('Open the Dashboard');
    const dashboard = await opened;
    await dashboard.waitForURL(`${system.url}/`);
    await dashboard.getByLabel('sign-in link').fill(system.token);
    await picture('login', dashboard);
    await dashboard.getByRole('button', { name: 'Sign in' }).click();
    await dashboard.getByText('train.ipynb').first().waitFor(WAIT);
    await dashboard.close();
  },
);

testWithPart(
  test,
  missing,
  'JupyterLab: a cell at an input prompt lends its GPUs, and an error gets a hint',
  async () => {
    await page.goto(`${url}/lab/tree/ask.ipynb?reset`);
    await says('1 GPU on demand');
    await run(0);
    const { client: neighbour } = await system.notebook({ KERNEL_GPUS: '2' });
    for (const epoch of [1, 2]) {
      await cell(0).locator('.jp-Stdin-prompt').getByText(`Rate ${epoch}?`).waitFor(WAIT);
      const { done } = neighbour.execute(held(`lent ${epoch}`));
      await cell(0).getByText('while it waits for you').waitFor(WAIT);
      await picture(`prompt-${epoch}`);
      await cell(0).locator('.jp-Stdin-input').press('Enter');
      await cell(0)
        .getByText('while it waits for you')
        .waitFor({ ...WAIT, state: 'hidden' });
      await picture(`answered-${epoch}`);
      writeFileSync(join(folder, `lent ${epoch}`), '');
      await done;
    }
    await cell(0).getByText('before this error').waitFor(WAIT);
    await picture('hint');
  },
);

testWithPart(test, missing, 'Notebook 7: a refused cell stops Run All', async () => {
  await page.goto(`${url}/notebooks/all.ipynb`);
  await says('1 GPU on demand');
  await page.getByRole('menuitem', { name: 'Run', exact: true }).click();
  await page.locator('.lm-Menu').getByText('Run All Cells', { exact: true }).click();
  await cell(1).getByText('no connected host has more than 2').waitFor(WAIT);
  await cell(0).getByText('[1]').waitFor(WAIT);
  await says('1 GPU on demand');
  await picture('notebook-7');
  assert.is(await cell(2).locator('.jp-OutputArea-output').count(), 0);
});

testWithPart(test, missing, 'a training outlives a reload, a hang-up and a shutdown', async () => {
  const train = `import os, time
from tqdm import tqdm
from tqdm.auto import tqdm as widget
loss = display('no loss yet', display_id=True)
print('begun in', os.path.basename(__session__))
for step in widget(tqdm(range(4), mininterval=0), mininterval=0, desc='widget'):
    while not os.path.exists(f'go{step}'): time.sleep(0.1)
    loss.update(f'loss {step}'); open(f'done{step}', 'w').close()`;
  writeNotebook('long.ipynb', 'nbos', [train, 'print("hello", input("name?"))']);
  const step = (at: number) => {
    writeFileSync(join(folder, `go${at}`), '');
    return system.until(`step ${at}`, async () => existsSync(join(folder, `done${at}`)));
  };
  const output = (index: number) => cell(index).locator('.jp-OutputArea');
  const shows = (index: number, text: string) =>
    output(index)
      .getByText(text)
      .first()
      .waitFor(WAIT)
      .finally(() => picture(`shows ${text.replace(/\W/g, '-')}`));
  const named = async (name: string) =>
    (await system.status()).kernels.find(({ path }) => path.endsWith(name));
  const leave = async (signal: NodeJS.Signals) => {
    await page.goto('about:blank');
    server.kill(signal);
    await once(server, 'exit');
    const { id } = (await named('long.ipynb'))!;
    const model = () => system.json<{ connections: number }>(`/api/kernels/${id}`);
    await system.until('the relay has left', async () => (await model()).connections === 0);
  };
  const open = () => page.goto(`${url}/notebooks/long.ipynb?token=lab-token`);
  await page.setViewportSize({ width: 1280, height: 900 });
  await open();
  await says('1 GPU on demand');
  await run(0);
  await shows(0, '0/4');
  await run(1);
  await step(0);
  await shows(0, 'loss 0');

  await leave('SIGHUP');
  await step(1);
  await startServer();
  await open();
  await shows(0, 'loss 1');
  for (const index of [0, 1]) await cell(index).getByText('[*]').waitFor(WAIT);
  await page.reload();
  await shows(0, 'loss 1');
  await output(0).locator('.jupyter-widgets').getByText('2/4').waitFor(WAIT);
  await step(2);
  await shows(0, '| 3/4');
  await output(0)
    .locator('.jupyter-widgets')
    .getByText('3/4')
    .waitFor(WAIT)
    .finally(() => picture('widget'));
  await choose('Keep running when I leave');
  await system.until('the choice is shown', async () =>
    (await button().getAttribute('title'))?.includes('when you leave'),
  );

  await leave('SIGTERM');
  // The file has other code than the queued cell, as after an edit that was not saved.
  writeNotebook('long.ipynb', 'nbos', [train, 'print("older code")']);
  await step(3);
  await startServer();
  await open();
  await page.locator('.jp-Dialog').getByRole('button', { name: 'Add' }).click(WAIT);
  await cell(2).locator('.jp-Stdin-input').fill('ann', WAIT);
  await page.keyboard.press('Enter');
  await shows(2, 'hello ann');
  await cell(0).getByText('[1]:').waitFor(WAIT);
  await cell(2).getByText('[2]:').waitFor(WAIT);
  assert.is(await output(1).innerText(), '');
  assert.equal((await output(0).innerText()).match(/begun in \S+|loss \d/g), [
    'loss 3',
    'begun in long.ipynb',
  ]);
  renameSync(join(folder, 'long.ipynb'), join(folder, 'renamed.ipynb'));
  await system.until('the kernel has the new name', () => named('renamed.ipynb'));
});

testWithPart(test, missing, 'another kernel gets no button', async () => {
  await page.goto(`${url}/notebooks/plain.ipynb`);
  await page.locator('.jp-Notebook-ExecutionIndicator[data-status=idle]').waitFor(WAIT);
  await run(0);
  await cell(0).getByText('plain 42').waitFor(WAIT);
  assert.equal([await page.locator('.nbos-Indicator').count(), await button().count()], [1, 0]);
});

testWithPart(
  test,
  missing,
  'a cell is undone from its menu, and the notebook is duplicated',
  async () => {
    await page.goto(`${url}/lab/workspaces/undo/tree/undo.ipynb?token=lab-token`);
    await says('1 GPU on demand');
    await run(0);
    await run(1);
    await cell(1).getByText('cleared 0').waitFor(WAIT);
    await page.locator('.jp-Notebook-ExecutionIndicator[data-status=idle]:visible').waitFor(WAIT);
    // A right-click in the editor leaves the other cell selected.
    await cell(0).locator('.jp-InputPrompt').click();
    await cell(1).locator('.cm-content').click({ button: 'right' });
    await page.getByText('Restore variables to before this cell').click();
    await page.locator('.jp-Dialog').getByText('Before cell [2]: rows.clear()').waitFor(WAIT);
    await page.locator('.jp-Dialog').getByText('Restored: rows.').waitFor(WAIT);
    await picture('restored');
    await page.locator('.jp-Dialog .jp-mod-accept').click();
    await choose('Duplicate with variables');
    await page.locator('.lm-TabBar-tab.jp-mod-current', { hasText: 'undo-Copy1' }).waitFor(WAIT);
    await button().waitFor(WAIT);
    await run(2);
    await cell(2).getByText('rows [1, 2]').waitFor(WAIT);
    await run(3);
    await run(4);
    await cell(4).getByText('limit 4321').waitFor(WAIT);
    await page.locator('.jp-Notebook-ExecutionIndicator[data-status=idle]:visible').waitFor(WAIT);
    await cell(4).locator('.jp-InputPrompt').click({ button: 'right' });
    await page.getByText('Restore variables to before this cell').click();
    await page.locator('.jp-Dialog').getByText('Restore anyway?').waitFor(WAIT);
    await page.locator('.jp-Dialog .jp-mod-accept').click();
    await page.locator('.jp-Dialog').getByText('Variables restored').waitFor(WAIT);
  },
);

test.run();
