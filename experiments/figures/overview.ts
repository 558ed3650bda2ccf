import * as Plot from '@observablehq/plot';
import { paidGpuHours } from '../../sim/record/measures.ts';
import { labelBoxSize, textWidth, wrapLabel } from './drawing/labels.ts';
import {
  durationLabel,
  durationTicks,
  formatRoughDuration,
  formatThreeDigits,
} from './drawing/numbers.ts';
import { type Axes, drawPanel, gridLines, PANEL_WIDTH } from './drawing/panel-layout.ts';
import { relabelRuns, type SeriesStyles } from './drawing/series-styles.ts';
import { BACKGROUND_COLOR, TEXT_COLOR } from './drawing/theme.ts';
import type { Figure } from './figure.ts';
import {
  type RunPlotData,
  seedIntervalOf,
  summaryNumberOf,
  workUnitOfRuns,
} from './run-plot-data.ts';

const TOP = 14;
const BOTTOM = 22;

/**
 * Builds a report's overview chart, which shows each policy's GPU-hours and cell delay in one row.
 * @param isBounded whether the lower bound holds for all runs, and is drawn
 */
export function overviewFigure(runs: readonly RunPlotData[], isBounded = true): Figure {
  const title = 'GPU-hours and delay';
  const unit = workUnitOfRuns(runs);
  return {
    name: 'overview',
    title,
    caption: `GPU-hours count all hosts that are up or booting. The solid part of a bar is time spent running ${unit}s, and the pale part is idle time. The delay of a ${unit} lasts from its submission until its code runs. The dot marks the median delay, and the line ends at the 99th percentile (p99).`,
    policies: runs.map(({ label }) => label),
    draw: (styles) => [rowsPanel(title, relabelRuns(runs, styles), styles, isBounded)],
  };
}

function rowsPanel(
  title: string,
  runs: readonly RunPlotData[],
  styles: SeriesStyles,
  isBounded: boolean,
): string {
  const labels = runs.map(({ label }) => label);
  const names = labelBoxSize(labels);
  const left = 6 + names.width;
  const width = left + Math.round((PANEL_WIDTH - left) * 0.42);
  const shared: Plot.PlotOptions = {
    marginTop: TOP,
    marginBottom: BOTTOM,
    y: { type: 'band', domain: labels, axis: null, label: null, padding: 0.45 },
  };
  const height = TOP + BOTTOM + (18 + names.height) * runs.length;
  return drawPanel({
    title,
    words: runs.map(wordsOf).join(' '),
    axes: [
      { ...hoursAxes(runs, styles, { ...shared, marginLeft: left }, isBounded), width, height },
      { ...delayAxes(runs, styles, shared), width: PANEL_WIDTH - 12 - width, height },
    ],
  });
}

type DrawnAxes = Pick<Axes, 'title' | 'note' | 'options'>;

function hoursAxes(
  runs: readonly RunPlotData[],
  styles: SeriesStyles,
  shared: Plot.PlotOptions,
  isBounded: boolean,
): DrawnAxes {
  const paid = (run: RunPlotData) => paidGpuHours(run.summary);
  const end = (run: RunPlotData) => seedIntervalOf(run, 'paid_gpu_hours')?.high ?? paid(run);
  // Policies that drop different work have different bounds, of which the least holds for all.
  const least = Math.min(...runs.map((run) => summaryNumberOf(run, 'oracle_host_gpu_hours')));
  const bound = isBounded ? [least] : [];
  // Cells that share a GPU are busy side by side, but the GPU is bound only once.
  const busy = (run: RunPlotData) =>
    Math.min(summaryNumberOf(run, 'busy_gpu_hours'), summaryNumberOf(run, 'bound_gpu_hours'));
  const bar = { y: 'label', x1: 0, fill: (run: RunPlotData) => styles.get(run.label)!.color };
  const text = { y: 'label', fontSize: 12 } as const;
  return {
    title: 'GPU-hours',
    note: 'solid: running, pale: idle',
    options: {
      ...shared,
      marginRight: 10 + textWidth('12,34'),
      x: { domain: [0, Math.max(1e-9, ...runs.map(end))], axis: null },
      marks: [
        Plot.barX([...runs], { ...bar, x2: paid, fillOpacity: 0.35 }),
        Plot.barX([...runs], { ...bar, x2: busy }),
        Plot.ruleX(bound, { stroke: TEXT_COLOR, strokeDasharray: '2 2' }),
        ...whiskers(runs, 'paid_gpu_hours', (hours) => hours),
        Plot.text(bound, {
          frameAnchor: 'bottom-left',
          text: (hours: number) => `dashed: lower bound, ${formatThreeDigits(hours)}`,
          dx: -Number(shared.marginLeft),
          fontSize: 11,
          dy: 16,
        }),
        Plot.text([...runs], {
          ...text,
          x: end,
          text: (run: RunPlotData) => formatThreeDigits(paid(run)),
          textAnchor: 'start',
          dx: 5,
        }),
        Plot.text([...runs], {
          ...text,
          frameAnchor: 'left',
          text: (run: RunPlotData) => wrapLabel(run.label).join('\n'),
          textAnchor: 'end',
          dx: -6,
        }),
      ],
    },
  };
}

