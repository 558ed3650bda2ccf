import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { PartialConfig } from '../../core/config/options.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { FRONTIER_CONFIGS_BY_POLICY } from '../../experiments/builtin/frontier-study.ts';
import { buildTrace } from '../../experiments/matrix/trace-source.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, intervalText } from './bench.ts';
import { bootstrapBounds } from './bootstrap.ts';

/** `ahead` was tuned on the demo's seeds 11 to 34, and on one synthetic workload of 96 hours. */
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8];
const COLUMNS = {
  hours: 'paid_gpu_hours',
  bound: 'oracle_host_gpu_hours',
  p95: 'delay_p95_ms',
  p99: 'delay_p99_ms',
  p999: 'delay_p999_ms',
  cells: 'cells',
  moves: 'drain_migrations',
} as const;
type Measure = keyof typeof COLUMNS;
type Means = Record<Measure, number> & { summaries: RunSummary[] };

async function meansOf(traces: readonly Trace[], name: string, options: PartialConfig) {
  const policy = POLICIES[name]!;
  const means: Record<string, number> = {};
  const summaries: RunSummary[] = [];
  for (const [at, trace] of traces.entries()) {
    const config = buildRunConfig(policy, options, { seed: SEEDS[at]! });
    const { summary } = await simulateToFolder({ trace, policy, config });
    summaries.push(summary);
    for (const [key, column] of Object.entries(COLUMNS))
      means[key] = (means[key] ?? 0) + Number(summary[column]) / traces.length;
  }
  return { ...means, summaries } as Means;
}

/** A rival may also have the options that `ahead` sets, so that those are not what wins. */
function alsoAsAhead(options: PartialConfig): PartialConfig[] {
  const { prewarmPerHost, minHosts, scaleIntervalMs, scaleInHoldMs, subscriptionSamples } =
    buildRunConfig(POLICIES['ahead']!);
  const shared = { prewarmPerHost, minHosts, scaleIntervalMs, scaleInHoldMs, subscriptionSamples };
  return [options, { ...shared, ...options }];
}

function ratio(name: string, value: number, target: number, note = ''): BenchResult {
  return { name, value, unit: 'times', target, less: true, note };
}

/** The interval of the ratio of two means, by resampling the seeds in pairs. */
function spread(own: Means, other: Means, key: Measure): string {
  if (own.summaries.length < 2) return 'one run';
  const sum = ({ summaries }: Means, picks: Float64Array): number =>
    picks.reduce((all, at) => all + Number(summaries[at]![COLUMNS[key]]), 0);
  const runs = [...own.summaries.keys()];
  return intervalText(bootstrapBounds(runs, (picks) => sum(own, picks) / sum(other, picks)));
}

function delays(workload: string, ahead: Means, usual: Means): BenchResult[] {
  const note = (key: Measure) =>
    `${Math.round(ahead[key])} ms against ${Math.round(usual[key])}; ${spread(ahead, usual, key)}`;
  return [
    ratio(`${workload}: p99 / that of notebookos`, ahead.p99 / usual.p99, 1, note('p99')),
    ratio(`${workload}: p99.9 / that of notebookos`, ahead.p999 / usual.p999, 1.2, note('p999')),
    {
      name: `${workload}: replicas moved that no cell waited for`,
      value: ahead.moves / ahead.cells,
      peer: usual.moves / usual.cells,
      unit: 'a cell',
      less: true,
    },
  ];
}

/** The goals of `ahead`, on workloads that it was not tuned on. */
export async function run(): Promise<BenchResult[]> {
  const demos = await Promise.all(SEEDS.map((seed) => buildTrace({ demo: {} }, seed, true)));
  const ahead = await meansOf(demos, 'ahead', { hosts: 30 });
  const usual = await meansOf(demos, 'notebookos', { hosts: 30 });
  const saved = await meansOf(demos, 'culling-saved', { hosts: 30 });
  let rival = { name: 'none is as quick', hours: Number.NaN };
  for (const [name, settings] of Object.entries(FRONTIER_CONFIGS_BY_POLICY))
    for (const options of name === 'ahead' ? [] : [{}, ...settings].flatMap(alsoAsAhead)) {
      const means = await meansOf(demos, name, { ...options, hosts: 30 });
      const { hours, p95, p99 } = means;
      if (p95 > ahead.p95 || p99 > ahead.p99 || hours >= rival.hours) continue;
      rival = {
        name: `${name} ${JSON.stringify(options)}; ${spread(ahead, means, 'hours')}`,
        hours,
      };
    }
  return [
    ratio(
      'demo: GPU-hours / those of notebookos',
      ahead.hours / usual.hours,
      0.85,
      spread(ahead, usual, 'hours'),
    ),
    {
      name: 'demo: … / those of culling-saved',
      value: ahead.hours / saved.hours,
      unit: 'times',
      note: spread(ahead, saved, 'hours'),
    },
    ratio('demo: … / the cheapest rival as quick', ahead.hours / rival.hours, 0.93, rival.name),
    ...delays('demo', ahead, usual),
    ...(await month()),
  ];
}

async function month(): Promise<BenchResult[]> {
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const path = join(folder, 'tiresias.csv.gz');
  if (!existsSync(path)) {
    console.error('left out: tiresias.csv.gz; NBOS_TRACES names the folder that has it');
    return [];
  }
  const traces = [await buildTrace({ path }, 1, false)];
  const ahead = await meansOf(traces, 'ahead', { hosts: 240 });
  const usual = await meansOf(traces, 'notebookos', { hosts: 240 });
  const multiple = ({ hours, bound }: Means): number => hours / bound;
  const exactly = `${multiple(ahead).toFixed(3)}; notebookos ${multiple(usual).toFixed(3)}`;
  return [
    ratio('tiresias: GPU-hours / lower bound', multiple(ahead), 1.1, exactly),
    { name: 'tiresias: p99', value: ahead.p99, unit: 'ms', target: 5_000, less: true },
    ...delays('tiresias', ahead, usual),
  ];
}
