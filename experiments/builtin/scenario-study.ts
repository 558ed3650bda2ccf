import { formatMeasure, minutesText } from '../../sim/record/measures.ts';
import { SCENARIOS, type ScenarioName } from '../../sim/scenarios.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import { textTable } from '../../util/text/text-table.ts';
import { barsFigure, type Figure } from '../figures/index.ts';
import type { OptionSet } from '../matrix/matrix.ts';
import { comparisonsOf } from '../report/comparison.ts';
import { unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import type { Findings } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import {
  type ConfidenceInterval,
  isTie,
  measureRangeOf,
  pairedInterval,
  tInterval,
} from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  PAPER_CLUSTER,
  PAPER_HOST_COUNT,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';
import {
  delaysAfterWarmup,
  sumAfterWarmup,
  WARMUP_MATRIX_NAME,
  waitsAfterWarmup,
  withWarmup,
} from './warm-up.ts';

const SEEDS = 10;
/**
 * The study's seeds start above this number. They are reserved for published results: never tune a
 * policy on them, or the results would be overfitted.
 */
const HELD_OUT_SEEDS = 7_000;
const LAB_HOSTS = [12, 16];
const BASELINE = 'culling-saved';

const HEADS = {
  gpu_hours_multiple: `GPU-hours / ${BASELINE}`,
  delay_p99_ms: 'mean of daily p99',
  waited_hours: 'hours waited',
  daily_wait_minutes: 'minutes per user and day',
  worst_user_daily_wait_minutes: 'worst-off user',
} as const;
type Name = keyof typeof HEADS;
type Measured = Record<Name, number> & { readonly delays: Float64Array };
/** In the order of scenarios.csv. */
const NAMES = Object.keys(HEADS) as Name[];
const SHOWN = [
  'daily_wait_minutes',
  'worst_user_daily_wait_minutes',
  'gpu_hours_multiple',
  'delay_p99_ms',
] as const;

function cluster(name: ScenarioName, hosts = PAPER_HOST_COUNT): OptionSet {
  const label = name === 'lab' ? `lab, ${hosts} servers` : name;
  return { label, config: { ...PAPER_CLUSTER.config, ...SCENARIOS[name], hosts } };
}

/**
 * The `scenarios` study: in each scenario (lab, cloud, paper), compares policies with
 * `culling-saved`, which saves the variables of idle kernels and then stops them.
 */
export function scenarioStudy(options: StudyOptions = {}): Study {
  const matrices = withWarmup({
    name: 'scenarios',
    traces: [paperLengthTraceEntry(options)],
    policies: [
      ...policyEntries(BASELINE),
      { label: `${BASELINE}, 10 min`, policy: BASELINE, config: { reclaimAfterMs: 600_000 } },
      ...policyEntries('notebookos', 'ahead', 'fair'),
    ],
    clusters: [
      ...LAB_HOSTS.map((hosts) => cluster('lab', hosts)),
      cluster('cloud'),
      cluster('paper'),
    ],
    seeds: seedsUpTo(options.seeds ?? SEEDS).map((seed) => HELD_OUT_SEEDS + seed),
    resample: true,
  });
  const command = studyCommandOf('scenarios', options);
  return { name: 'scenarios', title: 'Policies by scenario', matrices, command, conclude };
}

/** One policy's results on one cluster, for each workload that has cells after its warm-up. */
async function measure(rows: readonly ResultRow[], policy: string): Promise<Measured[]> {
  const runsOf = (label: string, isWarmup: boolean): ResultRow[] =>
    rows.filter(
      (row) => row.policy.label === label && (row.matrix === WARMUP_MATRIX_NAME) === isWarmup,
    );
  const sumsOf = (label: string, column: string): number[] => {
    const warmups = runsOf(label, true);
    return runsOf(label, false).map((row, at) => sumAfterWarmup(row, warmups[at]!, column));
  };
  const [paid, basePaid] = [sumsOf(policy, 'paid_gpu_hours'), sumsOf(BASELINE, 'paid_gpu_hours')];
  const waited = sumsOf(policy, 'waited_hours');
  const measured: Measured[] = [];
  for (const [at, row] of runsOf(policy, false).entries()) {
    const delays = (await delaysAfterWarmup(row)).sort();
    if (delays.length === 0) continue;
    // Each workload is one day.
    const waits = await waitsAfterWarmup(row);
    measured.push({
      gpu_hours_multiple: paid[at]! / basePaid[at]!,
      delay_p99_ms: quantileSorted(delays, 0.99),
      waited_hours: waited[at]!,
      daily_wait_minutes: waits.reduce((sum, each) => sum + each) / waits.length,
      worst_user_daily_wait_minutes: Math.max(...waits),
      delays,
    });
  }
  return measured;
}

function intervalText({ mean, low, high, count }: ConfidenceInterval, name: string): string {
  const text = (value: number): string =>
    name !== 'gpu_hours_multiple' || Number.isNaN(value)
      ? formatMeasure(value, name)
      : value.toFixed(2);
  return count < 2 ? text(mean) : `${text(mean)} [${text(low)}, ${text(high)}]`;
}

/** One policy's results in one scenario. */
interface Result {
  readonly scenario: string;
  readonly policy: string;
  readonly days: number;
  readonly meanOf: (name: Name) => ConfidenceInterval;
  readonly dailyWaitMinutes: readonly number[];
  readonly pooledP99Ms: number;
}

async function resultsOf(rows: readonly ResultRow[]): Promise<Result[]> {
  const results: Result[] = [];
  for (const scenario of new Set(rows.map((row) => row.cluster.label))) {
    const own = rows.filter((row) => row.cluster.label === scenario);
    for (const policy of new Set(own.map((row) => row.policy.label))) {
      const days = await measure(own, policy);
      const means = new Map(
        NAMES.map((name) => [
          name,
          tInterval(
            days.map((day) => day[name]),
            measureRangeOf(name),
          ),
        ]),
      );
      const pooled = Float64Array.from(days.flatMap(({ delays }) => [...delays])).sort();
      const pooledP99Ms = quantileSorted(pooled, 0.99);
      results.push({
        scenario,
        policy,
        days: days.length,
        meanOf: (name) => means.get(name)!,
        dailyWaitMinutes: days.map((day) => day.daily_wait_minutes),
        pooledP99Ms,
      });
    }
  }
  return results;
}

function findingOf(results: readonly Result[]): string {
  const wait = ({ meanOf }: Result): string => minutesText(meanOf('daily_wait_minutes').mean);
  const ours = results.filter(({ policy, days }) => policy === 'notebookos' && days > 0);
  if (ours.length === 0) return 'No cell runs after the first 3 hours.';
  const waits = ours.map((own) => {
    const base = results.find((each) => each.scenario === own.scenario && each.policy === BASELINE);
    const tie = isTie(pairedInterval(own.dailyWaitMinutes, base!.dailyWaitMinutes))
      ? '; a tie'
      : '';
    return `${wait(own)} against ${wait(base!)} (${own.scenario}${tie})`;
  });
  const costs = ours.map(({ meanOf, scenario }) => {
    const { mean, low, high } = meanOf('gpu_hours_multiple');
    return `${low <= 1 && high >= 1 ? 'a tie' : `${mean.toFixed(2)} times`} (${scenario})`;
  });
  return `Against ${BASELINE}, the GPU-hours of notebookos are ${costs.join(', ')}. The minutes waited per user and day are ${waits.join(', ')}.`;
}

function figureOf(results: readonly Result[]): Figure {
  const panel = (name: Name, unit: string) => ({
    title: HEADS[name],
    unit,
    values: results.map(({ scenario, policy, meanOf }) => ({
      group: scenario,
      policy,
      value: meanOf(name),
    })),
  });
  return barsFigure(
    'scenarios',
    'Waiting and GPU-hours by scenario',
    'Bars are means over the workloads, lines their 95 % intervals.',
    [panel('daily_wait_minutes', 'minutes waited'), panel('gpu_hours_multiple', 'multiple')],
  );
}

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const results = await resultsOf(rows);
  const heads = ['scenario', 'policy', ...SHOWN.map((name) => HEADS[name]), 'pooled p99'];
  const shown = results.map(({ scenario, policy, meanOf, pooledP99Ms }) => [
    scenario,
    policy,
    ...SHOWN.map((name) => intervalText(meanOf(name), name)),
    formatMeasure(pooledP99Ms, 'delay_p99_ms'),
  ]);
  const columns = [
    'scenario',
    'policy',
    'workloads',
    ...NAMES.flatMap((name) => [name, `low_${name}`, `high_${name}`]),
    'pooled_delay_p99_ms',
  ];
  const exact = results.map(({ scenario, policy, days, meanOf, pooledP99Ms }) => [
    scenario,
    policy,
    days,
    ...NAMES.map(meanOf).flatMap(({ mean, low, high }) => [mean, low, high]),
    pooledP99Ms,
  ]);
  return {
    finding: findingOf(results),
    tables: [
      {
        name: 'by-scenario',
        title: 'Waiting and GPU-hours',
        isForPeople: true,
        columns: heads,
        rows: shown,
      },
      { name: 'scenarios', title: 'Means and their 95 % intervals', columns, rows: exact },
    ],
    figures: [figureOf(results)],
    lines: textTable(heads, shown).trimEnd().split('\n'),
    remarks: [
      'Means over the workloads, each without its first 3 hours, with 95 % intervals. Waiting includes suspension. The pooled p99 is that of the cells of all days together.',
      ...unfinishedWorkRemarks(
        comparisonsOf(
          rows.filter(({ matrix }) => matrix !== WARMUP_MATRIX_NAME),
          [],
        ),
      ),
    ],
  };
}
