import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AdminClient } from '../../live/client/admin-client.ts';
import { RemoteKernel } from '../../live/client/remote-kernel.ts';
import { buildMessage, newHeader } from '../../live/protocol/jupyter/headers.ts';
import type { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';
import type { BenchResult } from './bench.ts';
import { replyMs } from './live-cell.bench.ts';
import { hasModule, PYTHON, percentile } from './live-peers.ts';

const NOTEBOOKS = 30;
const ROUNDS = 20;
/** The others are timed for at least so many whole cells of the notebook with many objects. */
const MIN_CELLS = 3;
const PRINTS = `import os, time
until = time.time() + 3600
while time.time() < until:
    print("x" * 200)`;
const MANY = `import numpy as np
xs = [np.random.randint(0, 255, (128, 128, 3), dtype=np.uint8) for _ in range(7600)]`;

/** What others notice of a notebook with a huge state, and of one that prints without end. */
export async function run(): Promise<BenchResult[] | string> {
  for (const name of ['ipykernel', 'numpy'])
    if (!hasModule(name)) return `${PYTHON} has no ${name}; NBOS_BENCH_PYTHON names another`;
  return [await slowdown()];
}

async function slowdown(): Promise<BenchResult> {
  const room = ['--set', 'maxSubscriptionRatio=1000'];
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-bench-')));
  try {
    // In a session of its own, as a service.
    const session = process.platform === 'linux' ? ['setsid'] : [];
    await system.start(['up', '--port', '0', '--python', PYTHON, '--hosts', '3', ...room], session);
    const clients: NotebookClient[] = [];
    const printer = await printerOn(system);
    for (let notebook = 1; notebook < NOTEBOOKS; notebook++) {
      const { client } = await system.notebook();
      await client.run('import os');
      clients.push(client);
    }
    const [changing, ...others] = clients;
    const areReady = async (): Promise<boolean> =>
      (await system.status()).kernels.every(({ replicas }) =>
        replicas.every(({ process }) => process === 'ready'),
      );
    await system.until('all standbys have started', areReady, 600_000);
    const quiet = await latencies(others);
    printer.print();
    let isOver = false;
    let cells = 0;
    const change = async (): Promise<void> => {
      for (; !isOver; cells++) {
        const { reply, text } = await changing!.run(MANY, { limitMs: 300_000 });
        if (reply['status'] !== 'ok') throw new Error(`the cell with many objects failed: ${text}`);
      }
    };
    const beside: number[] = [];
    const time = async (): Promise<void> => {
      while (cells < MIN_CELLS) beside.push(...(await latencies(others)));
      isOver = true;
    };
    await Promise.all([change(), time()]);
    const printedMb = await printer.end();
    const [p99, before] = [percentile(beside, 0.99), percentile(quiet, 0.99)];
    const name = `pass in ${others.length} notebooks beside two bad neighbours, p99 against without`;
    const load = `${cells} cells of 370 MB, ${printedMb.toFixed(0)} MB printed`;
    const note = `${p99.toFixed(0)} ms against ${before.toFixed(0)} ms; ${load}`;
    return { name, value: p99 / before, unit: 'x', target: 2, less: true, note };
  } finally {
    await system.stop();
  }
}

/** Its client only counts the output: parsing it here would hold up the clients that are timed. */
async function printerOn(system: System) {
  let bytes = 0;
  const kernel = await RemoteKernel.create(new AdminClient(system), {
    env: { KERNEL_GPUS: '0' },
    onMessage: (_channel, { content }) => (bytes += content.length),
  });
  const header = newHeader('execute_request', kernel.session);
  const content = { code: PRINTS, silent: false };
  return {
    print: () => kernel.send('shell', buildMessage({ header, content })),
    end: () => kernel.close().then(() => bytes / 1e6),
  };
}

async function latencies(clients: readonly NotebookClient[]): Promise<number[]> {
  const times: number[] = [];
  for (let round = 0; round < ROUNDS; round++)
    for (const client of clients) times.push(await replyMs(client));
  return times;
}
