import type { ConfidenceInterval } from '../statistics.ts';
import { drawLineChart, type Series } from './drawing/line-chart.ts';
import { formatThreeDigits, spacedTicks } from './drawing/numbers.ts';
import type { SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';

/** The data of one panel of a line chart: a metric, its unit and each policy's points. */
export interface CurvePanelData {
  readonly title: string;
  readonly unit: string;
  readonly values: readonly CurveValue[];
}

export interface CurveValue {
  readonly policy: string;
  readonly x: number;
  readonly value: ConfidenceInterval;
}

export interface CurveAxis {
  readonly label: string;
  readonly log?: boolean;
}

const AXIS_WIDTH_PX = 250;

function sortedXsOf(panels: readonly CurvePanelData[]): number[] {
  return [...new Set(panels.flatMap(({ values }) => values.map(({ x }) => x)))].sort(
    (a, b) => a - b,
  );
}

/** Whether a logarithmic axis has room to label more of the measured values than a linear one. */
export function isLogAxisClearer(panels: readonly CurvePanelData[]): boolean {
  const xs = sortedXsOf(panels);
  const labelCount = (places: number[]): number => spacedTicks(places, AXIS_WIDTH_PX).length;
  return xs[0]! > 0 && labelCount(xs.map(Math.log2)) > labelCount(xs);
}

/**
 * Plots metrics against a numeric parameter such as cluster size: one panel per metric, and one
 * line with confidence intervals per policy.
 */
export function curvesFigure(
  name: string,
  title: string,
  caption: string,
  axis: CurveAxis,
  measures: readonly CurvePanelData[],
): Figure {
  const place = (x: number) => (axis.log ? Math.log2(x) : x);
  const x = {
    label: axis.label,
    ticks: spacedTicks(sortedXsOf(measures).map(place), AXIS_WIDTH_PX),
    tickFormat: (tick: number) =>
      formatThreeDigits(axis.log ? Math.round(2 ** tick * 1e6) / 1e6 : tick),
    inset: 14,
  };
  const panel = (measure: CurvePanelData, styles: SeriesStyles) =>
    drawLineChart({
      title,
      heading: measure.title,
      x,
      y: { label: measure.unit || 'number', zero: true },
      series: [...new Set(measure.values.map(({ policy }) => policy))].map((policy): Series => {
        const values = measure.values
          .filter((each) => each.policy === policy && Number.isFinite(each.value.mean))
          .sort((a, b) => a.x - b.x);
        return {
          label: policy,
          style: styles.get(policy)!,
          points: values.map((each) => ({ x: place(each.x), y: each.value.mean })),
          measured: values
            .filter(({ value }) => Number.isFinite(value.low))
            .map((each) => ({ x: place(each.x), low: each.value.low, high: each.value.high })),
        };
      }),
    });
  const policies = measures.flatMap(({ values }) => values.map(({ policy }) => policy));
  const draw = (styles: SeriesStyles) => measures.map((measure) => panel(measure, styles));
  return { name, title, caption, policies, draw };
}
