import * as Plot from '@observablehq/plot';
import {
  durationLabel,
  durationTicks,
  formatRoughDuration,
  formatThreeDigits,
} from './drawing/numbers.ts';
import { drawPanel, gridLines, type Point, seriesLine } from './drawing/panel-layout.ts';
import { ORACLE_STYLE, type SeriesStyles } from './drawing/series-styles.ts';
import { BACKGROUND_COLOR, GRID_COLOR, TEXT_COLOR } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** One point of the cost-delay chart: a policy's GPU-hours and delay with one configuration. */
export interface FrontierPoint {
  readonly policy: string;
  readonly isDefault: boolean;
  readonly gpuHours: number;
  readonly delayMs: number;
  /** half the width of the 95 % interval of `gpuHours`; absent or NaN with one seed */
  readonly marginHours?: number;
}

export interface FrontierPanel {
  /** name of the delay percentile that this panel plots, such as 'p99' */
  readonly delay: string;
  readonly settings: readonly FrontierPoint[];
}

/**
 * The Pareto front: the policy configurations that no other beats in both GPU-hours and delay,
 * sorted by ascending delay.
 */
export function paretoFront<S extends Pick<FrontierPoint, 'gpuHours' | 'delayMs'>>(
  all: readonly S[],
): S[] {
  const kept: S[] = [];
  for (const each of all.toSorted((a, b) => a.delayMs - b.delayMs || a.gpuHours - b.gpuHours))
    if (each.gpuHours < (kept.at(-1)?.gpuHours ?? Number.POSITIVE_INFINITY)) kept.push(each);
  return kept;
}

/** Plots GPU-hours, as a multiple of the lower bound `boundHours`, against delay. */
export function frontierFigure(panels: readonly FrontierPanel[], boundHours: number): Figure {
  const policies = [...new Set(panels.flatMap(({ settings }) => settings.map((s) => s.policy)))];
  return {
    name: 'frontier',
    title: 'GPU-hours against delay',
    caption:
      "Each dot is one setting of a policy's options, and a ring its defaults. A line joins the settings that no other of that policy beats in both measures. Upright lines are 95 % intervals of their GPU-hours; the delay is pooled over all seeds. Lower left is better.",
    policies,
    draw: (styles) => panels.map((panel) => drawFrontier(panel, policies, boundHours, styles)),
  };
}

const MULTIPLES = [1, 1.25, 1.5, 2, 3, 4, 6, 8, 12, 16, 32, 64];
/**
 * The point with the most GPU-hours is left off the chart if it exceeds the second highest by this
 * factor, because it would squeeze the other points together.
 */
const OUTLIER_FACTOR = 1.3;

