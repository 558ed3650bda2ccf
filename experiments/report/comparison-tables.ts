import { OPTIONS, type OptionName } from '../../core/config/options.ts';
import {
  formatMeasure,
  isRevenueMeasure,
  MEASURES,
  measureNamed,
} from '../../sim/record/measures.ts';
import type { ConfidenceInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  type ComparedMeasure,
  type ComparedPolicy,
  type Comparison,
  findComparedMeasure,
} from './comparison.ts';
import { comparisonLabel } from './comparison-verdicts.ts';
import type { ResultTable } from './findings.ts';

/** The tables that present one policy comparison in the terminal and in report.html. */
export interface ComparisonTables {
  /** the table of results, with a row for each measure and a column for each policy */
  readonly values: ResultTable;
  /**
   * Each policy's difference from the baseline, paired by seed; undefined with only one seed or
   * policy.
   */
  readonly differences: ResultTable | undefined;
}

/**
 * Builds the tables that show one comparison of policies.
 * @param setting the trace, cluster and options to name in the tables' titles; '' to omit them
 */
export function comparisonTablesOf(comparison: Comparison, setting = ''): ComparisonTables {
  const { policies, baseline, seeds } = comparison;
  const about = setting === '' ? '' : `: ${setting}`;
  const names = policies.map(({ policy }) => policy);
  const values: ResultTable = {
    name: 'overview',
    title: `Measures${about}`,
    isForPeople: true,
    columns: ['measure', ...names],
    rows: withShortfalls(
      rowsOf(policies, (each, policy) =>
        each.measure.needsSameWork && policy.policy === baseline ? NONE : shownCell(each, policy),
      ),
      policies,
    ),
  };
  const differences: ResultTable = {
    name: 'differences',
    title: `Difference to ${baseline}${about}`,
    isForPeople: true,
    columns: [`difference to ${baseline}`, ...names.slice(1)],
    rows: rowsOf(policies.slice(1), ({ measure, difference }) =>
      formatInterval(difference, measure.name).replaceAll(' %', ' points'),
    ),
  };
  const hasDifferences = seeds > 1 && policies.length > 1;
  return { values, differences: hasDifferences ? differences : undefined };
}

/**
 * The main measures: the demo prints them, and report.html shows them while collapsing the others.
 */
export const HEADLINE_MEASURES: ReadonlySet<string> = new Set([
  'daily_lost_minutes',
  'worst_user_daily_lost_minutes',
  'oom_errors',
  'daily_wait_minutes',
  'worst_user_daily_wait_minutes',
  'paid_gpu_hours',
  'saved_share',
  'lower_bound_multiple',
  'state_losses',
  'delay_p50_ms',
  'delay_p99_ms',
  'job_wait_mean_ms',
  'wait_max_ms',
  'over_5s_share',
  'waited_hours',
]);

/** Leaves out revenue and margin, which mean nothing to a lab that owns its servers. */
export function withoutRevenueMeasures(comparison: Comparison): Comparison {
  const policies = comparison.policies.map((each) => ({
    ...each,
    measures: each.measures.filter(({ measure }) => !isRevenueMeasure(measure.name)),
  }));
  return { ...comparison, policies };
}

const KEPT_UP = 'kept up with the trace';

/**
 * Splits a comparison table into the rows of the main metrics (`major`) and the rows that
 * report.html collapses (`minor`). Rows are matched by label, because report.json stores no metric
 * names. For any other table, all rows are `major`.
 */
export function splitMajorAndMinorRows({
  name,
  isForPeople,
  rows,
}: ResultTable): Record<'major' | 'minor', ResultTable['rows']> {
  if (!isForPeople || !['overview', 'differences'].includes(name))
    return { major: rows, minor: [] };
  const labels = MEASURES.filter((each) => HEADLINE_MEASURES.has(each.name)).map(
    ({ label }) => label,
  );
  // Tables stored by release 0.1.0 lack the headline row for paid GPU-hours. Collapse none of their
  // rows, or they would show no GPU-hours.
  if (!rows.some(([label]) => label === measureNamed('paid_gpu_hours').label))
    return { major: rows, minor: [] };
  const major = rows.filter(([label]) => [KEPT_UP, ...labels].includes(String(label)));
  return { major, minor: rows.filter((row) => !major.includes(row)) };
}

function rowsOf(
  policies: readonly ComparedPolicy[],
  cell: (measured: ComparedMeasure, policy: ComparedPolicy) => string,
): string[][] {
  const [first] = policies;
  if (first === undefined) return [];
  return first.measures
    .map(({ measure }, at) => [
      measure.label,
      ...policies.map((policy) => cell(policy.measures[at]!, policy)),
    ])
    .filter(([, ...cells], at) =>
      cells.some((text) => text !== NONE && !(first.measures[at]!.measure.isRare && text === '0')),
    );
}

/**
 * If any policy finished cells late or not at all, inserts the row "kept up with the trace" as
 * the table's first row.
 */
function withShortfalls(rows: string[][], policies: readonly ComparedPolicy[]): string[][] {
  if (policies.every(({ shortfall }) => shortfall === '')) return rows;
  const words = policies.map(({ shortfall }) => shortfall || 'yes');
  return rows.toSpliced(0, 0, [KEPT_UP, ...words]);
}

const NONE = '-';

function shownCell({ measure, value }: ComparedMeasure, { isSameWork }: ComparedPolicy) {
  const text = formatInterval(value, measure.name);
  return measure.needsSameWork && !isSameWork && text !== NONE ? `${text} *` : text;
}

/**
 * Formats a mean and its confidence interval as "mean [low, high]", in the unit of the measure
 * `name`.
 */
