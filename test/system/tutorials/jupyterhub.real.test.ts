// own-network
// time-limit: 900 s

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Browser, Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { ANN, BOB, Site } from '../../live/agent/grants/site-kit.ts';
import { launchChromium } from '../../support/chromium.ts';
import { testWithPart } from '../../support/skip.ts';
import { copyOfExtensions, missingExtensions } from '../clients/extension-site.ts';
import { choose, kernelIsIdle } from '../clients/lab-page.ts';
import { notebookOf, WAIT_MS } from '../clients/served-site.ts';
import { LONG_HOST_TIMEOUT } from '../e2e/system.ts';
import { assertPrinted, nbosArguments, readSteps } from './page.ts';

/** Follows the tutorial against a real hub with its proxy. Each test goes on from the one before. */
const test = suite('the tutorial for JupyterHub');
const steps = readSteps('jupyterhub.md');
const cells = steps.flatMap((step) => (step.kind === 'cell' ? step : []));
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8DwHwAFBQIAX8jx0gAAAABJRU5ErkJggg==';
const SECRET = randomUUID();
const site = missingExtensions ? undefined! : new Site();
const { folder, system } = site ?? {};
const homeOf = (user: string): string => join(folder, user === 'ann' ? 'home' : 'elsewhere', user);
const address = async (): Promise<string> => `http://127.0.0.1:${await findFreePort()}`;
let hubUrl: string;
let hub: ChildProcess | undefined;
let browser: Browser | undefined;
let page: Page;

function put(user: string, path: string, text: string): void {
  const uid = user === 'ann' ? ANN : BOB;
  writeFileSync(path, text);
  chownSync(path, uid, uid);
}

/** Ann's server shows her home in NotebookOS's workspace. Bob's shows another folder. */
async function hubSettings(prefix: string): Promise<string> {
  return `
c.JupyterHub.bind_url, c.JupyterHub.hub_bind_url = '${hubUrl}', '${await address()}'
c.ConfigurableHTTPProxy.api_url = '${await address()}'
c.JupyterHub.authenticator_class, c.DummyAuthenticator.password = 'dummy', '${SECRET}'
c.Authenticator.allowed_users = {'ann', 'bob'}
c.JupyterHub.api_tokens = {'${SECRET}ann': 'ann', '${SECRET}bob': 'bob'}
homes = ${JSON.stringify({ ann: homeOf('ann'), bob: homeOf('bob') })}
c.Spawner.pre_spawn_hook = lambda each: setattr(each, 'notebook_dir', homes[each.user.name])
c.Spawner.cmd = ['${prefix}/bin/python', '-m', 'jupyterhub.singleuser']
c.Spawner.args = ['--LabApp.extension_manager=readonly', '--LabApp.news_url=None']
c.Spawner.http_timeout = 180
`;
}

test.before(async () => {
  if (missingExtensions) return;
  const prefix = copyOfExtensions(join(folder, 'env'));
  site.make('elsewhere', 0, 0, 0o755);
  site.make('elsewhere/bob', BOB, BOB, 0o700);
  hubUrl = await address();
  const port = `${await findFreePort()}`;
  const here = (text: string): string =>
    text
      .replaceAll('https://hub.example.org', hubUrl)
      .replaceAll('8888', port)
      .replaceAll('"/home"', `"${site.homes}"`)
      .replaceAll('/var/lib/nbos', system.data)
      .replaceAll(' site.json', ` ${folder}/site.json`)
      .replaceAll('/opt/jupyterhub', prefix);
  for (const step of steps) {
    if (step.kind === 'file') {
      const before = step.name === 'site.json' ? '' : await hubSettings(prefix);
      writeFileSync(join(folder, step.name), before + here(step.text));
    }
    if (step.kind !== 'command') continue;
    const words = nbosArguments(here(step.line).replace(/^sudo /, 'npx '));
    if (words[0] === 'up')
      await system.start(
        [...words, '--python', `${prefix}/bin/python`, ...LONG_HOST_TIMEOUT],
        site.withUsers,
      );
    else assertPrinted((await system.nbos(words)).stdout, here(step.shown));
  }
  const env = { ...process.env, PATH: `${prefix}/bin:${process.env['PATH']}` };
  const [program, ...words] = [...site.withUsers, `${prefix}/bin/python`, '-m', 'jupyterhub'];
  hub = spawn(program!, words, { cwd: folder, env });
  hub.stdout!.resume();
  hub.stderr!.on('data', (said) => (system.output = (system.output + said).slice(-4_000)));
  await system.untilAvailable(
    'the hub',
    async () => (await fetch(`${hubUrl}/hub/api/`)).ok,
    WAIT_MS,
  );
  browser = await launchChromium();
});

