import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { PROJECT_ROOT } from '../support/skip.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { PYTHON, type StockServer } from './live-peers.ts';
import { cpuMs, untilQuiet } from './process-tree.ts';

const TORCH_PYTHON = join(PROJECT_ROOT, '.cache', 'libraries', 'bin', 'python');
const IMPORTS = 'import math, torch, transformers, pandas\nfrom transformers import AutoModel';
const NOTEBOOKS = [
  { name: '10 variables', python: PYTHON, imports: 'import math', variables: 10 },
  { name: '1,000 variables and PyTorch', python: TORCH_PYTHON, imports: IMPORTS, variables: 1_000 },
];
/** Long enough for the check of the variables and the save to the store that follow a cell. */
const PAUSE_MS = 2_500;
const PACED_CELLS = 16;
const BURSTS = 4;
const CELLS_A_BURST = 50;
const LIMIT = { limitMs: 600_000 };

interface Side {
  /** The server, whose descendants include the kernel. */
  readonly pid: number;
  readonly client: NotebookClient;
}

/**
 * The CPU time of server and kernel for one small cell, on a site with one server and on a stock
 * server. Both get the same cells in turns. The stock kernel has the variables, but not PyTorch.
 */
export async function cellCpu(stock: StockServer): Promise<BenchResult[]> {
  const results: BenchResult[] = [];
  for (const { name, python, imports, variables } of NOTEBOOKS) {
    if (python === TORCH_PYTHON && !existsSync(python)) continue;
    console.error(`CPU of a cell beside ${name}`);
    const site = ['--hosts', '1', '--policy', 'auto', '--python', python, ...LONG_HOST_TIMEOUT];
    const kernel = await stock.kernel();
    const client = await NotebookClient.open(stock.url, stock.token, kernel);
    const system = await System.up(site);
    try {
      const { pid } = (await system.status()).gateway;
      const ours = { pid, client: (await system.notebook({})).client };
      const peer = { pid: stock.pid, client };
      await run(ours, `${imports}\n${assignments(variables)}`);
      await run(peer, `import math\n${assignments(variables)}`);
      await untilQuiet(pid);
      results.push(...(await compare(name, [ours, peer])));
    } finally {
      client.close();
      await stock.remove(kernel);
      await system.stop();
    }
  }
  return results;
}

function assignments(count: number): string {
  const values = (at: number) => [`${at}`, `'text ${at}'`, `[${at}, 2.5]`, `{'a': ${at}}`];
  return Array.from({ length: count }, (_, at) => `v${at} = ${values(at)[at % 4]}`).join('\n');
}

async function run({ client }: Side, code: string): Promise<void> {
  // The client searches these for each reply.
  client.received.length = 0;
  const { reply } = await client.run(code, LIMIT);
  if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
}

async function compare(name: string, sides: readonly [Side, Side]): Promise<BenchResult[]> {
  let count = 0;
  const paced = (code: string) => async (): Promise<void> => {
    for (const side of sides) await run(side, `x = ${code} + ${++count}`);
    await sleep(PAUSE_MS);
  };
  const burst = async (): Promise<void> => {
    for (const side of sides)
      for (let cell = 0; cell < CELLS_A_BURST; cell++) await run(side, `x = ${++count}`);
  };
  /** Our CPU time and the peer's, for one of `times` calls. */
  const cost = async (times: number, work: () => Promise<unknown>): Promise<[number, number]> => {
    const [ours, peer] = sides.map(({ pid }) => cpuMs(pid));
    for (let done = 0; done < times; done++) await work();
    return [(cpuMs(sides[0].pid) - ours!) / times, (cpuMs(sides[1].pid) - peer!) / times];
  };
  // The first cells also pay for V8's compiler, and for collecting the garbage of the start.
  await cost(BURSTS, burst);
  const inBurst = (await cost(BURSTS, burst)).map((ms) => ms / CELLS_A_BURST);
  const plain: [number, number] = [0, 0];
  const calling: [number, number] = [0, 0];
  for (let round = 0; round < PACED_CELLS; round++)
    for (const [mean, code] of [
      [plain, '1'],
      [calling, 'math.sqrt(2)'],
    ] as const) {
      const [ours, peer] = await cost(1, paced(code));
      mean[0] += ours / PACED_CELLS;
      mean[1] += peer / PACED_CELLS;
    }
  const [idle, peerIdle] = await cost(PACED_CELLS / 2, () => sleep(PAUSE_MS));
  return [
    costRatio(`${name}: CPU of x = 1 in a burst`, inBurst[0]!, inBurst[1]!, 'ms', 2),
    costRatio(`${name}: the same with its pause`, ...plain, 'ms', 3),
    costRatio(`${name}: the same for a call of a library`, ...calling, 'ms'),
    { name: `${name}: CPU of a pause alone`, value: idle, unit: 'ms', peer: peerIdle, less: true },
  ];
}
