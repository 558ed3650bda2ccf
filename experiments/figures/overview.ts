import * as Plot from '@observablehq/plot';
import { paidGpuHours } from '../../sim/record/measures.ts';
import { numberOf, type RunColumns } from './data.ts';
import { type Axes, backdrop, drawPanel, PANEL_WIDTH } from './drawing/document.ts';
import { linesOf, roomOf, textWidth } from './drawing/labels.ts';
import { durationLabel, durationTicks, roughly, shortNumber } from './drawing/numbers.ts';
import { renamed, type SeriesStyles } from './drawing/series-styles.ts';
import { INK, PAPER } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

const TOP = 14;
const BOTTOM = 22;

/**
 * Builds a report's overview chart, which shows each policy's GPU-hours and cell delay in one row.
 */
export function overviewFigure(runs: readonly RunColumns[]): Figure {
  const title = 'GPU-hours and delay';
  return {
    name: 'overview',
    title,
    caption:
      'GPU-hours count all hosts that are up or booting. The solid part of a bar is time spent running cells, and the pale part is idle time. The delay of a cell lasts from its submission until its code runs. The dot marks the median delay, and the line ends at the 99th percentile (p99).',
    policies: runs.map(({ label }) => label),
    draw: (styles) => [rowsPanel(title, renamed(runs, styles), styles)],
  };
}

function rowsPanel(title: string, runs: readonly RunColumns[], styles: SeriesStyles): string {
  const labels = runs.map(({ label }) => label);
  const names = roomOf(labels);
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
      { ...hoursAxes(runs, styles, left, shared), width, height },
      { ...delayAxes(runs, styles, shared), width: PANEL_WIDTH - 12 - width, height },
    ],
  });
}

type DrawnAxes = Pick<Axes, 'title' | 'note' | 'options'>;

function hoursAxes(
  runs: readonly RunColumns[],
  styles: SeriesStyles,
  marginLeft: number,
  shared: Plot.PlotOptions,
): DrawnAxes {
  const paid = (run: RunColumns) => paidGpuHours(run.summary);
  const bound = [numberOf(runs[0]!, 'oracle_host_gpu_hours')].filter(Number.isFinite);
  const busy = (run: RunColumns) => numberOf(run, 'busy_gpu_hours');
  const bar = { y: 'label', x1: 0, fill: (run: RunColumns) => styles.get(run.label)!.color };
  const text = { y: 'label', fontSize: 12 } as const;
  return {
    title: 'GPU-hours',
    note: 'solid: running, pale: idle',
    options: {
      ...shared,
      marginLeft,
      marginRight: 10 + textWidth('12,34'),
      x: { domain: [0, Math.max(1e-9, ...bound, ...runs.map(paid))], axis: null },
      marks: [
        Plot.barX([...runs], { ...bar, x2: paid, fillOpacity: 0.35 }),
        Plot.barX([...runs], { ...bar, x2: busy }),
        Plot.ruleX(bound, { stroke: INK, strokeDasharray: '2 2' }),
        Plot.text(bound, {
          x: (hours: number) => hours,
          frameAnchor: 'bottom',
          text: (hours: number) => `lower bound: ${shortNumber(hours)}`,
          dy: 16,
        }),
        Plot.text([...runs], {
          ...text,
          x: paid,
          text: (run: RunColumns) => shortNumber(paid(run)),
          textAnchor: 'start',
          dx: 5,
        }),
        Plot.text([...runs], {
          ...text,
          frameAnchor: 'left',
          text: (run: RunColumns) => linesOf(run.label).join('\n'),
          textAnchor: 'end',
          dx: -6,
        }),
      ],
    },
  };
}

function delayAxes(
  all: readonly RunColumns[],
  styles: SeriesStyles,
  shared: Plot.PlotOptions,
): DrawnAxes {
  const runs = all.filter((run) => Number.isFinite(numberOf(run, 'delay_p50_ms')));
  // A logarithmic axis has no zero: delays below 1 ms are drawn at 1 ms.
  const place = (ms: number) => Math.log10(Math.max(1, ms) / 1000);
  const half = (run: RunColumns) => place(numberOf(run, 'delay_p50_ms'));
  const max = (run: RunColumns) => place(numberOf(run, 'delay_p99_ms'));
  const domain = [Math.floor(Math.min(-1, ...runs.map(half))), Math.max(0, ...runs.map(max))];
  const ticks = durationTicks(domain[0]!, domain[1]!, 110);
  const color = (run: RunColumns) => styles.get(run.label)!.color;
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
        ...backdrop('x', ticks),
        Plot.ruleY(runs, {
          y: 'label',
          x1: half,
          x2: max,
          stroke: color,
          strokeWidth: 4,
          strokeOpacity: 0.5,
        }),
        Plot.dot(runs, { y: 'label', x: half, fill: color, r: 5 }),
        Plot.text(runs, {
          y: 'label',
          x: half,
          text: (run: RunColumns) => roughly(numberOf(run, 'delay_p50_ms')),
          fill: INK,
          stroke: PAPER,
          strokeWidth: 4,
          dy: -13,
          fontSize: 12,
        }),
      ],
    },
  };
}

function wordsOf(run: RunColumns): string {
  const [half, max] = ['delay_p50_ms', 'delay_p99_ms'].map((name) => roughly(numberOf(run, name)));
  const hours = shortNumber(paidGpuHours(run.summary));
  return `${run.label}: ${hours} GPU-hours; half of the cells started within ${half}, 99 % within ${max}.`;
}