function delayAxes(
  all: readonly RunPlotData[],
  styles: SeriesStyles,
  shared: Plot.PlotOptions,
): DrawnAxes {
  const runs = all.filter((run) => Number.isFinite(summaryNumberOf(run, 'delay_p50_ms')));
  // A logarithmic axis has no zero: delays below 1 ms are drawn at 1 ms.
  const place = (ms: number) => Math.log10(Math.max(1, ms) / 1000);
  const half = (run: RunPlotData) => place(summaryNumberOf(run, 'delay_p50_ms'));
  const max = (run: RunPlotData) => place(summaryNumberOf(run, 'delay_p99_ms'));
  const end = (run: RunPlotData) =>
    Math.max(
      max(run),
      ...['delay_p50_ms', 'delay_p99_ms'].map((name) =>
        place(seedIntervalOf(run, name)?.high ?? 0),
      ),
    );
  const domain = [Math.floor(Math.min(-1, ...runs.map(half))), Math.max(0, ...runs.map(end))];
  const within = (ms: number) => Math.max(domain[0]!, place(ms));
  const ticks = durationTicks(domain[0]!, domain[1]!, 110);
  const color = (run: RunPlotData) => styles.get(run.label)!.color;
  return {
    title: 'Delay until code runs',
    note: 'dot: median, line: to p99',
    options: {
      ...shared,
      marginLeft: 18,
      marginRight: 14,
      x: {
        domain,
        label: null,
        ticks,
        tickSize: 0,
        tickFormat: (tick: number) => durationLabel(10 ** tick),
      },
      marks: [
        ...gridLines('x', ticks),
        Plot.ruleY(runs, {
          y: 'label',
          x1: half,
          x2: max,
          stroke: color,
          strokeWidth: 4,
          strokeOpacity: 0.5,
        }),
        Plot.dot(runs, { y: 'label', x: half, fill: color, r: 5 }),
        ...whiskers(runs, 'delay_p50_ms', within),
        ...whiskers(runs, 'delay_p99_ms', within),
        Plot.text(runs, {
          y: 'label',
          x: half,
          text: (run: RunPlotData) => formatRoughDuration(summaryNumberOf(run, 'delay_p50_ms')),
          fill: TEXT_COLOR,
          stroke: BACKGROUND_COLOR,
          strokeWidth: 4,
          dy: -13,
          fontSize: 12,
        }),
      ],
    },
  };
}

/** Thin lines for the 95 % interval of a column, in the rows of the runs that have several seeds. */
function whiskers(
  runs: readonly RunPlotData[],
  column: string,
  place: (value: number) => number,
): Plot.Markish[] {
  const spreads = runs.flatMap((run) => {
    const spread = seedIntervalOf(run, column);
    return spread ? [{ label: run.label, low: place(spread.low), high: place(spread.high) }] : [];
  });
  const line = { y: 'label', x1: 'low', x2: 'high', stroke: TEXT_COLOR, strokeWidth: 1.3 };
  return spreads.length === 0 ? [] : [Plot.ruleY(spreads, line)];
}

function wordsOf(run: RunPlotData): string {
  const [half, max] = ['delay_p50_ms', 'delay_p99_ms'].map((name) =>
    formatRoughDuration(summaryNumberOf(run, name)),
  );
  const hours = formatThreeDigits(paidGpuHours(run.summary));
  return `${run.label}: ${hours} GPU-hours; half of the ${workUnitOfRuns([run])}s started within ${half}, 99 % within ${max}.`;
}
