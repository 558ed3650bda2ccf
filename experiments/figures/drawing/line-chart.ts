import * as Plot from '@observablehq/plot';
import { formatThreeDigits, formatTickNumber } from './numbers.ts';
import { drawPanel, gridLines, labelMarginPx, type Point, seriesLine } from './panel-layout.ts';
import type { SeriesStyle } from './series-styles.ts';

/** One line of a line chart: its label, style and points. */
export interface Series {
  readonly label: string;
  readonly style: SeriesStyle;
  readonly points: readonly Point[];
  /** confidence intervals at the measured points; if set, the points are drawn as dots */
  readonly measured?: readonly {
    readonly x: number;
    readonly low: number;
    readonly high: number;
  }[];
}

const MAX_SHIFT_STEP_PX = 7;
const MAX_SHIFT_SPAN_PX = 16;

export interface LineChartLayout {
  readonly title: string;
  /** text drawn above the chart, to tell the panels of one figure apart */
  readonly heading?: string;
  readonly x: Plot.ScaleOptions;
  readonly y: Plot.ScaleOptions;
  readonly series: readonly Series[];
  readonly curve?: 'linear' | 'step-after';
}

/** Draws a line chart as SVG, with each series labelled at the right end of its line. */
export function drawLineChart(layout: LineChartLayout): string {
  const series = layout.series.filter(({ points }) => points.length > 0);
  const ends = series.map(({ label, style, points }) => ({
    label: style.name ?? label,
    style,
    ...points.at(-1)!,
  }));
  const numbers = ends.map(({ label, y }) => `${label} ${formatThreeDigits(y)}`);
  return drawPanel({
    title: layout.heading ? `${layout.title}: ${layout.heading}` : layout.title,
    words: `${layout.y.label} at the right end: ${numbers.join(', ')}.`,
    axes: [
      {
        ...(layout.heading && { title: layout.heading }),
        height: Math.max(250, 70 + 15 * series.length),
        ends,
        options: {
          marginLeft: 48,
          marginRight: labelMarginPx(ends.map(({ label }) => label)),
          marginTop: 26,
          marginBottom: 40,
          x: layout.x,
          y: { nice: true, ticks: 5, tickFormat: formatTickNumber, ...layout.y },
          marks: [
            ...gridLines('y'),
            Plot.ruleY([0]),
            ...series.flatMap((each, at) =>
              marksOf(each, layout.curve, shiftPx(at, series.length)),
            ),
          ],
        },
      },
    ],
  });
}

/** How far a series of measured points is moved sideways, so that equal series hide no other. */
function shiftPx(index: number, count: number): number {
  const stepPx = Math.min(MAX_SHIFT_STEP_PX, MAX_SHIFT_SPAN_PX / Math.max(1, count - 1));
  return stepPx * (index - (count - 1) / 2);
}

function marksOf(
  { style, points, measured }: Series,
  curve: LineChartLayout['curve'],
  dx: number,
): Plot.Markish[] {
  if (measured === undefined) return [seriesLine(points, style, curve)];
  const bars = { x: 'x', y1: 'low', y2: 'high', stroke: style.color, strokeWidth: 1.3, dx };
  const dots = { x: 'x', y: 'y', fill: style.color, r: 3.5, dx };
  return [
    Plot.ruleX([...measured], bars),
    seriesLine(points, style, curve, dx),
    Plot.dot([...points], dots),
  ];
}
