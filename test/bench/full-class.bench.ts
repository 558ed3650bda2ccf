import { sharedPolicy } from '../../core/policies/shared.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { SCENARIOS } from '../../sim/scenarios.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { type BenchResult, costRatio, median } from './bench.ts';

const SEEDS = [1, 2, 3];
const SERVER = { ...SCENARIOS.fixed, hosts: 1, gpusPerHost: 4, replicas: 1 };

/** Simulates a class on one server. Returns the CPU time and the events for each cell. */
function costOfCell(students: number, days: number, seed: number): { ms: number; events: number } {
  const trace = synthesize({
    profile: 'class-run-all',
    sessions: students,
    hours: 24 * days,
    seed,
  });
  const config = buildRunConfig(sharedPolicy, SERVER, { seed });
  const engine = new SimulationEngine(trace, sharedPolicy, config, { before() {}, after() {} });
  const before = process.cpuUsage();
  engine.advance(Infinity, Infinity);
  const { user, system } = process.cpuUsage(before);
  const { count } = trace.cells;
  return { ms: (user + system) / 1000 / count, events: engine.events / count };
}

/** A class that overfills its server, against one that fits. Both have about as many cells. */
export async function run(): Promise<BenchResult[]> {
  // The first pair warms up the compiler.
  const pairs = [0, ...SEEDS]
    .map((seed) => ({ fits: costOfCell(24, 3, seed), overfills: costOfCell(72, 1, seed) }))
    .slice(1);
  const of = (size: 'fits' | 'overfills', measure: 'ms' | 'events'): number =>
    median(pairs.map((pair) => pair[size][measure]));
  return [
    costRatio('CPU for a cell, 72 / 24 students', of('overfills', 'ms'), of('fits', 'ms'), 'ms', 2),
    costRatio('events for a cell', of('overfills', 'events'), of('fits', 'events'), 'events'),
  ];
}
