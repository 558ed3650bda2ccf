import type { PartialConfig } from '../../core/config/options.ts';
import { measureNamed } from '../../sim/record/measures.ts';
import { durationLabel, frontierFigure, unbeaten } from '../figures/index.ts';
import { describe, NO_OPTIONS, type PolicyEntry } from '../matrix/matrix.ts';
import { comparisonsOf, type Group, groupsOf, measureGroup } from '../report/comparison.ts';
import type { Findings, Table } from '../report/findings.ts';
import { workRemarksOf } from '../report/overview.ts';
import type { ResultRow } from '../run/result.ts';
import type { Study } from './study.ts';
import { CLUSTER, commandOf, excerpt, type StudyOptions, seedsUpTo } from './workloads.ts';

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

/** The options by which each policy trades GPU-hours for delay. Its defaults are run as well. */
const SETTINGS: Readonly<Record<string, readonly PartialConfig[]>> = {
  reservation: [],
  culling: product(
    [10, 30, 120].map((minutes) => ({ reclaimAfterMs: minutes * MINUTE_MS })),
    BUFFERS,
  ),
  'batch-fcfs': [1, 30].map((minutes) => ({ emptyHostHoldMs: minutes * MINUTE_MS })),
  lcp: product(
    HEADROOMS,
    BUFFERS.map(({ bufferHosts }) => ({ loadBufferHosts: bufferHosts })),
  ),
  notebookos: product(HEADROOMS, BUFFERS),
};

/** GPU-hours against delay, over the main options of each policy. */
export function frontierStudy(options: StudyOptions = {}): Study {
  const policies = Object.entries(SETTINGS).flatMap(([policy, settings]) =>
    [{}, ...settings].map(
      (config): PolicyEntry => ({ label: `${policy} ${describe(config)}`.trim(), policy, config }),
    ),
  );
  const matrix = {
    name: 'frontier',
    traces: [excerpt(options)],
    policies,
    clusters: [CLUSTER],
    options: NO_OPTIONS,
    seeds: seedsUpTo(options.seeds ?? SEEDS),
    resample: true,
    cells: 'none',
  } as const;
  return {
    name: 'frontier',
    title: 'GPU-hours against delay',
    matrices: [matrix],
    command: commandOf('frontier', options),
    conclude,
  };
}

const COLUMNS = [
  'paid_gpu_hours',
  'delay_p95_ms',
  'delay_p99_ms',
  'over_5s_share',
  'waited_hours',
  'state_losses',
];

function mean(group: Group, name: string): number {
  return measureGroup(group, measureNamed(name), () => undefined).value.mean;
}

function settingsOf(groups: readonly Group[], delay: string) {
  return groups
    .map((group) => {
      const { policy, config } = group.rows[0]!.policy;
      const options = describe(config);
      const point = { gpuHours: mean(group, 'paid_gpu_hours'), delayMs: mean(group, delay) };
      return { group, policy: String(policy), options, isDefault: options === '', ...point };
    })
    .filter(({ delayMs }) => Number.isFinite(delayMs));
}

type Settings = ReturnType<typeof settingsOf>;

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const groups = groupsOf(rows);
  const boundHours = mean(groups[0]!, 'oracle_host_gpu_hours');
  const panels = ['p99', 'p95'].map((delay) => ({
    delay,
    settings: settingsOf(groups, `delay_${delay}_ms`),
  }));
  const { settings } = panels[0]!;
  const { trace, rows: seeds } = groups[0]!;
  return {
    tables: [tableOf(settings, boundHours)],
    figures: boundHours > 0 ? [frontierFigure(panels, boundHours)] : [],
    remarks: [
      ...[5_000, 60_000].map((ms) => cheapestWithin(ms, settings, boundHours)),
      `Means over ${seeds.length} workloads drawn from ${trace}. Under culling, users lose their variables.`,
      ...workRemarksOf(comparisonsOf(rows)),
    ],
  };
}

function cheapestWithin(ms: number, settings: Settings, boundHours: number): string {
  const quick = settings.filter(({ delayMs }) => delayMs <= ms);
  const told = quick
    .toSorted((a, b) => a.gpuHours - b.gpuHours)
    .filter((each, at, all) => all.findIndex(({ policy }) => policy === each.policy) === at)
    .map(({ policy, gpuHours }) => `${policy} ${(gpuHours / boundHours).toFixed(2)}`);
  const start = `With 99 % of the cells started within ${durationLabel(ms / 1000)}`;
  return `${start}, the fewest GPU-hours as a multiple of the lower bound: ${told.join(', ') || 'no setting is so quick'}.`;
}

/** frontier.csv: one row for each setting. */
function tableOf(settings: Settings, boundHours: number): Table {
  const best = new Set(
    Object.keys(SETTINGS).flatMap((name) =>
      unbeaten(settings.filter(({ policy }) => policy === name)),
    ),
  );
  return {
    name: 'frontier',
    title: 'All settings (unbeaten: by no other of its policy, in GPU-hours and p99)',
    columns: ['policy', 'options', 'unbeaten', 'lower_bound_multiple', ...COLUMNS],
    rows: settings.map((each) => [
      ...[each.policy, each.options, Number(best.has(each)), each.gpuHours / boundHours],
      ...COLUMNS.map((name) => mean(each.group, name)),
    ]),
  };
}
