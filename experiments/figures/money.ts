import * as Plot from '@observablehq/plot';
import { labelBoxSize, textWidth, wrapLabel } from './drawing/labels.ts';
import { drawLineChart } from './drawing/line-chart.ts';
import { formatThreeDigits } from './drawing/numbers.ts';
import { type Axes, drawPanel, PANEL_WIDTH } from './drawing/panel-layout.ts';
import { relabelRuns, type SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';
import {
  downsampleIndexes,
  integrateHours,
  type RunPlotData,
  summaryNumberOf,
  timeAxis,
  workUnitOfRuns,
} from './run-plot-data.ts';

const TITLE = "Provider's cost, revenue and margin";

/** Cost, revenue and margin of each run, and cost and margin as they develop over the trace. */
export function moneyFigure(runs: readonly RunPlotData[]): Figure {
  return {
    name: 'cost',
    title: TITLE,
    caption: `Cost is host time at its price. Users pay for GPUs while ${workUnitOfRuns(runs)}s run and a small rate for standby replicas; under reservation they pay for whole sessions. Margin is (revenue − cost) / revenue.`,
    policies: runs.map((run) => run.label),
    draw: (styles) => [totalsPanel(relabelRuns(runs, styles), styles), ...overTime(runs, styles)],
  };
}

/** The cost alone, for a site that owns its servers and sells nothing. */
export function costFigure(runs: readonly RunPlotData[]): Figure {
  return {
    name: 'cost',
    title: 'Cost',
    caption: 'Cost is host time at its price, until all work is done.',
    policies: runs.map((run) => run.label),
    draw: (styles) => overTime(runs, styles, 'Cost').slice(0, 1),
  };
}

/** Lower limit, in percent, of the axis that shows the provider's profit margin. */
const MIN_MARGIN = -100;

function overTime(runs: readonly RunPlotData[], styles: SeriesStyles, title = TITLE): string[] {
  const { label, perMs } = timeAxis(runs);
  const over = runs.map((run) => ({
    label: run.label,
    style: styles.get(run.label)!,
    points: moneyOverTime(run, perMs),
  }));
  const lines = (name: 'cost' | 'margin', heading: string, y: Plot.ScaleOptions) =>
    drawLineChart({
      title,
      heading,
      x: { label, zero: true },
      y,
      series: over.map((run) => ({
        ...run,
        points: run.points
          .filter((point) => Number.isFinite(point[name]))
          .map((point) => ({ x: point.x, y: Math.max(MIN_MARGIN, point[name]) })),
      })),
    });
  return [
    lines('cost', 'Cost so far', { label: '$', zero: true }),
    lines('margin', `Margin so far (drawn from −100 %)`, {
      label: '%',
      domain: [MIN_MARGIN, 100],
    }),
  ];
}

function totalsPanel(runs: readonly RunPlotData[], styles: SeriesStyles): string {
  const labels = runs.map((run) => run.label);
  const names = labelBoxSize(labels);
  const left = 8 + names.width;
  const rest = PANEL_WIDTH - 12 - left;
  const height = (names.height + 12) * runs.length + 8;
  const column = (title: string, measure: string, unit: '$' | '%', isFirst = false): Axes => {
    const factor = unit === '%' ? 100 : 1;
    const value = (run: RunPlotData) => factor * summaryNumberOf(run, measure);
    const values = runs.map(value).filter(Number.isFinite);
    const shown = (run: RunPlotData) =>
      unit === '%' ? `${formatThreeDigits(value(run))} %` : `$${formatThreeDigits(value(run))}`;
    const beside = { y: 'label', frameAnchor: 'left', textAnchor: 'end', dx: -6 } as const;
    const name = (run: RunPlotData) => wrapLabel(run.label).join('\n');
    return {
      title,
      width: Math.floor(rest / 3) + (isFirst ? left : 0),
      height,
      options: {
        marginLeft: isFirst ? left : 4,
        marginRight: 6 + textWidth('$12,345'),
        marginTop: 2,
        marginBottom: 2,
        x: { domain: [Math.min(0, ...values), Math.max(0, ...values) || 1], axis: null },
        y: { domain: labels, axis: null, label: null, padding: 0.3 },
        marks: [
          Plot.barX([...runs], {
            x: value,
            y: 'label',
            fill: (run: RunPlotData) => styles.get(run.label)!.color,
          }),
          Plot.text([...runs], {
            x: (run: RunPlotData) => Math.max(0, value(run)),
            y: 'label',
            text: shown,
            textAnchor: 'start',
            dx: 4,
            fontSize: 11,
          }),
          ...(isFirst ? [Plot.text([...runs], { ...beside, text: name, fontSize: 12 })] : []),
        ],
      },
    };
  };
  const sums = (run: RunPlotData) =>
    `${run.label}: cost $${formatThreeDigits(summaryNumberOf(run, 'cost'))}, revenue $${formatThreeDigits(summaryNumberOf(run, 'revenue'))}.`;
  return drawPanel({
    title: TITLE,
    words: runs.map(sums).join(' '),
    axes: [
      column('Cost', 'cost', '$', true),
      column('Revenue', 'revenue', '$'),
      column('Margin', 'margin', '%'),
    ],
  });
}

interface MoneyPoint {
  readonly x: number;
  readonly cost: number;
  readonly margin: number;
}

/**
 * Cumulative cost and margin over time, estimated from the GPU counts in timeline.csv. Cost and
 * revenue are scaled to end at the exact totals of summary.csv, because the timeline shows neither
 * host types nor work between two samples.
 */
function moneyOverTime(run: RunPlotData, perMs: number): MoneyPoint[] {
  const { timeline, money } = run;
  const n = timeline.timeMs.length;
  const earning = new Float64Array(n);
  const userPrice = money.userPriceFactor * money.costPerGpuHour;
  const reserves = run.policy === 'reservation';
  for (let i = 0; i < n; i++) {
    const gpus = reserves ? timeline.allocatedGpus[i]! : timeline.boundGpus[i]!;
    const standbys = run.replicas * timeline.sessionsOpen[i]! - timeline.executionsRunning[i]!;
    const standing = run.replicas > 1 ? standbys * money.standbyRate * money.costPerGpuHour : 0;
    earning[i] = gpus * userPrice + standing;
  }
  const cost = scaledTo(integrateHours(timeline.timeMs, timeline.provisionedGpus), run, 'cost');
  const revenue = scaledTo(integrateHours(timeline.timeMs, earning), run, 'revenue');
  return downsampleIndexes(n, 120).map((i) => ({
    x: timeline.timeMs[i]! * perMs,
    cost: cost[i]!,
    margin: revenue[i]! > 0 ? 100 * (1 - cost[i]! / revenue[i]!) : Number.NaN,
  }));
}

function scaledTo(total: Float64Array, run: RunPlotData, column: string): Float64Array {
  const end = total.at(-1) ?? 0;
  const exact = summaryNumberOf(run, column);
  return end > 0 && Number.isFinite(exact) ? total.map((value) => (value * exact) / end) : total;
}
