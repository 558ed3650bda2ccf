import { execFileSync } from 'node:child_process';
import { existsSync, globSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import type { JobStatus } from '../../../live/protocol/api/job-types.ts';
import { ANN, BOB, EVE, missingRoot, Site } from '../../live/agent/grants/site-kit.ts';
import { launchChromium, missingChromium } from '../../support/chromium.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { logIn } from './lab-page.ts';
import { WAIT_MS } from './served-site.ts';

const PART = join(PROJECT_ROOT, '.cache/extensions');
const isInstalled = existsSync(join(PART, 'complete'));
/** The environment with JupyterLab, its extensions and JupyterHub. */
export const EXTENSIONS = isInstalled ? realpathSync(PART) : PART;
export const missingExtensions =
  (isInstalled ? '' : 'run .ci/install extensions') || missingRoot || missingChromium;

/** Makes an environment of links, which a test may change, without the extensions that we leave out. */
export function copyOfExtensions(prefix: string): string {
  execFileSync('cp', ['-as', EXTENSIONS, prefix]);
  // Tornado serves no static file through a link.
  execFileSync('cp', ['-a', '--remove-destination', join(EXTENSIONS, 'share'), prefix]);
  const leftOut = [
    'etc/jupyter/jupyter_server_config.d/jupyter_{collaboration,resource_usage}.json',
    'share/jupyter/labextensions/{@jupyter/*-extension,@jupyter-server}',
  ];
  for (const path of globSync(leftOut, { cwd: prefix }))
    rmSync(join(prefix, path), { recursive: true });
  return prefix;
}

const UIDS: Record<string, number> = { ann: ANN, bob: BOB, eve: EVE };

/** A site with Unix accounts, whose JupyterLab has the extensions that public sites install. */
export class ExtensionSite extends Site {
  #browser: Browser | undefined;
  #doctor: Promise<string> | undefined;

  async open(words: readonly string[], settings: object = {}): Promise<void> {
    const config = this.describe({ accounts: {}, ...settings });
    await this.start(['--config', config, '--hosts', '1', '--replicas', '1', ...words]);
    for (const name of Object.keys(UIDS)) await this.admit(name);
    this.#browser = await launchChromium();
  }

  homeOf(user: string): string {
    return join(this.homes, user === 'eve' ? 'physics/eve' : user);
  }

  /** Runs a shell script in the user's home, as that user. */
  shell(user: string, script: string, input = ''): string {
    const [uid, cwd] = [UIDS[user], this.homeOf(user)];
    const env = { HOME: cwd, PATH: `${EXTENSIONS}/bin:/usr/bin:/bin` };
    return execFileSync('sh', ['-ec', script], {
      uid,
      gid: uid,
      cwd,
      env,
      input,
      encoding: 'utf8',
    });
  }

  put(user: string, path: string, text: string): void {
    this.shell(user, `mkdir -p "$(dirname '${path}')"; cat > '${path}'`, text);
  }

  read(user: string, path: string): string {
    return readFileSync(join(this.homeOf(user), path), 'utf8');
  }

  /** The user's unfinished extension servers. */
  async extensionServers(user: string): Promise<JobStatus[]> {
    const jobs: JobStatus[] = (await this.ask(user, 'GET', '/nbos/jobs')).body;
    return jobs.filter(({ role, endedAt }) => role === 'extensions' && endedAt === null);
  }

  async stopExtensionServer(user: string): Promise<void> {
    for (const { id } of await this.extensionServers(user))
      await this.ask(user, 'POST', `/nbos/jobs/${id}/cancel`);
  }

  async extensionServerLog(user: string): Promise<string> {
    const [job] = await this.extensionServers(user);
    return job ? (await this.system.nbos(['logs', job.id])).stderr : '';
  }

  doctor(): Promise<string> {
    const words = ['doctor', '--data', this.system.data, '--python', `${EXTENSIONS}/bin/python`];
    this.#doctor ??= this.system.nbos(words, 300_000).then(({ stdout }) => stdout);
    return this.#doctor;
  }

  async signIn(user: string, path: string): Promise<Page> {
    const context = await this.#browser!.newContext({ viewport: { width: 1400, height: 800 } });
    context.setDefaultTimeout(WAIT_MS);
    const page = await context.newPage();
    page.on('dialog', (dialog) => dialog.accept());
    await logIn(page, `${this.system.url}/${path}`, this.tokenOf(user));
    return page;
  }

  /** NBOS_PICTURES names a folder for a screenshot of each page that a failed test leaves. */
  async check(body: () => Promise<void>): Promise<void> {
    try {
      await body();
    } catch (error) {
      const folder = process.env['NBOS_PICTURES'];
      const pages = this.#browser!.contexts().flatMap((context) => context.pages());
      for (const page of folder ? pages : [])
        await page.screenshot({ path: join(folder!, `${Date.now()}.png`) });
      if (folder) console.error((await this.extensionServerLog('ann')).slice(-3_000));
      throw error;
    } finally {
      for (const context of this.#browser!.contexts()) await context.close();
    }
  }

  override async stop(): Promise<void> {
    await this.#browser?.close();
    await super.stop();
  }
}

/** Runs a command of JupyterLab through its palette. */
export async function runCommand(page: Page, label: string): Promise<void> {
  await page.keyboard.press('Control+Shift+C');
  await page.locator('.lm-CommandPalette-input').fill(label);
  await page.locator('.lm-CommandPalette-itemLabel').getByText(label).first().click();
}