export function formatInterval({ mean, low, high }: ConfidenceInterval, name: string): string {
  if (!Number.isFinite(mean)) return NONE;
  const [value, min, max] = [mean, low, high].map((each) => formatMeasure(each, name));
  const isPoint = !Number.isFinite(low) || (min === value && max === value);
  return isPoint ? value! : `${value} [${min}, ${max}]`;
}

/** Number of remarks about late or unfinished work to show; intervals.csv has all of them. */
const MAX_REMARKS = 8;

/**
 * Sentences about the policies that finished work late or not at all. With several comparisons,
 * each sentence names its trace, cluster or options. Of the policies that could not keep up with
 * the trace, only the worst case is quoted.
 */
export function unfinishedWorkRemarks(comparisons: readonly Comparison[]): string[] {
  const all = comparisons.flatMap((comparison) => {
    const setting = comparisonLabel(comparison, comparisons);
    const about = setting === '' ? '' : `${setting}: `;
    return comparison.policies.flatMap(({ policy, remarks, lateness }) =>
      remarks.map((text) => ({
        policy,
        text: `${about}${text}.`,
        severity: text === lateness?.remark ? lateness.severity : undefined,
      })),
    );
  });
  const late = all.filter(({ severity }) => severity !== undefined);
  const [worst] = late.toSorted((a, b) => b.severity! - a.severity!);
  const remarks = [
    ...(worst === undefined ? [] : [worst.text + latePoliciesText(late, comparisons.length)]),
    ...all.filter(({ severity }) => severity === undefined).map(({ text }) => text),
  ];
  const left = remarks.length - MAX_REMARKS;
  if (left <= 1) return remarks;
  return [...remarks.slice(0, MAX_REMARKS), `${left} more remarks like these: intervals.csv.`];
}

/** Says which policies fell behind the trace, and in how many settings; '' for a single case. */
function latePoliciesText(late: readonly { policy: string }[], settings: number): string {
  if (late.length < 2) return '';
  const parts = Array.from(
    Map.groupBy(late, ({ policy }) => policy),
    ([policy, { length }]) => (settings > 1 ? `${policy} in ${length}` : policy),
  );
  const list = new Intl.ListFormat('en-GB').format(parts);
  return ` That is the worst case. Work ended late under ${list}${settings > 1 ? ` of the ${settings} settings` : ''}.`;
}

/**
 * The import warnings of the compared traces, without duplicates. A warning that only some of
 * several traces have is prefixed with its trace's name.
 */
export function traceNotesOf(comparisons: readonly Comparison[]): string[] {
  const isOne = comparisons.every(({ trace }) => trace === comparisons[0]!.trace);
  const isOfAll = (note: string): boolean => comparisons.every(({ notes }) => notes.includes(note));
  const notes = comparisons.flatMap(({ trace, notes: own }) =>
    own.map((note) => `${isOne || isOfAll(note) ? '' : `${trace}: `}${note}.`),
  );
  return [...new Set(notes)];
}

export function sameWorkNote(baseline: string): string {
  return (
    'GPU-hours and money count until all work is done or the time limit is reached, so that ' +
    `policies are compared for the same work; "saved" is against ${baseline}.`
  );
}

/** Footnotes that explain how to read a comparison's tables. */
export function comparisonFootnotes({ policies, baseline, seeds, varies }: Comparison): string[] {
  const notes: string[] = [];
  if (policies.some(({ isSameWork }) => !isSameWork))
    notes.push(`* Not for the same work as ${baseline}'s.`);
  if (policies.length > 1) notes.push(sameWorkNote(baseline));
  if (policies.some((policy) => findComparedMeasure(policy, 'state_losses').value.mean > 0))
    notes.push(
      'Users who lost their variables are assumed to rerun their short cells (up to 10 minutes ' +
        'each by default). The GPU-hours paid do not include those reruns.',
    );
  if (
    policies.some((policy) => findComparedMeasure(policy, 'daily_lost_minutes').value.mean > 1_440)
  )
    notes.push(
      'Minutes per user and day add up the waits of all cells that a user submitted in a day, so they can exceed a day.',
    );
  if (policies.some((policy) => findComparedMeasure(policy, 'suspended_hours').max > 0))
    notes.push(
      'A delay ends at the first start, so its mean and percentiles leave out the time in suspension. The longest wait, the mean wait of a job and the minutes per user include that time.',
    );
  if (seeds > 1)
    notes.push(
      `Means over ${seeds} seeds with Student's 95 % intervals. ` +
        (varies === 'workloads'
          ? 'Each seed draws its own sessions, so that intervals tell about workloads too.'
          : 'Seeds vary latencies and random choices alone: intervals tell nothing about other workloads.') +
        ' Percentiles are averaged over the seeds, not pooled.',
    );
  return notes;
}

/** A table of the options whose values differ between the policies; undefined if none do. */
export function differingOptions(rows: readonly ResultRow[]): ResultTable | undefined {
  const byPolicy = new Map(rows.map(({ policy, config }) => [policy.label, config]));
  const configs = [...byPolicy.values()];
  const texts = (name: OptionName) => configs.map((config) => JSON.stringify(config[name]) ?? NONE);
  const differing = (Object.keys(OPTIONS) as OptionName[])
    .filter((name) => !name.toLowerCase().endsWith('seed'))
    .map((name) => [name, ...texts(name).map((text) => text.replaceAll('"', ''))])
    .filter(([, ...values]) => new Set(values).size > 1);
  if (differing.length === 0) return undefined;
  return {
    name: 'options',
    title: 'Options that differ between the policies',
    isForPeople: true,
    columns: ['option that differs', ...byPolicy.keys()],
    rows: differing,
  };
}
