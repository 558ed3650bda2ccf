import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { missingMachine, onPretendMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { BenchResult } from './bench.ts';

/** Six users on one pretend GPU of 8 GB: under plain Jupyter, here, and simulated. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingMachine !== '') return missingMachine;
  if (!existsSync(join(PROJECT_ROOT, '.cache/jupyter'))) return 'run .ci/install jupyter';
  const child = join(PROJECT_ROOT, 'dist/test/bench/live-sharing-child.js');
  const { status, output } = await onPretendMachine([child], { gpus: 1 });
  if (status !== 0) throw new Error(output);
  return JSON.parse(output.trim().split('\n').at(-1)!) as BenchResult[];
}
