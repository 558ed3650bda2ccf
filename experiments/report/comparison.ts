import { unitOf } from '../../core/record/columns.ts';
import { isSameWork, type WorkRemark, workRemarks } from '../../sim/record/completed-work.ts';
import {
  isLowerBoundMeasure,
  lowerBoundApplies,
  MEASURES,
  type Measure,
  measureNamed,
  summaryValue,
} from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import {
  type ConfidenceInterval,
  measureRangeOf,
  pairedInterval,
  tInterval,
} from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import { notesOfSeeds } from './merge-notes-of-seeds.ts';

/** The results of runs that differ only in their seed. */
export interface SeedGroup {
  readonly part: string;
  readonly trace: string;
  readonly cluster: string;
  readonly options: string;
  readonly policy: string;
  readonly rows: readonly ResultRow[];
}

/** Groups an experiment's results, so that the runs of each group differ only in their seed. */
export function groupAcrossSeeds(rows: readonly ResultRow[]): SeedGroup[] {
  const keyOf = (row: ResultRow) => [settingKey(row), row.policy.label].join('\0');
  return grouped(rows, keyOf).map((members) => {
    const { matrix, trace, policy, cluster, options } = members[0]!;
    return {
      part: matrix,
      trace: trace.label,
      cluster: cluster.label,
      options: options.label,
      policy: policy.label,
      rows: members,
    };
  });
}

function settingKey({ matrix, trace, cluster, options }: ResultRow): string {
  return [matrix, trace.label, cluster.label, options.label].join('\0');
}

function grouped<T>(members: readonly T[], keyOf: (member: T) => string): T[][] {
  return [...Map.groupBy(members, keyOf).values()];
}

/** Given a run, returns the summary of the matching run of the baseline policy, if there is one. */
export type BaselineLookup = (row: ResultRow) => RunSummary | undefined;

/**
 * Returns a function that finds a run's baseline: the run of its matrix's first policy with the
 * same trace, cluster and seed and, unless `sameOptions` is false, the same options.
 */
export function createBaselineLookup(
  rows: readonly ResultRow[],
  sameOptions = true,
): BaselineLookup {
  const key = ({ matrix, trace, cluster, options, seed }: ResultRow) =>
    [matrix, trace.label, cluster.label, sameOptions ? options.label : '', seed].join('\0');
  const baselines = new Map<string, string>();
  const partners = new Map<string, RunSummary>();
  for (const row of rows) {
    if (!baselines.has(row.matrix)) baselines.set(row.matrix, row.policy.label);
    if (baselines.get(row.matrix) === row.policy.label) partners.set(key(row), row.summary);
  }
  return (row) => partners.get(key(row));
}

/** Statistics of one metric over the seeds of a policy: mean, confidence intervals and range. */
export interface SeedStatistics {
  /** the metric's mean over seeds, with Student's 95 % confidence interval */
  readonly t: ConfidenceInterval;
  /** the same, cut off where the metric cannot go */
  readonly value: ConfidenceInterval;
  /** the metric for each seed; NaN for a run that has no value */
  readonly bySeed: readonly number[];
  readonly min: number;
  readonly max: number;
}

/**
 * Computes a metric's mean, confidence intervals and range over runs that differ only in their
 * seed. Runs without a finite value are skipped.
 */
export function measureGroup(
  group: SeedGroup,
  measure: Measure,
  partner: BaselineLookup,
): SeedStatistics {
  const bySeed = group.rows.map((row) => measure.of(row.summary, partner(row)));
  const values = bySeed.filter(Number.isFinite);
  const min = values.length > 0 ? Math.min(...values) : Number.NaN;
  const max = values.length > 0 ? Math.max(...values) : Number.NaN;
  return {
    t: tInterval(values),
    value: tInterval(values, measureRangeOf(measure.name)),
    bySeed,
    min,
    max,
  };
}

/**
 * The results of several policies on the same trace, cluster and options. The first policy is the
 * baseline with which the others are compared.
 */
export interface Comparison {
  readonly trace: string;
  readonly cluster: string;
  readonly options: string;
  readonly baseline: string;
  readonly policies: readonly ComparedPolicy[];
  readonly seeds: number;
  readonly varies: SeedVariation;
  /** notes on how the trace was read and what was dropped, over all seeds */
  readonly notes: readonly string[];
}

/**
 * What the seed changes between a policy's runs, and so what the confidence intervals cover.
 * 'nothing': there is only one seed. 'latencies': simulated latencies and the scheduler's random
 * choices. 'workloads': also which sessions the trace contains.
 */
export type SeedVariation = 'nothing' | 'latencies' | 'workloads';

/** One policy's results in a comparison: its metrics, and whether it finished the workload. */
export interface ComparedPolicy {
  readonly policy: string;
  readonly measures: readonly ComparedMeasure[];
  /** a short phrase saying that the policy finished cells late or not at all; '' if it kept up */
  readonly shortfall: string;
  /** sentences for the report about cells that this policy finished late or not at all */
  readonly remarks: readonly string[];
  /** the one of `remarks` that says that the policy could not keep up, and a rank of how badly */
  readonly lateness?: { readonly remark: string; readonly severity: number };
  /**
   * Whether this policy completed the same amount of work as the baseline policy, with every seed.
   */
  readonly isSameWork: boolean;
}

