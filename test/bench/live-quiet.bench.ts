import { setTimeout as sleep } from 'node:timers/promises';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { hasModule, PYTHON, StockServer } from './live-peers.ts';
import { percentOfCore, untilQuiet } from './process-tree.ts';

const NOTEBOOKS = 20;
/** Hosts stay busy for ten seconds after a cell, and V8 then shrinks its heap. */
const SETTLE_MS = 30_000;

/** CPU use of gateway and agents with open, idle notebooks on real kernels, beside a stock server. */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('jupyter_server'))
    return `${PYTHON} has no jupyter_server; NBOS_BENCH_PYTHON names another`;
  const stock = await StockServer.start();
  const clients: NotebookClient[] = [];
  let system: System | undefined;
  try {
    system = await System.up(['--python', PYTHON]);
    for (let opened = 0; opened < NOTEBOOKS; opened++) {
      clients.push(await NotebookClient.open(stock.url, stock.token, await stock.kernel()));
      await clients.at(-1)!.run('x = 1');
      await (await system.notebook()).client.run('x = 1');
    }
    const { pid } = (await system.status()).gateway;
    await untilQuiet(pid);
    await sleep(SETTLE_MS);
    const [value, peer] = await Promise.all([percentOfCore(pid), percentOfCore(stock.pid)]);
    const name = `${NOTEBOOKS} idle notebooks`;
    return [
      { name: `${name}, of a core`, value, peer, unit: '%', less: true },
      costRatio(`${name}, CPU against stock`, value, peer, '%'),
    ];
  } finally {
    for (const client of clients) client.close();
    stock.stop();
    await system?.stop();
  }
}
