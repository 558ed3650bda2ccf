import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, median } from './bench.ts';
import { type CommandCost, commandCost } from './processes.ts';

const PAIRS = 3;

/** 100,131 cells of a real trace under `notebookos` and `ahead` on 80 hosts of 8 GPUs. */
export async function run(): Promise<BenchResult[] | string> {
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const trace = join(folder, 'tiresias.csv.gz');
  if (!existsSync(trace)) {
    return 'tiresias.csv.gz is not here; NBOS_TRACES names the folder that has it';
  }
  const costOf = (policy: string): CommandCost =>
    commandCost(['simulate', '--trace', trace, '--policy', policy, '--hosts', '80']);
  const pairs = Array.from({ length: PAIRS }, () => ({
    usual: costOf('notebookos'),
    ahead: costOf('ahead'),
  }));
  const costs = pairs.map(({ usual }) => usual);
  return [
    {
      name: 'whole command: CPU time of ahead / notebookos (median of 3)',
      value: median(pairs.map(({ usual, ahead }) => ahead.cpuSeconds / usual.cpuSeconds)),
      unit: 'times',
      target: 2.5,
      less: true,
    },
    {
      name: 'notebookos: CPU time from the .gz, every CSV (median of 3)',
      value: median(costs.map((cost) => cost.cpuSeconds)),
      unit: 's',
    },
    {
      name: 'its peak memory',
      value: Math.max(...costs.map((cost) => cost.peakMb)),
      unit: 'MB',
      target: 400,
      less: true,
    },
  ];
}
