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

/** The CPU time for a cell under each policy in its fastest run, in µs. */
function costsOf({ notebooks, runs }: typeof SMALL): Map<string, number> {
  return inScratch((folder) => {
    const trace = join(folder, 'trace');
    writeNativeTrace(dayOf(notebooks), trace);
    const costs = new Map<string, number>();
    for (const policy of Object.keys(POLICIES)) {
      const config = { ...clusterFor(policy, notebooks), untilMs: UNTIL_MS };
      const { cpuMs, summary } = engineTimes(trace, policy, runs, config);
      costs.set(policy, (1000 * Math.min(...cpuMs)) / Number(summary['cells']));
    }
    return costs;
  });
}

function ratio(name: string, own: number, peer: number, target: number): BenchResult {
  const note = `${own.toFixed(1)} and ${peer.toFixed(1)} µs a cell`;
  return { name, value: own / peer, unit: 'times', target, less: true, note };
}

/** What a cell costs under each built-in policy, at ten times the notebooks and hosts. */
export async function run(): Promise<BenchResult[]> {
  const [small, large] = [costsOf(SMALL), costsOf(LARGE)];
  return [
    ...['ahead', 'fair'].map((name) =>
      ratio(`2,000 notebooks: ${name} / notebookos`, large.get(name)!, large.get('notebookos')!, 3),
    ),
    ...[...large].map(([name, cost]) =>
      ratio(`${name}: 2,000 / 200 notebooks`, cost, small.get(name)!, 1.5),
    ),
  ];
}
