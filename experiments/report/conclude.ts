import { AUTO, autoText } from '../../core/auto-policy.ts';
import { unitOf } from '../../core/record/columns.ts';
import { type Measure, measureNamed } from '../../sim/record/measures.ts';
import { type BarMeasure, barsFigure, type Figure } from '../figures/index.ts';
import type { Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';
import {
  type Comparison,
  comparisonsOf,
  groupsOf,
  measureGroup,
  partnerFinder,
} from './comparison.ts';
import type { Findings, Table } from './findings.ts';
import { loadFigures } from './load-curves.ts';
import {
  differingOptions,
  notesOf,
  overviewOf,
  traceNotesOf,
  withoutSales,
  workRemarksOf,
} from './overview.ts';
import { firstSetting, policyFigures } from './run-figures.ts';
import { settingOf, verdictsOf } from './verdict.ts';

const BARS = ['paid_gpu_hours', 'delay_p50_ms', 'delay_p99_ms', 'immediate_share'] as const;
const MAX_GROUPS_IN_BARS = 8;
/**
 * A report has one overview table for each combination of trace, cluster and options. With more
 * combinations than this, it omits all those tables; intervals.csv still has the numbers.
 */
const MAX_OVERVIEWS = 8;

/** The default analysis of an experiment: compares its policies side by side. */
export async function comparePolicies(rows: readonly ResultRow[]): Promise<Findings> {
  const comparisons = comparisonsOf(rows);
  const shown = comparisons.length <= MAX_OVERVIEWS ? comparisons : [];
  const isFixed = rows.every(({ config }) => config.fixed);
  const overviews = shown.map((each) =>
    overviewOf(isFixed ? withoutSales(each) : each, settingOf(each, comparisons)),
  );
  const options = differingOptions(firstSetting(rows));
  const figures: Figure[] = loadFigures(rows);
  if (comparisons.length > 1 && comparisons.length <= MAX_GROUPS_IN_BARS)
    figures.push(settingBars(rows, comparisons));
  figures.push(...(await policyFigures(rows)));
  return {
    verdicts: verdictsOf(comparisons),
    tables: [
      ...overviews.flatMap(({ values, differences }) =>
        differences === undefined ? [values] : [values, differences],
      ),
      ...(options === undefined ? [] : [options]),
      intervalTable(comparisons),
    ],
    figures,
    remarks: [
      ...workRemarksOf(comparisons),
      ...traceNotesOf(comparisons),
      ...new Set(
        rows
          .filter(({ policy }) => policy.policy === AUTO.name)
          .map(
            ({ cluster, summary }) =>
              `On ${cluster.label}, ${autoText(String(summary['policy']))}.`,
          ),
      ),
      ...new Set(comparisons.flatMap(notesOf)),
    ],
  };
}

/** Mean and confidence interval of every measure of every policy: intervals.csv. */
export function intervalTable(comparisons: readonly Comparison[]): Table {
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
export function drawnMeasure({ name, label }: Measure) {
  const unit = unitOf(name);
  const [shown, factor] = unit === 'ms' ? ['s', 1e-3] : unit === 'share' ? ['%', 100] : [unit, 1];
  return {
    title: label,
    unit: shown,
    scale: ({ mean, low, high, count }: Interval): Interval => ({
      mean: factor * mean,
      low: factor * low,
      high: factor * high,
      count,
    }),
  };
}

function settingBars(rows: readonly ResultRow[], comparisons: readonly Comparison[]): Figure {
  const partner = partnerFinder(rows);
  const groups = groupsOf(rows);
  return barsFigure(
    'settings',
    'Headline measures by setting',
    'Each group is one trace, cluster and set of options. Bars are means over seeds, lines their 95 % confidence intervals.',
    BARS.map(measureNamed).map((measure): BarMeasure => {
      const { title, unit, scale } = drawnMeasure(measure);
      return {
        title,
        unit,
        values: groups.map((group) => ({
          group: settingOf(group, comparisons),
          policy: group.policy,
          value: scale(measureGroup(group, measure, partner).value),
        })),
      };
    }),
  );
}
