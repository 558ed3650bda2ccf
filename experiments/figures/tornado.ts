import * as Plot from '@observablehq/plot';
import { formatThreeDigits } from './drawing/numbers.ts';
import { drawPanel, gridLines } from './drawing/panel-layout.ts';
import {
  BACKGROUND_COLOR,
  OPTION_LOWERED_COLOR,
  OPTION_RAISED_COLOR,
  TEXT_COLOR,
} from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** One row of a tornado chart: how a metric changes when one option is lowered and raised. */
export interface TornadoRow {
  /** the row's label: the name of the varied option, with its default value and unit */
  readonly label: string;
  /** the option's lowered value as shown beside its bar, such as '÷ 2' or 'off' */
  readonly lowSetting: string;
  /** the option's raised value as shown beside its bar, such as '× 2' or 'on' */
  readonly highSetting: string;
  /** change of the plotted metric when the option is lowered; NaN if that was not simulated */
  readonly low: number;
  /** change of the plotted metric when the option is raised; NaN if that was not simulated */
  readonly high: number;
  /** half the widths of the 95 % intervals of `low` and `high`; absent or NaN with one seed */
  readonly margins?: readonly [low: number, high: number];
}

interface Bar {
  readonly color: string;
  /** distance in px from the top of the chart to the top of this bar */
  readonly top: number;
  readonly setting: string;
  readonly value: number;
  readonly margin: number;
}

const SHOWN = 12;
/** The chart omits an option whose effect is below this fraction of the largest option's effect. */
const SMALLEST = 0.01;
const BAR = 14;
const ROW = 24 + 2 * BAR;

/**
 * Builds a tornado chart, which ranks options by how much halving or doubling them changes a
 * metric.
 */
export function tornadoFigure(
  name: string,
  title: string,
  measure: string,
  unit: string,
  effects: readonly TornadoRow[],
): Figure {
  const size = (e: TornadoRow) => Math.max(Math.abs(e.low) || 0, Math.abs(e.high) || 0);
  const largest = Math.max(0, ...effects.map(size));
  const ranked = [...effects]
    .filter((effect) => size(effect) > 0 && size(effect) >= SMALLEST * largest)
    .sort((a, b) => size(b) - size(a) || (a.label < b.label ? -1 : 1))
    .slice(0, SHOWN);
  const bars = ranked.flatMap((effect, row): Bar[] => [
    {
      color: OPTION_LOWERED_COLOR,
      top: row * ROW + 20,
      setting: effect.lowSetting,
      value: effect.low,
      margin: effect.margins?.[0] || 0,
    },
    {
      color: OPTION_RAISED_COLOR,
      top: row * ROW + 20 + BAR,
      setting: effect.highSetting,
      value: effect.high,
      margin: effect.margins?.[1] || 0,
    },
  ]);
  const height = ROW * Math.max(1, ranked.length);
  const max =
    2.1 * Math.max(1e-9, ...bars.map(({ value, margin }) => Math.abs(value) + margin || 0));
  const panel = drawPanel({
    title,
    words: ranked.map((effect) => `${effect.label}: ${sidesOf(effect)}.`).join(' '),
    legend: [
      { label: 'option lowered', style: { color: OPTION_LOWERED_COLOR, dash: '' } },
      { label: 'option raised', style: { color: OPTION_RAISED_COLOR, dash: '' } },
    ],
    axes: [
      {
        height: height + 46,
        options: {
          marginLeft: 2,
          marginRight: 8,
          marginTop: 2,
          marginBottom: 42,
          x: { label: `Change (${unit})`, domain: [-max, max], ticks: 5 },
          y: { domain: [0, height], range: [2, height + 2], axis: null },
          marks: [
            ...gridLines('x'),
            ...barMarks(bars.filter(({ value }) => Number.isFinite(value) && value !== 0)),
            Plot.ruleX([0]),
            Plot.text(ranked, {
              frameAnchor: 'left',
              y: (_: TornadoRow, row: number) => row * ROW + 10,
              text: 'label',
              textAnchor: 'start',
              dx: 4,
              fontWeight: 600,
              fill: TEXT_COLOR,
              stroke: BACKGROUND_COLOR,
              strokeWidth: 4,
            }),
          ],
        },
      },
    ],
  });
  const rest = effects.length - ranked.length;
  return {
    name,
    title,
    caption: `Change of ${measure} when one option is set lower or higher and all others keep their defaults, mean over seeds, with its 95 % interval. The other ${rest} options move it less.`,
    policies: [],
    draw: () => [panel],
  };
}

function barMarks(bars: readonly Bar[]): Plot.Markish[] {
  const label = {
    x: (bar: Bar) => bar.value + Math.sign(bar.value) * bar.margin,
    y: (bar: Bar) => bar.top + BAR / 2,
    text: (bar: Bar) => `${bar.setting}: ${signed(bar.value)}`,
    fontSize: 11,
  } as const;
  return [
    Plot.rect([...bars], {
      x1: 0,
      x2: 'value',
      y1: (bar: Bar) => bar.top + 1,
      y2: (bar: Bar) => bar.top + BAR,
      fill: (bar: Bar) => bar.color,
    }),
    Plot.link(
      bars.filter(({ margin }) => margin > 0),
      {
        x1: (bar: Bar) => bar.value - bar.margin,
        x2: (bar: Bar) => bar.value + bar.margin,
        y: label.y,
        stroke: TEXT_COLOR,
        strokeWidth: 1.3,
      },
    ),
    Plot.text(
      bars.filter(({ value }) => value > 0),
      { ...label, dx: 4, textAnchor: 'start' },
    ),
    Plot.text(
      bars.filter(({ value }) => value < 0),
      { ...label, dx: -4, textAnchor: 'end' },
    ),
  ];
}

function sidesOf({ lowSetting, low, highSetting, high }: TornadoRow): string {
  const sides = [
    ...(Number.isFinite(low) ? [`${lowSetting} ${signed(low)}`] : []),
    ...(Number.isFinite(high) ? [`${highSetting} ${signed(high)}`] : []),
  ];
  return sides.join(', ');
}

function signed(value: number): string {
  return `${value > 0 ? '+' : '−'}${formatThreeDigits(Math.abs(value))}`;
}
