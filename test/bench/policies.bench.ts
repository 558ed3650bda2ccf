import { join } from 'node:path';
import { POLICIES } from '../../core/policies/index.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { clusterFor, dayOf } from '../sim/sized-day.ts';
import type { BenchResult } from './bench.ts';
import { engineTimes, inScratch } from './processes.ts';

/** With fewer runs, the CPU time of V8's compiler would outweigh that of the quick policies. */
const SMALL = { notebooks: 200, runs: 30 };
const LARGE = { notebooks: 2000, runs: 6 };
const UNTIL_MS = 12 * 3_600_000;

/** Sizes and policies take turns, so that a slow minute of the machine does not decide a ratio. */
const ROUNDS = 3;

/** The CPU time for a cell under each policy in its fastest run, in µs. */
type Costs = Map<string, number>;

function measure(folder: string): [small: Costs, large: Costs] {
  const sizes = [SMALL, LARGE].map((size) => {
    const trace = join(folder, String(size.notebooks));
    writeNativeTrace(dayOf(size.notebooks), trace);
    return { ...size, trace, costs: new Map<string, number>() };
  });
  for (let round = 0; round < ROUNDS; round++)
    for (const policy of Object.keys(POLICIES))
      for (const { notebooks, runs, trace, costs } of sizes) {
        const config = { ...clusterFor(policy, notebooks), untilMs: UNTIL_MS };
        const { cpuMs, summary } = engineTimes(trace, policy, runs, config);
        const cost = (1000 * Math.min(...cpuMs)) / Number(summary['cells']);
        costs.set(policy, Math.min(cost, costs.get(policy) ?? cost));
      }
  return [sizes[0]!.costs, sizes[1]!.costs];
}

function ratio(name: string, own: number, peer: number, target: number): BenchResult {
  const note = `${own.toFixed(1)} and ${peer.toFixed(1)} µs a cell`;
  return { name, value: own / peer, unit: 'times', target, less: true, note };
}

/**
 * What a cell costs under each built-in policy, at ten times the notebooks and hosts.
 *
 * A warm process simulates 12 hours, with 3 hosts for 10 notebooks, or half as many for `fair`, so
 * that users take turns. The cost of a cell grows with the cluster under `ahead`, which reads every
 * host for each forecast, and under `fair`, which ranks the waiting cells after each event.
 */
export async function run(): Promise<BenchResult[]> {
  const [small, large] = inScratch(measure);
  return [
    ...['ahead', 'fair'].map((name) =>
      ratio(`2,000 notebooks: ${name} / notebookos`, large.get(name)!, large.get('notebookos')!, 3),
    ),
    ...[...large].map(([name, cost]) =>
      ratio(`${name}: 2,000 / 200 notebooks`, cost, small.get(name)!, 1.5),
    ),
  ];
}