function drawFrontier(
  { delay, settings }: FrontierPanel,
  policies: readonly string[],
  boundHours: number,
  styles: SeriesStyles,
): string {
  // Both coordinates are log10 values, plotted on linear axes. Delays below 1 ms are drawn at 1 ms.
  const pointOf = ({ delayMs, gpuHours }: FrontierPoint): Point => ({
    x: Math.log10(Math.max(1, delayMs) / 1000),
    y: Math.log10(gpuHours / boundHours),
  });
  const [first, second] = settings.toSorted((a, b) => b.gpuHours - a.gpuHours);
  const isFar = settings.length > 2 && first!.gpuHours > OUTLIER_FACTOR * second!.gpuHours;
  const outliers = isFar ? [first!] : [];
  const shown = settings.filter((each) => !outliers.includes(each));
  const outlierText = ({ policy, gpuHours, delayMs }: FrontierPoint): string =>
    `off the scale: ${styles.get(policy)!.name ?? policy}, ${formatThreeDigits(gpuHours / boundHours)}× at ${formatRoughDuration(delayMs)}`;
  const points = shown.map(pointOf);
  const range = (values: number[], pad: number) => [
    Math.min(...values) - pad,
    Math.max(...values) + pad,
  ];
  const delays = points.map(({ x }) => x);
  // Pad the logarithmic delay axis to span at least a factor of ten; a shorter one may have no
  // tick.
  const across = range(delays, Math.max(0.15, (1 - Math.max(...delays) + Math.min(...delays)) / 2));
  const up = range([0, ...points.map(({ y }) => y)], 0.04);
  const ticks = durationTicks(across[0]!, across[1]!, 330);
  const levels = MULTIPLES.map(Math.log10).filter((level) => level <= up[1]!);
  const own = (policy: string) => shown.filter((each) => each.policy === policy);
  const spreadsOf = (some: readonly FrontierPoint[]) =>
    some.flatMap((each) => {
      const { gpuHours, marginHours = 0 } = each;
      const level = (hours: number): number =>
        Math.min(up[1]!, Math.max(up[0]!, Math.log10(Math.max(0, hours) / boundHours)));
      const [low, high] = [level(gpuHours - marginHours), level(gpuHours + marginHours)];
      return marginHours > 0 ? [{ x: pointOf(each).x, low, high }] : [];
    });
  const marksOf = (policy: string): Plot.Markish[] => {
    const style = styles.get(policy)!;
    const best = paretoFront(own(policy)).map(pointOf);
    const defaults = own(policy).filter(({ isDefault }) => isDefault);
    const dots = { x: 'x', y: 'y', fill: style.color, r: 3 };
    return [
      Plot.dot(own(policy).map(pointOf), { ...dots, r: 2.5, fillOpacity: 0.35 }),
      Plot.ruleX(spreadsOf(paretoFront(own(policy))), {
        x: 'x',
        y1: 'low',
        y2: 'high',
        stroke: style.color,
        strokeOpacity: 0.5,
      }),
      seriesLine(best, style),
      Plot.dot(best, dots),
      Plot.dot(defaults.map(pointOf), {
        ...dots,
        r: 4.5,
        fill: BACKGROUND_COLOR,
        stroke: style.color,
      }),
    ];
  };
  const wordsOf = (policy: string): string => {
    const told = paretoFront(settings.filter((each) => each.policy === policy)).map(
      ({ gpuHours, delayMs }) =>
        `${formatThreeDigits(gpuHours)} GPU-hours at ${formatRoughDuration(delayMs)}`,
    );
    return `${policy}: ${told.join(', ')}.`;
  };
  return drawPanel({
    title: `GPU-hours against the ${delay} of the delay`,
    words: policies.map(wordsOf).join(' '),
    legend: policies.map((label) => ({ label, style: styles.get(label)! })),
    axes: [
      {
        height: 270,
        options: {
          marginLeft: 44,
          marginRight: 20,
          marginTop: 24,
          marginBottom: 38,
          x: {
            label: `Delay until code runs, ${delay}`,
            domain: across,
            ticks,
            tickFormat: (tick: number) => durationLabel(10 ** tick),
          },
          y: {
            label: 'GPU-hours, as a multiple of the lower bound',
            domain: up,
            ticks: levels,
            tickFormat: (tick: number) => `${formatThreeDigits(10 ** tick)}×`,
          },
          marks: [
            ...gridLines('x', ticks),
            Plot.gridY(levels, { stroke: GRID_COLOR, strokeOpacity: 1 }),
            Plot.ruleY([0], {
              stroke: TEXT_COLOR,
              strokeWidth: 1.5,
              strokeDasharray: ORACLE_STYLE.dash,
            }),
            Plot.text([`lower bound: ${formatThreeDigits(boundHours)} GPU-hours`], {
              y: () => 0,
              frameAnchor: 'left',
              textAnchor: 'start',
              dx: 6,
              dy: 9,
              fontSize: 11,
            }),
            Plot.text(outliers.map(outlierText), { frameAnchor: 'top-right', fontSize: 11 }),
            ...policies.flatMap(marksOf),
          ],
        },
      },
    ],
  });
}
