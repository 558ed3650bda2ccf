import { missingKernel } from '../system/e2e/parts.ts';
import { Pair } from '../system/operations/pair.ts';
import { type BenchResult, median } from './bench.ts';

const ROUNDS = 5;
const GOAL_MS = 10_000;

/** How long a notebook waits when the gateway is killed and a second one takes over. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingKernel !== '') return missingKernel;
  const pair = new Pair();
  const times: number[] = [];
  try {
    await pair.start();
    const { id, client } = await pair.system.notebook();
    await client.run('x = 0');
    for (let round = 1; round <= ROUNDS; round++) {
      const [now, next] = [(round + 1) % 2, round % 2];
      await pair.untilWaits(pair.gateways[next]!, pair.gateways[now]!);
      const from = performance.now();
      const again = await pair.failOver(id, client.session, next);
      const { text } = await again.run('x += 1\nprint(x)');
      times.push(performance.now() - from);
      if (text !== `${round}\n`) throw new Error(`expected ${round}, found ${text}`);
      pair.gateway(now);
    }
  } finally {
    await pair.stop();
  }
  const name = 'gateway killed, until a cell is answered by way of the second one';
  const note = `longest of ${ROUNDS}; median ${median(times).toFixed(0)} ms`;
  return [{ name, value: Math.max(...times), unit: 'ms', target: GOAL_MS, less: true, note }];
}
