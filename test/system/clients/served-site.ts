import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { launchChromium } from '../../support/chromium.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';
import { writeCertificate } from '../sites/kit.ts';
import { APP_HOST, startNginx } from '../sites/nginx.ts';
import { logIn } from './lab-page.ts';

export const WAIT_MS = 90_000;

/** The text of a notebook. A string stands for a code cell. */
export function notebookOf(given: readonly (string | object)[], kernel = 'python3'): string {
  const empty = { cell_type: 'code', execution_count: null, metadata: {}, outputs: [] };
  const cells = given.map((source, at) => ({
    id: `c${at}`,
    ...(typeof source === 'string' ? { ...empty, source } : source),
  }));
  const kernelspec = { name: kernel, display_name: kernel, language: 'python' };
  const metadata = { kernelspec, language_info: { name: 'python' } };
  return JSON.stringify({ cells, metadata, nbformat: 4, nbformat_minor: 5 });
}

/**
 * A gateway below a path, a host that has joined it, the users ann and bob, and the administrator
 * boss.
 */
export class ServedSite {
  readonly #folder = mkdtempSync(join(tmpdir(), 'nbos-lab-'));
  readonly system = System.on(join(this.#folder, 'gateway'));
  readonly work = join(this.#folder, 'work');
  readonly tokens: Record<string, string> = {};
  readonly #neighbour = createServer((_, response) => response.end('another service'));
  url = '';
  #gateway!: ChildProcess;
  #agent!: ChildProcess;
  #agentWords: string[] = [];
  #nginx: ChildProcess | undefined;
  #browser!: Browser;

  static async start(environment: string, hasNginx: boolean): Promise<ServedSite> {
    const site = new ServedSite();
    await site.#start(realpathSync(environment), hasNginx).catch(async (error) => {
      await site.stop();
      throw error;
    });
    return site;
  }

  async #start(lab: string, hasNginx: boolean): Promise<void> {
    const { system, work } = this;
    const folder = this.#folder;
    // A gateway that root starts becomes another user.
    process.umask(0);
    chmodSync(folder, 0o777);
    mkdirSync(work);
    const [port, link] = [await findFreePort(), `127.0.0.1:${await findFreePort()}`];
    this.url = `http://127.0.0.1:${port}/gpu`;
    let proxied: string[] = [];
    if (hasNginx) {
      const apps = await findFreePort();
      const outer = await findFreePort();
      writeCertificate(folder, '127.0.0.1');
      this.#nginx = startNginx(
        folder,
        outer,
        `http://127.0.0.1:${port}`,
        `http://127.0.0.1:${apps}`,
      );
      this.url = `https://gpu.localhost:${outer}/notebooks`;
      proxied = [
        '--behind-proxy',
        '--app-port',
        `${apps}`,
        '--app-url',
        `https://${APP_HOST}:${outer}`,
      ];
    }
    const both = ['--workspace', work, '--gpus-per-host', '2'];
    await system.nbos(['keys', '--data', system.data, '--out', folder]);
    this.#gateway = await system.start([
      ...['gateway', '--port', `${port}`, '--url', this.url, '--listen', link, '--hosts', '1'],
      ...proxied,
      ...['--jupyterlab', lab, '--trust-users', ...both, ...NO_POOL, ...LONG_HOST_TIMEOUT],
    ]);
    this.#agentWords = [
      ...['agent', '--join', link, '--host', 'h1', '--data', join(folder, 'h1'), ...both],
      ...['--keys', join(folder, 'agents.keys'), '--python', lab, '--trust-network'],
    ];
    this.#startAgent();
    for (const name of ['ann', 'bob', 'boss']) {
      const request = { method: 'POST', body: JSON.stringify({ name, admin: name === 'boss' }) };
      this.tokens[name] = (await system.json<{ token: string }>('/nbos/tokens', request)).token;
    }
    this.#browser = await launchChromium();
    await this.#hostIsUp();
  }

  /** Terminals are login shells. An empty home keeps them from running the developer's profile. */
  #startAgent(): void {
    const home = join(this.#folder, 'home');
    mkdirSync(home, { recursive: true });
    this.#agent = this.system.spawn(this.#agentWords, ['env', `HOME=${home}`]);
  }

  #hostIsUp() {
    return this.system.untilAvailable('h1', async () => (await this.system.status()).hosts[0]?.up);
  }

  async restartGateway(
    meanwhile?: () => Promise<void>,
    signal: NodeJS.Signals = 'SIGKILL',
  ): Promise<void> {
    this.#gateway.kill(signal);
    await once(this.#gateway, 'exit');
    await meanwhile?.();
    this.#gateway = await this.system.start(['gateway']);
    await this.#hostIsUp();
  }

  /** Kills the gateway and the agent together, and starts the agent first. */
  async reboot(): Promise<void> {
    const both = [this.#gateway, this.#agent];
    for (const each of both) each.kill('SIGKILL');
    await Promise.all(both.map((each) => once(each, 'exit')));
    this.#startAgent();
    this.#gateway = await this.system.start(['gateway']);
    await this.#hostIsUp();
  }

  /** Opens `path` in a browser of its own, and fills in the login form. */
  async signIn(user: string, path: string): Promise<Page> {
    const context = await this.#browser.newContext({
      ignoreHTTPSErrors: true,
      viewport: { width: 1200, height: 700 },
    });
    context.setDefaultTimeout(WAIT_MS);
    const page = await context.newPage();
    page.on('dialog', (dialog) => dialog.accept());
    await logIn(page, `${this.url}/${path}`, this.tokens[user]!);
    return page;
  }

  /** Another origin of the same site, to which browsers also send the cookie. */
  async neighbourUrl(): Promise<string> {
    const port = await findFreePort();
    await once(this.#neighbour.listen(port, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${port}`;
  }

  async withPicture(name: string, body: () => Promise<void>): Promise<void> {
    const folder = process.env['NBOS_PICTURES'];
    try {
      await body();
    } finally {
      const page = this.#browser
        .contexts()
        .flatMap((each) => each.pages())
        .at(-1);
      if (folder) await page?.screenshot({ path: join(folder, `${name.split(' ')[1]}.png`) });
    }
  }

  async stop(): Promise<void> {
    await this.#browser?.close();
    this.#nginx?.kill('SIGKILL');
    this.#neighbour.close();
    await this.system.stop();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
