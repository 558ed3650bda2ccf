import { defaultJobs } from '../../experiments/run/memory.ts';
import type { BenchResult } from './bench.ts';
import { commandCost } from './processes.ts';

/** The wall time of an experiment with default flags, against one worker. */
export async function run(): Promise<BenchResult[] | string> {
  if (defaultJobs() < 2) return 'this machine has the cores or memory for one worker only';
  const words = ['experiment', 'run', 'frontier'];
  const one = commandCost([...words, '--jobs', '1']).seconds;
  const all = commandCost(words).seconds;
  const name = `frontier: wall time with ${defaultJobs()} workers / with one`;
  const note = `${all.toFixed(1)} and ${one.toFixed(1)} s`;
  return [{ name, value: all / one, unit: 'times', target: 0.6, less: true, note }];
}
