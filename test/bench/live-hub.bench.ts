import { spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, Page } from 'playwright-core';
import { WebSocket } from 'ws';
import { findFreePort } from '../../live/protocol/wire/free-port.ts';
import { launchChromium } from '../support/chromium.ts';
import {
  copyOfExtensions,
  EXTENSIONS,
  missingExtensions,
} from '../system/clients/extension-site.ts';
import { choose, kernelIsIdle } from '../system/clients/lab-page.ts';
import { JUPYTER_BIN, missingJupyter } from '../system/clients/python.ts';
import { notebookOf } from '../system/clients/served-site.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { cpuMs, proportionalMb, untilQuiet } from './process-tree.ts';

const USERS = Array.from({ length: Number(process.env['NBOS_USERS'] ?? 30) }, (_, at) => `u${at}`);
/** So many users sign in with a browser, whose cache is empty. */
const TIMED = 5;
const FIRST_UID = 62_000;
const WAIT_MS = 240_000;
/** A site that takes less CPU than this has finished starting its users' processes. */
const IDLE_MS_PER_S = 100 + 10 * USERS.length;
const IDLE_S = 30;
const CODE = 'x = 41; print("result", x + 1)';

/** One of the two systems, with the same Python and JupyterLab. */
interface Site {
  pid: number;
  /** the user's Jupyter API, and the path of the notebook there */
  of(user: string): { url: string; token: string; path: string };
  fillLogin(page: Page, user: string): Promise<void>;
  /** Makes the user's API answer, without a browser. */
  admit?(user: string): Promise<unknown>;
  hibernate?(kernel: string): Promise<unknown>;
  stop(): Promise<unknown>;
}

/** The served JupyterLab with Unix accounts, against JupyterHub with a server process for each user. */
export async function run(): Promise<BenchResult[] | string> {
  if (process.getuid?.() !== 0) return 'Unix accounts need root';
  if (missingJupyter || missingExtensions) return missingJupyter || missingExtensions;
  const results: BenchResult[] = [];
  for (const hasExtensions of [false, true]) {
    const ours = await measure(startOurs, hasExtensions);
    const hub = await measure(startHub, hasExtensions);
    const [which, timeGoal, memoryGoal] = hasExtensions
      ? [', with extensions', 1, 1]
      : ['', 0.5, 0.1];
    const memory = `memory of ${USERS.length} idle users, with their variables${which}`;
    results.push(
      costRatio(
        `from signing in to the first result${which}`,
        ours.firstS,
        hub.firstS,
        's',
        timeGoal,
      ),
      costRatio(memory, ours.idleMb, hub.idleMb, 'MB', memoryGoal),
      costRatio(`their CPU, of a core${which}`, ours.idlePercent, hub.idlePercent, '%'),
    );
  }
  return results;
}

async function measure(
  start: (folder: string, bin: string) => Promise<Site>,
  hasExtensions: boolean,
) {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-hub-'));
  chmodSync(folder, 0o755);
  for (const [at, user] of USERS.entries()) {
    const home = join(folder, 'home', user);
    mkdirSync(home, { recursive: true });
    writeFileSync(join(home, 'a.ipynb'), notebookOf([CODE]));
    spawnSync('chown', ['-R', `${FIRST_UID + at}`, home]);
  }
  const bin = hasExtensions
    ? join(copyOfExtensions(join(folder, 'env')), 'bin')
    : realpathSync(JUPYTER_BIN);
  const site = await start(folder, bin);
  const pages: WebSocket[] = [];
  const clients: NotebookClient[] = [];
  let browser: Browser | undefined;
  try {
    browser = await launchChromium();
    const seconds: number[] = [];
    for (const user of USERS.slice(0, TIMED)) seconds.push(await firstResultS(browser, site, user));
    for (const user of USERS) clients.push(await idleNotebook(site, user));
    for (const { url, token } of USERS.map(site.of)) {
      const headers = { authorization: `token ${token}` };
      pages.push(new WebSocket(`${url}/api/events/subscribe`, { headers }).on('error', () => {}));
      if (hasExtensions) await ask(`${url}/git/settings`, token);
    }
    await untilQuiet(site.pid, IDLE_MS_PER_S);
    const before = cpuMs(site.pid);
    await sleep(IDLE_S * 1000);
    const idlePercent = (cpuMs(site.pid) - before) / IDLE_S / 10;
    // An open page holds these WebSockets, and repeats these requests.
    for (const { url, token } of USERS.map(site.of))
      for (const name of ['contents', 'sessions', 'kernelspecs', 'terminals'])
        await ask(`${url}/api/${name}`, token);
    const idleMb = proportionalMb(site.pid);
    return { firstS: median(seconds), idleMb, idlePercent };
  } finally {
    for (const client of clients) client.close(true);
    for (const page of pages) page.terminate();
    await browser?.close();
    await site.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}

async function firstResultS(browser: Browser, site: Site, user: string): Promise<number> {
  const { url, path } = site.of(user);
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(`${url.replace(`/user/${user}`, '/hub/user-redirect')}/lab/tree/${path}`);
  await site.fillLogin(page, user);
  await untilQuiet(site.pid);
  const from = performance.now();
  await page.keyboard.press('Enter');
  await kernelIsIdle(page, WAIT_MS);
  await choose(page, 'Run', 'Run All Cells');
  await page.getByText('result 42').waitFor();
  const seconds = (performance.now() - from) / 1000;
  await page.close();
  console.error(`  ${url}: ${seconds.toFixed(1)} s`);
  return seconds;
}

/** JupyterHub cannot hibernate: a kernel keeps its variables only as long as its process. */
async function idleNotebook(site: Site, user: string): Promise<NotebookClient> {
  const { url, token, path } = site.of(user);
  await site.admit?.(user);
  const { kernel } = await ask(`${url}/api/sessions`, token, { path, type: 'notebook' });
  const client = await NotebookClient.open(url, token, kernel.id);
  await client.run(CODE);
  await site.hibernate?.(kernel.id);
  return client;
}

async function ask(url: string, token: string, body?: object) {
  const post = body && { method: 'POST', body: JSON.stringify(body) };
  const answer = await fetch(url, { headers: { authorization: `token ${token}` }, ...post });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`${url}: ${answer.status} ${text}`);
  return JSON.parse(text || '{}');
}

