import * as Plot from '@observablehq/plot';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import { downsampledCdf } from '../statistics.ts';
import { durationLabel, durationTicks } from './drawing/numbers.ts';
import { drawPanel, gridLines, seriesLine } from './drawing/panel-layout.ts';
import type { SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';
import { type RunPlotData, seedIntervalOf, workUnitOfRuns } from './run-plot-data.ts';

/** Plots the CDF of the delay from a cell's submission until it starts, with one curve per run. */
export function delayFigure(runs: readonly RunPlotData[]): Figure {
  const unit = workUnitOfRuns(runs);
  return distribution(
    {
      name: 'delay-cdf',
      title: unit === 'job' ? 'Delay until a job starts' : 'Interactivity delay',
      caption: `From the submission of a ${unit} until its code runs. The curve passes through (x, y) when y % of the completed ${unit}s waited at most x: further left is better.`,
    },
    'Delay (logarithmic)',
    runs,
    (run) => run.delaysMs,
    'delay',
  );
}

/** Plots the CDF of the time from a cell's submission until its reply, with one curve per run. */
export function completionTimeFigure(runs: readonly RunPlotData[]): Figure {
  const unit = workUnitOfRuns(runs);
  return distribution(
    {
      name: 'tct-cdf',
      title: 'Task completion time',
      caption: `From the submission of a ${unit} until its end, run time included. The curve passes through (x, y) when y % of the completed ${unit}s ended within x.`,
    },
    'Task completion time (logarithmic)',
    runs,
    (run) => run.tctsMs,
    'tct',
  );
}

/** The percentiles of summary.csv whose spread over the seeds is drawn. */
const PERCENTILES = [50, 90, 99];
/** The policies' intervals are this many px apart, so that none hides another. */
const STAGGER = 3;

type Values = (run: RunPlotData) => Float64Array;

function distribution(
  words: Pick<Figure, 'name' | 'title' | 'caption'>,
  axis: string,
  runs: readonly RunPlotData[],
  values: Values,
  measure: 'delay' | 'tct',
): Figure {
  return {
    ...words,
    policies: runs.map(({ label }) => label),
    draw: (styles) => [curvesPanel(words.title, axis, runs, values, measure, styles)],
  };
}

function curvesPanel(
  title: string,
  axis: string,
  runs: readonly RunPlotData[],
  values: Values,
  measure: 'delay' | 'tct',
  styles: SeriesStyles,
): string {
  // Plot log10 of the time on a linear axis, because Observable Plot drops some labels of a
  // logarithmic scale. Zero has no logarithm, so times below 1 ms are drawn at 1 ms.
  const place = (ms: number): number => Math.log10(Math.max(1, ms) / 1000);
  const curves = runs.map((run) => ({
    style: styles.get(run.label)!,
    points: downsampledCdf(values(run), 160).map((p) => ({
      x: place(p.x),
      y: p.y * 100,
    })),
    spreads: PERCENTILES.flatMap((y) => {
      const spread = seedIntervalOf(run, `${measure}_p${y}_ms`);
      return spread
        ? [{ y, x: place(spread.mean), low: place(spread.low), high: place(spread.high) }]
        : [];
    }),
  }));
  const ends = curves.flatMap(({ points, spreads }) => [
    ...points.map(({ x }) => x),
    ...spreads.flatMap(({ x, high }) => [x, high]),
  ]);
  const min = ends.reduce((a, b) => Math.min(a, b), 0);
  const max = ends.reduce((a, b) => Math.max(a, b), min + 1);
  const ticks = durationTicks(min - 0.1, max, 330);
  const shown = (run: RunPlotData, q: number) =>
    durationLabel(quantileSorted(values(run), q) / 1000);
  return drawPanel({
    title,
    words: runs
      .filter((run) => values(run).length > 0)
      .map(
        (run) => `${run.label}: half within ${shown(run, 0.5)}, 95 % within ${shown(run, 0.95)}.`,
      )
      .join(' '),
    legend: curves.map(({ style }, i) => ({ label: runs[i]!.label, style })),
    axes: [
      {
        height: 270,
        options: {
          marginLeft: 40,
          marginRight: 16,
          marginTop: 26,
          marginBottom: 40,
          x: {
            domain: [min - 0.1, max + 0.02],
            label: axis,
            ticks,
            tickFormat: (tick: number) => durationLabel(10 ** tick),
          },
          y: { domain: [0, 100], label: `completed ${workUnitOfRuns(runs)}s (%)`, ticks: 5 },
          marks: [
            ...gridLines('both', ticks),
            Plot.ruleY([0]),
            ...curves.map(({ style, points }) => seriesLine(points, style, 'step-after')),
            ...curves.flatMap(({ style: { color }, spreads }, at) => {
              const dy = STAGGER * (at - (curves.length - 1) / 2);
              const x1 = ({ low }: { low: number }): number => Math.max(min - 0.1, low);
              const line = Plot.ruleY(spreads, { y: 'y', x1, x2: 'high', stroke: color, dy });
              const dot = Plot.dot(spreads, { x: 'x', y: 'y', fill: color, r: 3, dy });
              return spreads.length === 0 ? [] : [line, dot];
            }),
          ],
        },
      },
    ],
  });
}
