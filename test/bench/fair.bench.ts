import { existsSync } from 'node:fs';
import { join } from 'node:path';
import seedrandom from 'seedrandom';
import type { PartialConfig } from '../../core/config/options.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { cellInputOf } from '../../traces/native/trace-copy.ts';
import {
  type Answered,
  DAY_MS,
  greedy,
  HOUR_MS,
  MINUTE_MS,
  play,
  traceOf,
  worstShareError,
} from '../sim/fair-share-kit.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, intervalText } from './bench.ts';
import { bootstrapBounds } from './bootstrap.ts';

/** `fair` was tuned on the seeds 11 to 50. */
const SEEDS = [7001, 7002, 7003, 7004, 7005, 7006, 7007, 7008];
const LENGTH_MS = 12 * DAY_MS;
const SOON_MS = 30_000;
const LONG_MS = HOUR_MS;
const MAX_NOTEBOOKS = 64;
const MAX_SLOWDOWN = 1.15;
export const CLUSTER: PartialConfig = {
  hosts: 4,
  gpusPerHost: 8,
  modelSizesMb: { model: 5_000 },
  stateMedianMb: 5_000,
  stateSigma: 0,
};

/** So many notebooks, each of its own user, are open at any time: one that closes is replaced. */
export function openNotebooks(trace: Trace, count: number, seed: number): Trace {
  const { sessions, cells } = trace;
  const builder = new TraceBuilder();
  for (let seat = 0; seat < count; seat++) {
    const random = seedrandom(`${seed} ${seat}`);
    for (let startMs = 0; startMs < LENGTH_MS;) {
      const s = Math.floor(random() * sessions.count);
      const shiftMs = startMs - sessions.startMs[s]!;
      const endMs = Math.min(LENGTH_MS, sessions.endMs[s]! + shiftMs);
      const about = { id: `${seat}-${startMs}`, user: `u${seat}`, startMs, endMs };
      const session = builder.addSession({ ...about, shape: trace.shapes[sessions.shape[s]!]! });
      for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
        const submitMs = cells.submitMs[c]! + shiftMs;
        const durationMs = Math.min(cells.durationMs[c]!, endMs - submitMs);
        if (submitMs < endMs)
          builder.addCell({ ...cellInputOf(trace, c, session), submitMs, durationMs, model: '' });
      }
      startMs = endMs;
    }
  }
  return builder.build({ name: 'notebooks', source: 'drawn from a trace' });
}

export function measured(cells: readonly Answered[]) {
  const long = cells.filter(({ runMs }) => runMs >= LONG_MS);
  const sum = (of: readonly Answered[], ms: (cell: Answered) => number) =>
    of.reduce((all, cell) => all + ms(cell), 0);
  const soon = cells.filter(({ delayMs, status }) => status === 'completed' && delayMs <= SOON_MS);
  return {
    cells: cells.length,
    soon: soon.length,
    longSuspendedMs: sum(long, (cell) => cell.suspendedMs),
    longRunMs: sum(long, (cell) => cell.runMs),
    waitedHours: sum(cells, (cell) => cell.delayMs + cell.suspendedMs) / HOUR_MS,
  };
}

type Sums = ReturnType<typeof measured>;
/** A measure of the pooled cells of some seeds. */
type Statistic = (seeds: Float64Array) => number;

function resultOf(name: string, unit: string, statistic: Statistic): BenchResult {
  const seeds = Float64Array.from(SEEDS);
  const note = intervalText(bootstrapBounds(seeds, statistic));
  return { name, unit, value: statistic(seeds), note };
}

function crowding(trace: Trace): BenchResult[] {
  const known = new Map<string, Sums>();
  const sumsOf = (policy: string, count: number, seed: number): Sums => {
    const key = `${policy} ${count} ${seed}`;
    if (!known.has(key)) {
      const workload = openNotebooks(trace, count, seed);
      known.set(
        key,
        measured(play(workload, { ...CLUSTER, seed }, { policy, check: false }).cells),
      );
    }
    return known.get(key)!;
  };
  const pooled = (policy: string, count: number, seeds: Float64Array) => {
    const sum = (key: keyof Sums): number =>
      seeds.reduce((all, seed) => all + sumsOf(policy, count, seed)[key], 0);
    return {
      soon: (100 * sum('soon')) / sum('cells'),
      slowdown: 1 + sum('longSuspendedMs') / sum('longRunMs'),
      hours: sum('waitedHours') / seeds.length,
    };
  };
  const max = (policy: string, seeds: Float64Array): number => {
    for (let count = 1; count <= MAX_NOTEBOOKS; count++) {
      const { soon, slowdown } = pooled(policy, count, seeds);
      // New cells start soon even on a cluster that is far too small, so long cells count too.
      if (soon < 99 || slowdown > MAX_SLOWDOWN) return count - 1;
    }
    return MAX_NOTEBOOKS;
  };
  const policies = ['notebookos', 'fair'];
  const fitting = policies.map((policy) =>
    resultOf(`notebooks that fit, ${policy}`, 'notebooks', (seeds) => max(policy, seeds)),
  );
  const ratio: Statistic = (seeds) => max('fair', seeds) / max('notebookos', seeds);
  const results = [...fitting, { ...resultOf('fair / notebookos', 'x', ratio), target: 2 }];
  for (const { value: count } of fitting)
    for (const policy of policies) {
      const row = (what: string, unit: string, key: 'soon' | 'slowdown' | 'hours'): BenchResult =>
        resultOf(
          `${count} notebooks, ${policy}: ${what}`,
          unit,
          (seeds) => pooled(policy, count, seeds)[key],
        );
      results.push(row('cells started in 30 s', '%', 'soon'), row('hours waited', 'h', 'hours'));
      const slowdown = row('slowdown of cells of an hour or more', 'x', 'slowdown');
      if (policy === 'fair') results.push({ ...slowdown, target: MAX_SLOWDOWN, less: true });
    }
  return results;
}

/** Users with other numbers of notebooks, sizes of cells and lengths of cells. */
function shares(): BenchResult {
  const weights = { ann: 1, bob: 1, cy: 2, di: 4 };
  const trace = traceOf([
    ...greedy('ann', 20, 1, 30 * MINUTE_MS),
    ...greedy('bob', 1, 8, 2 * DAY_MS),
    ...greedy('cy', 8, 4, MINUTE_MS / 2),
    ...greedy('di', 12, 2, 6 * HOUR_MS),
  ]);
  const played = play(
    trace,
    { ...CLUSTER, userWeights: weights },
    { untilMs: DAY_MS, check: false },
  );
  const held = [...played.held].map(([user, hours]) => `${user} ${Math.round(hours)}`).sort();
  return {
    name: 'shares over a day, largest difference from the weights 1, 1, 2, 4',
    value: 100 * worstShareError(played, weights),
    unit: '%',
    target: 10,
    less: true,
    note: `GPU-hours of 768: ${held.join(', ')}`,
  };
}

/** The goals of `fair` on 4 fixed hosts of 8 GPUs, with 5 GB on the GPUs of each notebook. */
export async function run(): Promise<BenchResult[]> {
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const path = join(folder, 'tiresias.csv.gz');
  if (existsSync(path)) return [...crowding(await buildTrace({ path }, 1, false)), shares()];
  console.error('left out: tiresias.csv.gz; NBOS_TRACES names the folder that has it');
  return [shares()];
}