test.after(async () => {
  await browser?.close();
  if (hub?.kill('SIGTERM')) await once(hub, 'exit');
  await site?.stop();
});

async function signIn(user: string, path: string): Promise<Page> {
  const opened = await browser!.newPage();
  opened.setDefaultTimeout(WAIT_MS);
  await opened.goto(`${hubUrl}/hub/user-redirect/lab/tree/${path}`);
  await opened.getByLabel('Username').fill(user);
  await opened.getByLabel('Password').fill(SECRET);
  await opened.keyboard.press('Enter');
  await kernelIsIdle(opened, WAIT_MS).catch(({ message }) =>
    assert.unreachable(message + system.output),
  );
  return opened;
}

async function run(code: string, shown = ''): Promise<void> {
  const cell = page.locator('.jp-CodeCell').last();
  const count = await page.locator('.jp-CodeCell').count();
  await cell.locator('.cm-content').fill(code);
  await page.keyboard.press('Shift+Enter');
  const ran = page.locator('.jp-CodeCell').nth(count - 1);
  if (shown === '') await ran.locator('.jp-InputPrompt').getByText(/\d/).waitFor();
  else await ran.locator('.jp-OutputArea').getByText(shown.trim()).waitFor();
}

const ask = (user: string, method: string, path: string, body?: object): Promise<Response> =>
  fetch(`${hubUrl}/user/${user}/${path}`, {
    method,
    headers: { authorization: `token ${SECRET}${user}` },
    ...(body && { body: JSON.stringify(body) }),
  });

testWithPart(
  test,
  missingExtensions,
  'the cells run, and one is undone from its menu',
  async () => {
    put('ann', join(homeOf('ann'), 'a.ipynb'), notebookOf(['']));
    page = await signIn('ann', 'a.ipynb');
    for (const { code, shown } of cells.slice(0, 2)) await run(code, shown);
    await page.locator('.nbos-Indicator').getByText('on demand').waitFor();
    await page.locator('.jp-CodeCell .cm-content').nth(1).click({ button: 'right' });
    await choose(page, 'Restore variables to before this cell');
    await page.getByRole('dialog').getByText('Restored: answer').waitFor();
    await page.locator('.jp-Dialog .jp-mod-accept').click();
    await run(cells[2]!.code, cells[2]!.shown);
    assert.equal(
      (await system.status()).kernels.map(({ user }) => user),
      ['ann'],
    );
  },
);

testWithPart(test, missingExtensions, 'an image widget is drawn', async () => {
  await run(`import base64, ipywidgets\nipywidgets.Image(value=base64.b64decode("${PIXEL}"))`);
  await page.waitForFunction('document.querySelector("img.widget-image")?.naturalWidth === 1');
});

testWithPart(test, missingExtensions, "an agent's cell is merged into the open tab", async () => {
  const path = join(homeOf('ann'), 'a.ipynb');
  const notebook = JSON.parse(readFileSync(path, 'utf8'));
  notebook.cells.push({ id: 'new', cell_type: 'raw', metadata: {}, source: 'from_an_agent' });
  writeFileSync(path, JSON.stringify(notebook));
  await page.getByText('from_an_agent').waitFor();
  await choose(page, 'File', 'Save Notebook');
  const isMerged = async () =>
    /^(?=.*from_an_agent)(?=.*again 42)/s.test(readFileSync(path, 'utf8'));
  await system.until('the file has both', isMerged);
});

