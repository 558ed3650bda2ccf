import type { PartialConfig } from '../../core/config/options.ts';
import { SCENARIOS } from '../../sim/scenarios.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import { durationLabel, frontierFigure, paretoFront } from '../figures/index.ts';
import { formatOptionSet, type PolicyEntry } from '../matrix/matrix.ts';
import { comparisonsOf, groupAcrossSeeds, type SeedGroup } from '../report/comparison.ts';
import { unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import { tInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';
import {
  delaysAfterWarmup,
  sumAfterWarmup,
  WARMUP_MATRIX_NAME,
  WARMUP_MS,
  withWarmup,
} from './warm-up.ts';

const SEEDS = 5;
const MINUTE_MS = 60_000;

/** Every combination of one choice from each list. */
function product(...lists: (readonly PartialConfig[])[]): PartialConfig[] {
  return lists.reduce<PartialConfig[]>(
    (all, list) => all.flatMap((config) => list.map((choice) => ({ ...config, ...choice }))),
    [{}],
  );
}

const BUFFERS = [0, 1, 2, 3, 5].map((bufferHosts) => ({ bufferHosts }));
const HEADROOMS = [1, 1.2].map((factor) => ({ scaleOutFactor: factor, scaleInFactor: factor }));
const CULLING = product(
  [10, 30, 120].map((minutes) => ({ reclaimAfterMs: minutes * MINUTE_MS })),
  BUFFERS,
);

/**
 * For each policy, the configurations to try, which trade GPU-hours against delay. The study also
 * runs each policy with its defaults.
 */
export const FRONTIER_CONFIGS_BY_POLICY: Readonly<Record<string, readonly PartialConfig[]>> = {
  reservation: [],
  culling: CULLING,
  'culling-saved': CULLING,
  'batch-fcfs': [1, 30].map((minutes) => ({ emptyHostHoldMs: minutes * MINUTE_MS })),
  lcp: product(
    HEADROOMS,
    BUFFERS.map(({ bufferHosts }) => ({ loadBufferHosts: bufferHosts })),
  ),
  notebookos: product(HEADROOMS, BUFFERS),
  ahead: [2_000, 30_000, 60_000].map((targetDelayMs) => ({ policyOptions: { targetDelayMs } })),
};

/** The `frontier` study: GPU-hours against delay, over the main options of each policy. */
export function frontierStudy(options: StudyOptions = {}): Study {
  const policies = Object.entries(FRONTIER_CONFIGS_BY_POLICY).flatMap(([policy, settings]) =>
    [{}, ...settings].map(
      (config): PolicyEntry => ({
        label: `${policy} ${formatOptionSet(config)}`.trim(),
        policy,
        config,
      }),
    ),
  );
  const { scenario = 'paper' } = options;
  return {
    name: 'frontier',
    title: `GPU-hours against delay in the scenario ${scenario}`,
    matrices: withWarmup({
      name: 'frontier',
      traces: [paperLengthTraceEntry(options)],
      policies,
      clusters: [{ ...PAPER_CLUSTER, config: { ...PAPER_CLUSTER.config, ...SCENARIOS[scenario] } }],
      seeds: seedsUpTo(options.seeds ?? SEEDS),
      resample: true,
    }),
    command:
      studyCommandOf('frontier', options) + (options.scenario ? ` --scenario ${scenario}` : ''),
    conclude,
  };
}

/**
 * Measures one configuration of a policy, without the warm-up period. GPU-hours and state losses
 * are means over seeds; delay percentiles are over the cells of all seeds together.
 */
async function measure({ rows }: SeedGroup, warmups: SeedGroup) {
  const after = (column: string): number =>
    rows.reduce(
      (sum, row, seed) => sum + sumAfterWarmup(row, warmups.rows[seed]!, column) / rows.length,
      0,
    );
  // Workloads differ in size, so the spread is that around the mean multiple of each one's bound.
  const multiple = after('paid_gpu_hours') / after('oracle_host_gpu_hours');
  const excess = rows.map((row, seed) => {
    const sum = (column: string): number => sumAfterWarmup(row, warmups.rows[seed]!, column);
    return sum('paid_gpu_hours') - multiple * sum('oracle_host_gpu_hours');
  });
  const all: number[] = [];
  for (const row of rows) for (const ms of await delaysAfterWarmup(row)) all.push(ms);
  const delays = Float64Array.from(all).sort();
  const { policy, config } = rows[0]!.policy;
  const options = formatOptionSet(config);
  return {
    policy: String(policy),
    options,
    isDefault: options === '',
    gpuHours: after('paid_gpu_hours'),
    marginHours: tInterval(excess).high,
    boundHours: after('oracle_host_gpu_hours'),
    stateLosses: after('state_losses'),
    cells: delays.length,
    p95Ms: quantileSorted(delays, 0.95),
    delayMs: quantileSorted(delays, 0.99),
    over5s: delays.filter((ms) => ms > 5_000).length / delays.length,
  };
}

type Setting = Awaited<ReturnType<typeof measure>>;

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const whole = rows.filter(({ matrix }) => matrix !== WARMUP_MATRIX_NAME);
  const groups = groupAcrossSeeds(whole);
  const warmups = groupAcrossSeeds(rows.filter(({ matrix }) => matrix === WARMUP_MATRIX_NAME));
  const measured: Setting[] = [];
  for (const [at, group] of groups.entries()) measured.push(await measure(group, warmups[at]!));
  const settings = measured.filter(({ cells, boundHours }) => cells > 0 && boundHours > 0);
  const { trace, rows: seeds } = groups[0]!;
  const warmup = `the first ${durationLabel(WARMUP_MS / 1000)}`;
  if (settings.length === 0)
    return { tables: [], figures: [], remarks: [`No GPU cell of ${trace} runs after ${warmup}.`] };
  const panels = [
    { delay: 'p99', settings },
    { delay: 'p95', settings: settings.map((each) => ({ ...each, delayMs: each.p95Ms })) },
  ];
  return {
    tables: [tableOf(settings)],
    figures: [frontierFigure(panels, settings[0]!.boundHours)],
    remarks: [
      ...[5_000, 60_000].map((ms) => cheapestWithin(ms, settings)),
      `${seeds.length} workloads drawn from ${trace}, each without ${warmup}. Percentiles are pooled over all their cells.`,
      'Under culling, users lose their variables; running their cells again is not counted.',
      ...unfinishedWorkRemarks(comparisonsOf(whole, [])),
    ],
  };
}

function cheapestWithin(ms: number, settings: readonly Setting[]): string {
  const told = settings
    .filter(({ delayMs }) => delayMs <= ms)
    .sort((a, b) => a.gpuHours - b.gpuHours)
    .filter((each, at, all) => all.findIndex(({ policy }) => policy === each.policy) === at)
    .map(({ policy, gpuHours, boundHours }) => `${policy} ${(gpuHours / boundHours).toFixed(2)}`);
  const start = `With 99 % of the cells started within ${durationLabel(ms / 1000)}`;
  const cheapest = told.join(', ') || 'no setting is so quick';
  return `${start}, the fewest GPU-hours as a multiple of the lower bound: ${cheapest}.`;
}

/** Builds frontier.csv, with one row for each configuration of each policy. */
function tableOf(settings: readonly Setting[]): ResultTable {
  const best = new Set(
    Object.keys(FRONTIER_CONFIGS_BY_POLICY).flatMap((name) =>
      paretoFront(settings.filter(({ policy }) => policy === name)),
    ),
  );
  return {
    name: 'frontier',
    title: 'All settings (unbeaten: by no other of its policy, in GPU-hours and p99)',
    columns: [
      'policy',
      'options',
      'unbeaten',
      'lower_bound_multiple',
      'paid_gpu_hours',
      'delay_p95_ms',
      'delay_p99_ms',
      'over_5s_share',
      'state_losses',
    ],
    rows: settings.map((each) => [
      each.policy,
      each.options,
      Number(best.has(each)),
      each.gpuHours / each.boundHours,
      each.gpuHours,
      each.p95Ms,
      each.delayMs,
      each.over5s,
      each.stateLosses,
    ]),
  };
}
