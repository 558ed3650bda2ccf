import { shownValue } from '../../sim/record/measures.ts';
import { SCENARIOS, type ScenarioName } from '../../sim/scenarios.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import type { OptionSet } from '../matrix/matrix.ts';
import { comparisonsOf } from '../report/comparison.ts';
import type { Findings } from '../report/findings.ts';
import { workRemarksOf } from '../report/overview.ts';
import type { Study } from '../report/study.ts';
import { bootstrapInterval, type Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';
import { delaysAfterWarmup, sumAfterWarmup, WARMUP, withWarmup } from './warm-up.ts';
import {
  CLUSTER,
  commandOf,
  excerpt,
  HOSTS,
  policies,
  type StudyOptions,
  seedsUpTo,
} from './workloads.ts';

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
  delay_p99_ms: 'delay p99',
  waited_hours: 'hours waited',
} as const;
type Measured = Record<keyof typeof HEADS, number>;
const NAMES = Object.keys(HEADS) as (keyof Measured)[];

function cluster(name: ScenarioName, hosts = HOSTS): OptionSet {
  const label = name === 'lab' ? `lab, ${hosts} servers` : name;
  return { label, config: { ...CLUSTER.config, ...SCENARIOS[name], hosts } };
}

/**
 * The `scenarios` study: in each scenario (lab, cloud, paper), compares policies with
 * `culling-saved`, which saves the variables of idle kernels and then stops them.
 */
export function scenarioStudy(options: StudyOptions = {}): Study {
  const matrices = withWarmup({
    name: 'scenarios',
    traces: [excerpt(options)],
    policies: [
      ...policies(BASELINE),
      { label: `${BASELINE}, 10 min`, policy: BASELINE, config: { reclaimAfterMs: 600_000 } },
      ...policies('notebookos', 'ahead', 'fair'),
    ],
    clusters: [
      ...LAB_HOSTS.map((hosts) => cluster('lab', hosts)),
      cluster('cloud'),
      cluster('paper'),
    ],
    seeds: seedsUpTo(options.seeds ?? SEEDS).map((seed) => HELD_OUT_SEEDS + seed),
    resample: true,
  });
  const command = commandOf('scenarios', options);
  return { name: 'scenarios', title: 'Policies by scenario', matrices, command, conclude };
}

/** One policy's results on one cluster, for each workload that has cells after its warm-up. */
async function measure(rows: readonly ResultRow[], policy: string): Promise<Measured[]> {
  const runsOf = (label: string, isWarmup: boolean): ResultRow[] =>
    rows.filter((row) => row.policy.label === label && (row.matrix === WARMUP) === isWarmup);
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
    measured.push({
      gpu_hours_multiple: paid[at]! / basePaid[at]!,
      delay_p99_ms: quantileSorted(delays, 0.99),
      waited_hours: waited[at]!,
    });
  }
  return measured;
}

function intervalText({ mean, low, high, count }: Interval, name: string): string {
  const text = (value: number): string =>
    name.endsWith('_ms') || Number.isNaN(value) ? shownValue(value, name) : value.toFixed(2);
  return count < 2 ? text(mean) : `${text(mean)} [${text(low)}, ${text(high)}]`;
}

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const shown: string[][] = [];
  const exact: (string | number)[][] = [];
  for (const scenario of new Set(rows.map((row) => row.cluster.label))) {
    const own = rows.filter((row) => row.cluster.label === scenario);
    for (const policy of new Set(own.map((row) => row.policy.label))) {
      const days = await measure(own, policy);
      const intervals = NAMES.map((name) => bootstrapInterval(days.map((day) => day[name])));
      shown.push([
        scenario,
        policy,
        ...intervals.map((each, at) => intervalText(each, NAMES[at]!)),
      ]);
      exact.push([
        scenario,
        policy,
        days.length,
        ...intervals.flatMap(({ mean, low, high }) => [mean, low, high]),
      ]);
    }
  }
  const columns = [
    'scenario',
    'policy',
    'workloads',
    ...NAMES.flatMap((name) => [name, `low_${name}`, `high_${name}`]),
  ];
  return {
    tables: [{ name: 'scenarios', title: 'Means and their 95 % intervals', columns, rows: exact }],
    figures: [],
    lines: textTable(['scenario', 'policy', ...Object.values(HEADS)], shown)
      .trimEnd()
      .split('\n'),
    remarks: [
      'Means over the workloads, each without its first 3 hours, with 95 % bootstrap intervals. Hours waited include suspension.',
      ...workRemarksOf(
        comparisonsOf(
          rows.filter(({ matrix }) => matrix !== WARMUP),
          [],
        ),
      ),
    ],
  };
}
