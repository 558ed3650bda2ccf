import { join } from 'node:path';
import { missingMachine, onPretendMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../skip.ts';
import type { BenchResult } from './bench.ts';

/** Six users on one pretend GPU of 8 GB: as plain processes, as notebooks, and simulated. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingMachine !== '') return missingMachine;
  const child = join(PROJECT_ROOT, 'dist/test/bench/live-sharing-child.js');
  const { status, output } = await onPretendMachine([child], { cards: 1 });
  if (status !== 0) throw new Error(output);
  return JSON.parse(output.trim().split('\n').at(-1)!) as BenchResult[];
}
