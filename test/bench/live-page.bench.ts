import { type ChildProcess, fork } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { pino } from 'pino';
import type { Browser, Page } from 'playwright-core';
import { notebookos } from '../../core/policies/notebookos.ts';
import { Core } from '../../core/scheduler.ts';
import { Journal } from '../../live/gateway/record/journal.ts';
import { Parts } from '../../live/gateway/record/parts.ts';
import { configFor } from '../../sim/policy-file.ts';
import { served } from '../live/gateway/http-server.ts';
import { launchChromium, missingChromium } from '../support/chromium.ts';
import { type BenchResult, median } from './bench.ts';
import { writeBusyDay } from './busy-day.ts';

/** Three events each. */
const MANY_CELLS = 340_000;
const DAY_CELLS = 100_000;
const PAGES = 20;
const RUNS = 5;
const LONG_MS = 120_000;

/** What the page costs: in the browser, and at the gateway. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingChromium !== '') return missingChromium;
  const browser = await launchChromium();
  const folder = mkdtempSync(join(tmpdir(), 'nbos-bench-'));
  try {
    return [
      ...(await opening(browser, join(folder, 'many'))),
      await showing(browser, join(folder, 'new')),
      await trying(browser, join(folder, 'day')),
      await following(),
    ];
  } finally {
    await browser.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

/** A server whose journal lies in the folder. */
async function serverOf(parts: Parts) {
  const http = await served({ log: pino({ level: 'silent' }) });
  http.admin.parts = parts;
  return { ...http, address: `${http.server.url}/?token=${http.token}` };
}

async function newPage(browser: Browser): Promise<Page> {
  const page = await (await browser.newContext()).newPage();
  page.setDefaultTimeout(LONG_MS);
  return page;
}

async function opening(browser: Browser, folder: string): Promise<BenchResult[]> {
  await writeBusyDay(folder, MANY_CELLS);
  const { address, stop } = await serverOf(new Parts(folder));
  const times: number[] = [];
  const sizes: number[] = [];
  for (let left = RUNS; left > 0; left--) {
    const page = await newPage(browser);
    const started = performance.now();
    await page.goto(address);
    await page.getByText(/Show all \d+/).waitFor();
    times.push((performance.now() - started) / 1000);
    await page.getByRole('slider').waitFor();
    sizes.push(await largestRenderer(browser));
    await page.context().close();
  }
  await stop();
  const name = '100 hosts, 1,000 notebooks, 10⁶ past events';
  return [
    { name: `${name}: page ready`, value: median(times), unit: 's', target: 2, less: true },
    { name: `${name}: tab`, value: median(sizes), unit: 'MB', target: 300, less: true },
  ];
}

/** Memory of the process that holds the page and its worker, MB. */
async function largestRenderer(browser: Browser): Promise<number> {
  const session = await browser.newBrowserCDPSession();
  const { processInfo } = await session.send('SystemInfo.getProcessInfo');
  const sizes = processInfo
    .filter(({ type }) => type === 'renderer')
    .map(({ id }) => /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${id}/status`, 'utf8'))?.[1]);
  return Math.max(...sizes.map(Number)) / 1024;
}

/** From an event of the scheduler until the page shows it. */
async function showing(browser: Browser, folder: string): Promise<BenchResult> {
  const core = Core.create(configFor(notebookos, { hosts: 4 }), notebookos);
  const epochMs = Date.now();
  const options = { policy: 'notebookos', core, log: pino({ level: 'silent' }) };
  const journal = new Journal({ ...options, folder, epochMs });
  const { address, stop } = await serverOf(journal.parts);
  const page = await newPage(browser);
  const times: number[] = [];
  for (let session = 0; session <= 20; session++) {
    const path = `new-${session}.ipynb`;
    const names = { kernel: `k${session}`, user: 'admin', path, name: '' };
    journal.session({ t: 'session', session, ...names });
    const need = { cpuMillis: 1, memoryMb: 1, gpuMillis: 1000, vramMb: 1 };
    const at = Date.now() - epochMs;
    const event = { kind: 'session-opened', at, session, need, gpuType: '' } as const;
    const started = performance.now();
    journal.append(event, core.step(event));
    if (session === 0) await page.goto(address);
    await page.getByText(path).first().waitFor();
    if (session > 0) times.push(performance.now() - started);
  }
  await page.context().close();
  await stop();
  await journal.close();
  const name = 'an event until the page shows it';
  return { name, value: median(times), unit: 'ms', target: 500, less: true };
}

async function trying(browser: Browser, folder: string): Promise<BenchResult> {
  await writeBusyDay(folder, DAY_CELLS);
  const { address, stop } = await serverOf(new Parts(folder));
  const page = await newPage(browser);
  await page.goto(address);
  await page.getByLabel('1 day').click();
  await page.getByText('loading history').waitFor();
  await page.getByText('loading history').waitFor({ state: 'hidden' });
  await page.getByLabel('the policy were').selectOption('lcp');
  const times: number[] = [];
  for (let left = RUNS; left > 0; left--) {
    const started = performance.now();
    await page.getByRole('button', { name: 'Simulate', exact: true }).click();
    await page.getByText('(dashed)').waitFor();
    times.push((performance.now() - started) / 1000);
    await page.getByRole('button', { name: 'Clear' }).click();
  }
  await stop();
  const name = 'what if, over a day of 100,000 cells';
  return { name, value: median(times), unit: 's', target: 2, less: true };
}

/** Processor time of a gateway for its readers, at 50 cells a second. */
async function following(): Promise<BenchResult> {
  const child = fork(fileURLToPath(new URL('live-page-child.js', import.meta.url)));
  const { url, token } = await told<{ url: string; token: string }>(child);
  const measure = async (): Promise<number> => {
    child.send('measure');
    return (await told<{ share: number }>(child)).share;
  };
  const alone = await measure();
  const readers = Array.from({ length: PAGES }, async () => {
    const headers = { authorization: `token ${token}` };
    const { body } = await fetch(`${url}/nbos/stream`, { headers });
    for await (const _ of body!);
  });
  const together = await measure();
  child.disconnect();
  await Promise.allSettled(readers);
  const name = `${PAGES} open pages at 50 cells/s, of a core of the gateway`;
  return { name, value: 100 * (together - alone), unit: '%', target: 10, less: true };
}

function told<T>(child: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    child.once('message', (message) => resolve(message as T));
    child.once('exit', () => reject(new Error('the server has ended')));
  });
}
