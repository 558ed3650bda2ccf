import { readFileSync } from 'node:fs';
import type { KernelStatus } from '../../live/protocol/api/admin-types.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';
import type { BenchResult } from './bench.ts';
import { median } from './bench.ts';
import { replyMs } from './live-cell.bench.ts';
import { hasModule, PYTHON, StockServer } from './live-peers.ts';
import { childrenOf, proportionalMb } from './process-tree.ts';

const ROUNDS = 5;
const NOTEBOOKS = 100;
const NEVER = ['--set', 'hibernateAfterMin=0', '--set', 'standbyWarmMin=0'];
const AT_ONCE = ['--set', 'hibernateAfterMin=0.05', '--set', 'standbyWarmMin=0'];
const COLD_STANDBYS = ['--set', 'hibernateAfterMin=0', '--set', 'standbyWarmMin=0.05'];
const SETTLE_MS = 600_000;

/** How soon a notebook that sleeps answers, beside a new kernel of a stock server; what it saves. */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('jupyter_server')) return `${PYTHON} has no jupyter_server`;
  const [wake10, wake1000] = [await wakeMs(10, ROUNDS), await wakeMs(1_000, 1)];
  const stock = await stockMs();
  const name = 'asleep with 10 MB, to the first reply, against a new kernel of a stock server';
  const note = `${wake10.toFixed(0)} ms against ${stock.toFixed(0)} ms`;
  return [
    { name, value: wake10 / stock, unit: 'x', target: 1, less: true, note },
    { name: 'asleep with 1 GB, to the first reply', value: wake1000, unit: 'ms' },
    ...(await memory()),
  ];
}

/** Median time of a cell that wakes its kernel, ms. */
async function wakeMs(megabytes: number, rounds: number): Promise<number> {
  const system = await System.up(['--python', PYTHON, ...AT_ONCE]);
  try {
    const { id, client } = await system.notebook();
    await client.run(`import os\ndata = os.urandom(${megabytes}_000_000)`);
    const times: number[] = [];
    for (let round = 0; round < rounds; round++) {
      await until(system, id, 0);
      times.push(await replyMs(client));
    }
    return median(times);
  } finally {
    await system.stop();
  }
}

async function stockMs(): Promise<number> {
  const stock = await StockServer.start();
  try {
    const times: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      const from = performance.now();
      const client = await NotebookClient.open(stock.url, stock.token, await stock.kernel());
      await replyMs(client);
      times.push(performance.now() - from);
      client.close();
    }
    return median(times);
  } finally {
    stock.stop();
  }
}

/** The same notebooks under three gateways in turn, which differ in their options. No pools. */
async function memory(): Promise<BenchResult[]> {
  const room = ['--set', 'prewarmPool=none', '--set', 'maxSubscriptionRatio=1000'];
  const system = await System.up(['--split', '--python', PYTHON, ...room, ...NEVER]);
  try {
    for (let notebook = 0; notebook < NOTEBOOKS; notebook++)
      await (await system.notebook()).client.run('x = 1');
    const results = [await memoryOf(system, 'awake', 3)];
    for (const [how, options, processes] of [
      ['with cold standbys', COLD_STANDBYS, 1],
      ['asleep', AT_ONCE, 0],
    ] as const) {
      system.kill((await system.status()).gateway.pid);
      await system.start(['gateway', '--port', '0', ...room, ...options]);
      results.push(await memoryOf(system, how, processes));
    }
    return results;
  } finally {
    await system.stop();
  }
}

/** Of gateway, agents and kernels, once each notebook has so many processes. */
async function memoryOf(system: System, how: string, processes: number): Promise<BenchResult> {
  const areKnown = async () => (await system.status()).kernels.length === NOTEBOOKS;
  await system.untilAvailable('the gateway knows all notebooks', areKnown);
  const { gateway, hosts, kernels } = await system.status();
  for (const { id } of kernels) await until(system, id, processes);
  const areGone = async (): Promise<boolean> =>
    hosts.flatMap(({ pid }) => childrenOf(pid)).filter(isKernel).length ===
    kernels.length * processes;
  await system.until('the other processes have ended', areGone, SETTLE_MS);
  const value = [gateway, ...hosts].reduce((sum, { pid }) => sum + proportionalMb(pid), 0);
  const note = 'gateway, 4 agents and all kernels; shared pages counted once';
  return { name: `memory of ${kernels.length} notebooks, ${how}`, value, unit: 'MB', note };
}

/** An agent has other children too, such as its watchdog. */
function isKernel(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('ipykernel_launcher');
  } catch {
    return false;
  }
}

function until(system: System, id: string, processes: number): Promise<unknown> {
  const running = ({ replicas }: KernelStatus): number =>
    replicas.filter(({ process, pid }) => process === 'ready' && pid > 0).length;
  const isSo = async (): Promise<boolean> => {
    const kernel = await system.kernel(id);
    return kernel.replicas.length === 3 && running(kernel) === processes;
  };
  return system.until(`${processes} processes`, isSo, SETTLE_MS);
}