async function startOurs(folder: string, bin: string): Promise<Site> {
  const ids = USERS.map((user, at) => [user, { uid: FIRST_UID + at, gid: FIRST_UID + at }]);
  const config = join(folder, 'site.json');
  writeFileSync(config, JSON.stringify({ accounts: { users: Object.fromEntries(ids) } }));
  const system = System.on(join(folder, 'data'));
  const { pid } = await system.start([
    ...['up', '--port', '0', '--hosts', '1', '--config', config, ...LONG_HOST_TIMEOUT],
    // The default with real GPUs. That of simulated ones admits only seven notebooks for each GPU.
    ...['--policy', 'auto'],
    ...['--python', join(bin, 'python'), '--workspace', join(folder, 'home')],
  ]);
  const { url, token } = system;
  const tokens: Record<string, string> = {};
  for (const name of USERS) tokens[name] = (await ask(`${url}/nbos/tokens`, token, { name })).token;
  return {
    pid: pid!,
    of: (user) => ({ url, token: tokens[user]!, path: `${user}/a.ipynb` }),
    fillLogin: (page, user) => page.getByLabel('sign-in link').fill(tokens[user]!),
    hibernate: (kernel) => ask(`${url}/nbos/kernels/${kernel}/sleep`, token, {}),
    stop: () => system.stop(),
  };
}

async function startHub(folder: string, bin: string): Promise<Site> {
  const address = async () => `http://127.0.0.1:${await findFreePort()}`;
  const [url, secret] = [await address(), randomUUID()];
  const config = {
    JupyterHub: {
      bind_url: url,
      hub_bind_url: await address(),
      authenticator_class: 'dummy',
      spawner_class: 'simple',
      api_tokens: Object.fromEntries(USERS.map((user) => [secret + user, user])),
    },
    ConfigurableHTTPProxy: {
      api_url: await address(),
      command: [join(EXTENSIONS, 'bin/configurable-http-proxy')],
    },
    DummyAuthenticator: { allowed_users: USERS, password: secret },
    SimpleLocalProcessSpawner: {
      home_dir_template: join(folder, 'home/{username}'),
      cmd: [
        ...[join(bin, 'python'), '-m', 'jupyterhub.singleuser'],
        '--allow-root',
        '--LabApp.extension_manager=readonly',
      ],
      http_timeout: WAIT_MS / 1000,
    },
  };
  writeFileSync(join(folder, 'hub.json'), JSON.stringify(config));
  const hub = spawn(join(bin, 'python'), ['-m', 'jupyterhub', '-f', 'hub.json'], { cwd: folder });
  const ended = once(hub, 'exit');
  const waiter = System.on(folder);
  hub.stdout.resume();
  hub.stderr.on('data', (said) => (waiter.output = (waiter.output + said).slice(-5_000)));
  const stop = () => Promise.all([hub.kill('SIGTERM'), ended]);
  await waiter
    .untilAvailable('the hub', async () => (await fetch(`${url}/hub/api/`)).ok, WAIT_MS)
    .catch((error) => stop().then(() => Promise.reject(error)));
  return {
    pid: hub.pid!,
    of: (user) => ({ url: `${url}/user/${user}`, token: secret + user, path: 'a.ipynb' }),
    fillLogin: async (page, user) => {
      await page.getByLabel('Username').fill(user);
      await page.getByLabel('Password').fill(secret);
    },
    admit: async (user) => {
      const [own, token] = [`${url}/hub/api/users/${user}`, secret + user];
      const isReady = async () => (await ask(own, token)).server !== null;
      if (!(await isReady())) await ask(`${own}/server`, token, {});
      await waiter.until(`the server of ${user}`, isReady, WAIT_MS);
    },
    stop,
  };
}
