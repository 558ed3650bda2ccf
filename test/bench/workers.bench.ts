import { defaultJobs } from '../../experiments/run/memory.ts';
import type { BenchResult } from './bench.ts';
import { commandCost } from './processes.ts';

const WORDS = ['experiment', 'run', 'frontier'];
const ROUNDS = 3;

/**
 * The wall time of an experiment with default flags, against one core and against one worker.
 *
 * Workers gain little because the experiment is short: each draws the five workloads, and V8
 * compiles the simulator in each.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (defaultJobs() < 2) return 'this machine has the cores or memory for one worker only';
  // The three take turns, and the fastest run of each counts, because shared cores vary in speed.
  const rounds = Array.from({ length: ROUNDS }, () => ({
    all: commandCost(WORDS),
    oneCore: commandCost(WORDS, { launcher: ['taskset', '--cpu-list', '0'] }),
    oneWorker: commandCost([...WORDS, '--jobs', '1']),
  }));
  const fastest = (way: keyof (typeof rounds)[0]): number =>
    Math.min(...rounds.map((round) => round[way].seconds));
  const all = fastest('all');
  const against = (peer: string, seconds: number): BenchResult => ({
    name: `frontier: wall time with ${defaultJobs()} workers / ${peer}`,
    value: all / seconds,
    unit: 'times',
    note: `${all.toFixed(1)} and ${seconds.toFixed(1)} s`,
  });
  return [
    against('on one core', fastest('oneCore')),
    // One worker already uses other cores, for V8's compiler and garbage collector.
    against('with --jobs 1', fastest('oneWorker')),
  ];
}
