import { AUTO_POLICY_DESCRIPTION, autoPolicyChoiceText } from '../../core/auto-policy.ts';
import { unitOf } from '../../core/record/columns.ts';
import { type Measure, measureNamed } from '../../sim/record/measures.ts';
import { type BarPanelData, barsFigure, type Figure } from '../figures/index.ts';
import type { ConfidenceInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import { arrivalRateFigures } from './arrival-rate-figure.ts';
import {
  type Comparison,
  comparisonsOf,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
} from './comparison.ts';
import {
  comparisonFootnotes,
  comparisonTablesOf,
  differingOptions,
  traceNotesOf,
  unfinishedWorkRemarks,
  withoutRevenueMeasures,
} from './comparison-tables.ts';
import { comparisonLabel, verdictsOf } from './comparison-verdicts.ts';
import type { Findings, ResultTable } from './findings.ts';
import { policyFigures, rowsOfFirstSetting } from './run-figures.ts';
import { summarizeVerdicts } from './summary-text.ts';
import { timeUnitFor } from './time-unit.ts';

const BARS = ['paid_gpu_hours', 'delay_p50_ms', 'delay_p99_ms', 'immediate_share'] as const;
const MAX_GROUPS_IN_BARS = 8;
/**
 * A report has one overview table for each combination of trace, cluster and options. With more
 * combinations than this, it omits all those tables; intervals.csv still has the numbers.
 */
const MAX_OVERVIEWS = 8;

/** The default analysis of an experiment: compares its policies side by side. */
export async function analyzePolicyComparison(rows: readonly ResultRow[]): Promise<Findings> {
  const comparisons = comparisonsOf(rows);
  const shown = comparisons.length <= MAX_OVERVIEWS ? comparisons : [];
  const isFixed = rows.every(({ config }) => config.fixed);
  const overviews = shown.map((each) =>
    comparisonTablesOf(
      isFixed ? withoutRevenueMeasures(each) : each,
      comparisonLabel(each, comparisons),
    ),
  );
  const verdicts = verdictsOf(comparisons);
  const shownRows = rowsOfSetting(rows, comparisons, summarizeVerdicts(verdicts).setting);
  const options = differingOptions(shownRows);
  const figures: Figure[] = arrivalRateFigures(rows);
  if (comparisons.length > 1 && comparisons.length <= MAX_GROUPS_IN_BARS)
    figures.push(settingBars(rows, comparisons));
  figures.push(...(await policyFigures(rows, shownRows)));
  return {
    verdicts,
    shownRows,
    tables: [
      ...overviews.flatMap(({ values, differences }) =>
        differences === undefined ? [values] : [values, differences],
      ),
      ...(options === undefined ? [] : [options]),
      intervalTable(comparisons),
    ],
    figures,
    remarks: [
      ...unfinishedWorkRemarks(comparisons),
      ...traceNotesOf(comparisons),
      ...new Set(
        rows
          .filter(({ policy }) => policy.policy === AUTO_POLICY_DESCRIPTION.name)
          .map(
            ({ cluster, summary }) =>
              `On ${cluster.label}, ${autoPolicyChoiceText(String(summary['policy']))}.`,
          ),
      ),
      ...new Set(comparisons.flatMap(comparisonFootnotes)),
    ],
  };
}

/** The runs of the comparison that has this label, or else those of the first comparison. */
function rowsOfSetting(
  rows: readonly ResultRow[],
  comparisons: readonly Comparison[],
  label: string | undefined,
): ResultRow[] {
  const wanted = comparisons.find((each) => comparisonLabel(each, comparisons) === label);
  const own = rows.filter(
    ({ trace, cluster, options }) =>
      trace.label === wanted?.trace &&
      cluster.label === wanted.cluster &&
      options.label === wanted.options,
  );
  return rowsOfFirstSetting(own.length > 0 ? own : rows);
}

/** Mean and confidence interval of every measure of every policy: intervals.csv. */
export function intervalTable(comparisons: readonly Comparison[]): ResultTable {
  const rows = comparisons.flatMap(({ trace, cluster, options, policies, varies }) =>
    policies.flatMap(({ policy, measures, remarks, isSameWork }) =>
      measures
        .filter(({ t }) => t.count > 0)
        .map(({ measure, t, value, min, max, difference }) => [
          trace,
          cluster,
          options,
          policy,
          measure.name,
          unitOf(measure.name),
          t.count,
          varies,
          t.mean,
          value.low,
          value.high,
          t.low,
          t.high,
          min,
          max,
          difference.mean,
          difference.low,
          difference.high,
          isSameWork ? 1 : 0,
          remarks.join('; '),
        ]),
    ),
  );
  return {
    name: 'intervals',
    title: 'Means over seeds with 95 % confidence intervals',
    columns: [
      'trace',
      'cluster',
      'options',
      'policy',
      'measure',
      'unit',
      'seeds',
      'varies',
      'mean',
      'low',
      'high',
      't_low',
      't_high',
      'min',
      'max',
      'difference',
      'difference_low',
      'difference_high',
      'same_work',
      'remark',
    ],
    rows,
  };
}

/** Returns a metric's title, unit and scaling for figures: ms become seconds, fractions percent. */
export function measureDisplayFormat({ name, label }: Measure) {
  const unit = unitOf(name);
  const [shown, factor] = unit === 'ms' ? ['s', 1e-3] : unit === 'share' ? ['%', 100] : [unit, 1];
  return {
    title: label,
    unit: shown,
    scale: ({ mean, low, high, count }: ConfidenceInterval): ConfidenceInterval => ({
      mean: factor * mean,
      low: factor * low,
      high: factor * high,
      count,
    }),
  };
}

function settingBars(rows: readonly ResultRow[], comparisons: readonly Comparison[]): Figure {
  const partner = createBaselineLookup(rows);
  const groups = groupAcrossSeeds(rows);
  return barsFigure(
    'settings',
    'Headline measures by setting',
    'Each group is one trace, cluster and set of options. Bars are means over seeds, lines their 95 % confidence intervals.',
    BARS.map(measureNamed)
      .map((measure): BarPanelData => {
        const values = groups.map((group) => measureGroup(group, measure, partner).value);
        const { unit, scale } =
          unitOf(measure.name) === 'ms' ? timeUnitFor(values) : measureDisplayFormat(measure);
        return {
          title: measure.label,
          unit,
          values: groups.map((group, at) => ({
            group: comparisonLabel(group, comparisons),
            policy: group.policy,
            value: scale(values[at]!),
          })),
        };
      })
      .filter(({ values }) => values.some(({ value }) => value.mean > 0)),
  );
}
