import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { System } from '../system/e2e/system.ts';
import { type BenchResult, median } from './bench.ts';

const RUNS = 7;
const TARGET_MS = 1_000;
/** Time for the host to replace the prewarmed process that the previous job took. */
const SETTLE_MS = 3_000;
const COMMAND = ['python3', '-c', 'print(1)'];

/** How much later a command's first output comes through `nbos run` than directly. */
export async function run(): Promise<BenchResult[]> {
  return [
    ...(await measure('prewarmed (the default)', [])),
    ...(await measure('without a prewarmed process', ['--set', 'prewarmPool=none'])),
  ];
}

async function measure(name: string, flags: readonly string[]): Promise<BenchResult[]> {
  const system = await System.up(flags);
  try {
    const delays: number[] = [];
    for (let run = 0; run < RUNS; run++) {
      await sleep(SETTLE_MS);
      const direct = await firstOutputMs(() => spawn(COMMAND[0]!, COMMAND.slice(1)));
      const job = await firstOutputMs(() => system.spawn(['run', '--gpus', '1', '--', ...COMMAND]));
      delays.push(job - direct);
    }
    const value = median(delays);
    return [
      { name: `added to a start, ${name}`, value, unit: 'ms', target: TARGET_MS, less: true },
    ];
  } finally {
    await system.stop();
  }
}

async function firstOutputMs(start: () => ReturnType<typeof spawn>): Promise<number> {
  const from = performance.now();
  const child = start();
  let ms = Number.NaN;
  child.stdout!.once('data', () => {
    ms = performance.now() - from;
  });
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${child.spawnargs.join(' ')} ended with ${code}`);
  return ms;
}
