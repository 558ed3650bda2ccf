import { join } from 'node:path';
import { missingMachine, onPretendMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { BenchResult } from './bench.ts';

/** Parking, copies and leases on the pretend driver, whose copies are those of main memory. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingMachine !== '') return missingMachine;
  const child = join(PROJECT_ROOT, 'dist/test/bench/live-cards-child.js');
  const { status, output } = await onPretendMachine([child], { gpus: 8 });
  if (status !== 0) throw new Error(output);
  return JSON.parse(output.trim().split('\n').at(-1)!) as BenchResult[];
}