testWithPart(test, missingExtensions, 'a page that was away gets the outputs', async () => {
  const [begun, go] = [join(homeOf('ann'), 'begun'), join(folder, 'go')];
  const code = `import os, time\nprint("be" + "gun")\nwhile not os.path.exists("${go}"): time.sleep(.1)\nprint("while", "away")\nopen("${begun}", "w").close()`;
  await run(code, 'begun');
  await choose(page, 'File', 'Save Notebook');
  await system.until('it is saved', async () =>
    readFileSync(join(homeOf('ann'), 'a.ipynb'), 'utf8').includes(go),
  );
  const url = page.url();
  page.on('dialog', (dialog) => dialog.accept());
  await page.goto('about:blank');
  writeFileSync(go, '');
  await system.untilAvailable('the cell has ended', async () => readFileSync(begun));
  await page.goto(url);
  await page.getByText('while away').waitFor();
});

testWithPart(
  test,
  missingExtensions,
  "kernels write as their user, and the hub's token signs nbos in",
  async () => {
    await run('open("mine.txt", "w").close(); print("it is", "made")', 'it is made');
    assert.is(statSync(join(homeOf('ann'), 'mine.txt')).uid, ANN);
    const env = { ...process.env, NBOS_URL: system.url, NBOS_TOKEN: `${SECRET}ann` };
    const { stdout } = await promisify(execFile)(process.execPath, [system.program, 'kernels'], {
      env,
    });
    assert.match(stdout, 'a.ipynb');
  },
);

testWithPart(test, missingExtensions, 'a script runs as a job', async () => {
  writeFileSync(join(homeOf('ann'), 'train.py'), 'print("trained", 3)');
  await page.locator('.jp-DirListing-item').getByText('train.py').click({ button: 'right' });
  await choose(page, 'Run as a job…');
  await page.getByRole('dialog').getByRole('button', { name: 'Run' }).click();
  await page.locator('#nbos-jobs').getByText('trained 3').waitFor();
});

testWithPart(
  test,
  missingExtensions,
  'only a shared file is saved by the gateway, and never a stale one',
  async () => {
    const old = notebookOf(['old']);
    for (const user of ['ann', 'bob']) put(user, join(homeOf(user), 'b.ipynb'), old);
    put('bob', join(folder, 'home/bob/b.ipynb'), old);
    await page.close();
    await (await signIn('bob', 'b.ipynb')).close();
    const savesOfGateway = async (): Promise<number> => {
      const metrics = await (await system.fetch('/metrics')).text();
      return Number(
        /method="PUT",route="\/api\/contents[^\n]*status="200"\} (\d+)/.exec(metrics)?.[1],
      );
    };
    for (const [user, byGateway] of [
      ['ann', 1],
      ['bob', 0],
    ] as const) {
      writeFileSync(join(homeOf(user), 'b.ipynb'), old);
      const before = await savesOfGateway();
      const read = await ask(user, 'GET', 'api/contents/b.ipynb?content=0&hash=1');
      const { hash: replaces } = (await read.json()) as { hash: string };
      const save = (source: string) =>
        ask(user, 'PUT', 'api/contents/b.ipynb', {
          type: 'notebook',
          content: JSON.parse(notebookOf([source])),
          replaces,
        });
      assert.equal([(await save('fresh')).status, (await save('stale')).status], [200, 412]);
      assert.match(readFileSync(join(homeOf(user), 'b.ipynb'), 'utf8'), 'fresh');
      assert.is((await savesOfGateway()) - before, byGateway, user);
    }
    assert.is(readFileSync(join(folder, 'home/bob/b.ipynb'), 'utf8'), old);
    assert.is((await ask('bob', 'POST', 'nbos/jobs', { command: ['true'] })).status, 409);
    assert.is((await ask('bob', 'GET', 'nbos/tokens')).status, 404);
  },
);

test.run();
