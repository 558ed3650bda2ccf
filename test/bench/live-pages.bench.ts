import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { notebookOf } from '../system/clients/served-site.ts';
import type { BenchResult } from './bench.ts';
import { LectureSite, STUDENTS } from './lecture-site.ts';
import { hasModule, PYTHON, StockServer } from './live-peers.ts';
import { OpenPages } from './open-pages.ts';
import { percentOfCore } from './process-tree.ts';

const ALL_USERS = Math.round((STUDENTS * 2_000) / 300);
/** Hosts stay busy for ten seconds after a cell, and V8 compiles new work. */
const SETTLE_MS = 15_000;

/**
 * What idle notebooks and open pages cost, on one host. The figures for tabs and home pages are all
 * of the gateway's CPU time. The peer is one stock server with one kernel, which gets the requests
 * of as many tabs.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('jupyter_server'))
    return `${PYTHON} has no jupyter_server; NBOS_BENCH_PYTHON names another`;
  const site = new LectureSite(1);
  try {
    await site.start();
    await site.addStudents(STUDENTS);
    return await measure(site);
  } finally {
    await site.stop();
  }
}

async function measure(site: LectureSite): Promise<BenchResult[]> {
  const { students, gatewayPid, system } = site;
  const percent = { unit: '% of a core', less: true };
  await sleep(SETTLE_MS);
  const [agent, idle] = await Promise.all([site.agentsPid, gatewayPid].map(percentOfCore));
  console.error(`  idle: agent ${agent!.toFixed(1)}, gateway ${idle!.toFixed(1)} % of a core`);
  const tabs = await costOfPages(system.url, gatewayPid, (pages) => pages.addTabs(students));
  const homes = await costOfPages(system.url, gatewayPid, (pages) => pages.addHomePages(students));
  for (let at = STUDENTS; at < ALL_USERS; at++) await site.addUser(`u${at}`);
  const headers = { authorization: `token ${system.token}` };
  const people = await costOfPages(system.url, gatewayPid, (pages) => pages.addPeoplePage(headers));
  const peer = await costOfStockTabs();
  return [
    { name: `${STUDENTS} idle kernels, in their agent`, value: agent!, target: 3, ...percent },
    { name: 'the gateway, without pages', value: idle!, ...percent },
    { name: `with ${STUDENTS} idle JupyterLab tabs`, value: tabs, peer, target: peer, ...percent },
    { name: `with ${STUDENTS} home pages`, value: homes, target: 10, ...percent },
    {
      name: `added by the page People, with ${ALL_USERS} users`,
      value: 10 * (people - idle!),
      unit: 'ms each second',
      target: 10,
      less: true,
    },
  ];
}

async function costOfPages(
  url: string,
  pid: number,
  open: (pages: OpenPages) => Promise<void>,
): Promise<number> {
  const pages = new OpenPages(url);
  try {
    await open(pages);
    await sleep(SETTLE_MS);
    const percent = await percentOfCore(pid);
    const delay = pages.answerMs > 0 ? `, answers in ${pages.answerMs.toFixed(1)} ms` : '';
    console.error(`  ${url}: ${percent.toFixed(1)} % of a core${delay}`);
    pages.close();
    return percent;
  } finally {
    pages.abandon();
  }
}

async function costOfStockTabs(): Promise<number> {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-stock-'));
  mkdirSync(join(folder, 'own'));
  writeFileSync(join(folder, 'own/a.ipynb'), notebookOf(['x = 1']));
  const stock = await StockServer.start(PYTHON, folder);
  try {
    const headers = { authorization: `token ${stock.token}` };
    const body = JSON.stringify({ path: 'own/a.ipynb', type: 'notebook' });
    await fetch(`${stock.url}/api/sessions`, { method: 'POST', headers, body });
    return await costOfPages(stock.url, stock.pid, async (pages) => {
      for (let at = 0; at < STUDENTS; at++) await pages.addStockTab(headers, 'own', at / STUDENTS);
    });
  } finally {
    stock.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}
