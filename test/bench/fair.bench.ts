import { existsSync } from 'node:fs';
import { join } from 'node:path';
import seedrandom from 'seedrandom';
import type { PartialConfig } from '../../core/config/options.ts';
import { mostThatFit } from '../../experiments/capacity/users.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { TraceBuilder } from '../../traces/native/build.ts';
import { cellOf } from '../../traces/native/copy.ts';
import type { Trace } from '../../traces/native/trace.ts';
import {
  type Answered,
  DAY_MS,
  greedy,
  HOUR_MS,
  MINUTE_MS,
  play,
  traceOf,
  worstShareError,
} from '../sim/turns-kit.ts';
import { PROJECT_ROOT } from '../skip.ts';
import type { BenchResult } from './bench.ts';

/** `fair` was tuned on the seeds 11 to 50. */
const SEEDS = [7001, 7002, 7003, 7004, 7005, 7006, 7007, 7008];
const LENGTH_MS = 12 * DAY_MS;
const SOON_MS = 30_000;
const LONG_MS = HOUR_MS;
const MOST_SLOWDOWN = 1.15;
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
    for (let startMs = 0; startMs < LENGTH_MS; ) {
      const s = Math.floor(random() * sessions.count);
      const shiftMs = startMs - sessions.startMs[s]!;
      const endMs = Math.min(LENGTH_MS, sessions.endMs[s]! + shiftMs);
      const about = { id: `${seat}-${startMs}`, user: `u${seat}`, startMs, endMs };
      const session = builder.addSession({ ...about, shape: trace.shapes[sessions.shape[s]!]! });
      for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
        const submitMs = cells.submitMs[c]! + shiftMs;
        const durationMs = Math.min(cells.durationMs[c]!, endMs - submitMs);
        if (submitMs < endMs)
          builder.addCell({ ...cellOf(trace, c, session), submitMs, durationMs, model: '' });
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
    soon: soon.length / cells.length,
    slowdown: 1 + sum(long, (cell) => cell.suspendedMs) / sum(long, (cell) => cell.runMs),
    waitedHours: sum(cells, (cell) => cell.delayMs + cell.suspendedMs) / HOUR_MS,
  };
}

async function crowding(trace: Trace): Promise<BenchResult[]> {
  const known = new Map<string, ReturnType<typeof measured>>();
  const at = (policy: string, count: number) => {
    const cellsOf = (seed: number) =>
      play(openNotebooks(trace, count, seed), { ...CLUSTER, seed }, { policy, check: false }).cells;
    const key = `${policy} ${count}`;
    if (!known.has(key)) known.set(key, measured(SEEDS.flatMap(cellsOf)));
    return known.get(key)!;
  };
  const isQuick = (policy: string, count: number) => at(policy, count).soon >= 0.99;
  const usual = await mostThatFit(6, 64, async (count) => isQuick('notebookos', count));
  // New cells start soon even on a cluster that is far too small, so long cells must count too.
  const fits = async (count: number): Promise<boolean> =>
    isQuick('fair', count) && at('fair', count).slowdown <= MOST_SLOWDOWN;
  const fair = await mostThatFit(usual, 64, fits);
  const soon = (policy: string) => `${(100 * at(policy, fair).soon).toFixed(1)} %`;
  const slowdown = (count: number): BenchResult => ({
    name: `cells of an hour or more, slowed by giving way: ${count} notebooks`,
    ...{ value: at('fair', count).slowdown, unit: 'x', target: MOST_SLOWDOWN, less: true },
    note:
      `hours waited in all: ${Math.round(at('fair', count).waitedHours / SEEDS.length)}, ` +
      `under notebookos ${Math.round(at('notebookos', count).waitedHours / SEEDS.length)}`,
  });
  return [
    {
      name: 'notebooks that fit (99 % start in 30 s, long cells at most 1.15x), against notebookos',
      ...{
        value: fair / usual,
        unit: 'x',
        target: 2,
        note: `${fair} against ${usual}; with ${fair}: ${soon('fair')} against ${soon('notebookos')}`,
      },
    },
    ...[...new Set([usual, fair, 2 * usual])].map(slowdown),
  ];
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
    ...{ value: 100 * worstShareError(played, weights), unit: '%', target: 10, less: true },
    note: `GPU-hours of 768: ${held.join(', ')}`,
  };
}

/** The goals of `fair` on 4 fixed hosts of 8 GPUs, with 5 GB on the cards of each notebook. */
export async function run(): Promise<BenchResult[]> {
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const path = join(folder, 'tiresias.csv.gz');
  if (existsSync(path))
    return [...(await crowding(await buildTrace({ path }, 1, false))), shares()];
  console.error('left out: tiresias.csv.gz; NBOS_TRACES names the folder that has it');
  return [shares()];
}
