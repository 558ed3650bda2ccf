import { defaultJobs } from '../../experiments/run/memory.ts';
import type { BenchResult } from './bench.ts';
import { type CommandCost, commandCost } from './processes.ts';

/** The wall time of an experiment with default flags, against one core and against one worker. */
export async function run(): Promise<BenchResult[] | string> {
  if (defaultJobs() < 2) return 'this machine has the cores or memory for one worker only';
  const words = ['experiment', 'run', 'frontier'];
  const all = commandCost(words).seconds;
  const against = (peer: string, { seconds }: CommandCost): BenchResult => ({
    name: `frontier: wall time with ${defaultJobs()} workers / ${peer}`,
    value: all / seconds,
    unit: 'times',
    note: `${all.toFixed(1)} and ${seconds.toFixed(1)} s`,
  });
  const oneCore = commandCost(words, { launcher: ['taskset', '--cpu-list', '0'] });
  return [
    { ...against('on one core', oneCore), target: 0.6, less: true },
    // One worker already uses other cores, for V8's compiler and garbage collector.
    against('with --jobs 1', commandCost([...words, '--jobs', '1'])),
  ];
}