/** One metric of one policy in a comparison, with its difference from the baseline policy. */
export interface ComparedMeasure extends SeedStatistics {
  readonly measure: Measure & { readonly unit: string };
  /**
   * Mean and confidence interval of this policy's value of the metric minus the baseline policy's
   * value. Runs are paired by seed.
   */
  readonly difference: ConfidenceInterval;
}

/** One comparison for each trace, cluster and set of options, in the order of the rows. */
export function comparisonsOf(
  rows: readonly ResultRow[],
  measures: readonly Measure[] = MEASURES,
): Comparison[] {
  const partner = createBaselineLookup(rows);
  return grouped(rows, settingKey).map((members) => {
    const groups = groupAcrossSeeds(members);
    const { trace, cluster, options, policy, rows: first } = groups[0]!;
    const seeds = first.length;
    const drawn = first[0]!.resample ? 'workloads' : 'latencies';
    const isBounded = members.every(({ summary, config }) => lowerBoundApplies(summary, config));
    const shown = measures.map((each) =>
      isLowerBoundMeasure(each.name) && !isBounded ? { ...each, of: () => Number.NaN } : each,
    );
    return {
      trace,
      cluster,
      options,
      baseline: policy,
      policies: groups.map((group) => comparedPolicy(group, shown, partner)),
      seeds,
      varies: seeds > 1 ? drawn : 'nothing',
      notes: notesOfPolicies(groups),
    };
  });
}

function comparedPolicy(
  group: SeedGroup,
  measures: readonly Measure[],
  partner: BaselineLookup,
): ComparedPolicy {
  const isSame = (row: ResultRow): boolean => {
    const baseline = partner(row);
    return baseline === undefined || isSameWork(row.summary, baseline);
  };
  return {
    policy: group.policy,
    measures: measures.map((measure) => ({
      measure: { ...measure, unit: unitOf(measure.name) },
      ...measureGroup(group, measure, partner),
      difference: differenceOf(group, measure, partner),
    })),
    ...remarksOf(group),
    isSameWork: group.rows.every(isSame),
  };
}

/** Mean and confidence interval of a measure's difference from the baseline, paired by seed. */
function differenceOf(
  { rows }: SeedGroup,
  measure: Measure,
  partner: BaselineLookup,
): ConfidenceInterval {
  const baselines = rows.map(partner);
  return pairedInterval(
    rows.map(({ summary }, at) => measure.of(summary, baselines[at])),
    baselines.map((baseline) => (baseline ? measure.of(baseline, baseline) : Number.NaN)),
    measureRangeOf(measure.name),
  );
}

/** How bad a run is that has a remark of each kind, so that a report can quote the worst seed. */
const SEVERITY: Record<WorkRemark['kind'], (run: RunSummary) => number> = {
  late: (run) => -measureNamed('trace_end_done_share').of(run),
  undone: (run) => -summaryValue(run, 'completed') / summaryValue(run, 'cells'),
};

function remarksOf({
  policy,
  rows,
}: SeedGroup): Pick<ComparedPolicy, 'shortfall' | 'remarks' | 'lateness'> {
  const found = rows.flatMap(({ seed, summary }) =>
    workRemarks(summary).map((remark) => ({
      ...remark,
      seed,
      severity: SEVERITY[remark.kind](summary),
    })),
  );
  const worst = grouped(found, ({ kind }) => kind).map((alike) => {
    const { kind, text, seed, severity } = alike.reduce((a, b) =>
      b.severity > a.severity ? b : a,
    );
    const ofSeeds = ` (seed ${seed}, the worst; ${alike.length} of ${rows.length} seeds are affected)`;
    return { kind, severity, remark: `${policy} ${text}${rows.length === 1 ? '' : ofSeeds}` };
  });
  const late = worst.find(({ kind }) => kind === 'late');
  const seeds = new Set(found.map(({ seed }) => seed)).size;
  const isOfSeeds = seeds > 0 && rows.length > 1;
  return {
    shortfall: isOfSeeds ? `no, in ${seeds} of ${rows.length} seeds` : (found[0]?.short ?? ''),
    remarks: worst.map(({ remark }) => remark),
    ...(late && { lateness: { remark: late.remark, severity: late.severity } }),
  };
}

/**
 * Looks up a policy's result for the measure `name`, which must be one of the compared measures.
 */
export function findComparedMeasure({ measures }: ComparedPolicy, name: string): ComparedMeasure {
  return measures.find(({ measure }) => measure.name === name)!;
}

/**
 * Merges the notes on the trace of all policies and seeds. A note that only some policies have is
 * prefixed with their names.
 */
function notesOfPolicies(groups: readonly SeedGroup[]): string[] {
  const all = groups.map(({ policy, rows }) => ({ policy, notes: notesOfSeeds(rows) }));
  return [...new Set(all.flatMap(({ notes }) => notes))].map((note) => {
    const own = all.filter(({ notes }) => notes.includes(note));
    return own.length === all.length
      ? note
      : `${own.map(({ policy }) => policy).join(', ')}: ${note}`;
  });
}
