import * as Plot from '@observablehq/plot';
import type { ConfidenceInterval } from '../statistics.ts';
import { textWidth } from './drawing/labels.ts';
import { formatThreeDigits, formatTickNumber } from './drawing/numbers.ts';
import { drawPanel, gridLines } from './drawing/panel-layout.ts';
import type { SeriesStyles } from './drawing/series-styles.ts';
import { TEXT_COLOR } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** The data of one panel of a bar chart: a metric, its unit and its bars. */
export interface BarPanelData {
  readonly title: string;
  readonly unit: string;
  /** the panel's bars: the metric's value for each policy in each group, such as a fault kind */
  readonly values: readonly BarValue[];
}

export interface BarValue {
  readonly group: string;
  readonly policy: string;
  readonly value: ConfidenceInterval;
}

interface Bar {
  readonly color: string;
  readonly top: number;
  readonly value: ConfidenceInterval;
}

const BAR = 13;
const GROUP_TITLE = 22;

/** Bars with confidence intervals: a panel per measure, a group per fault kind or setting. */
export function barsFigure(
  name: string,
  title: string,
  caption: string,
  measures: readonly BarPanelData[],
): Figure {
  const policies = measures.flatMap(({ values }) => values.map(({ policy }) => policy));
  const draw = (styles: SeriesStyles) =>
    measures.map((measure) => barPanel(title, measure, styles));
  return { name, title, caption, policies, draw };
}

function barPanel(title: string, measure: BarPanelData, styles: SeriesStyles): string {
  const policies = [...new Set(measure.values.map(({ policy }) => policy))];
  const groups = [...new Set(measure.values.map(({ group }) => group))];
  const heads: { group: string; y: number }[] = [];
  const bars: Bar[] = [];
  let y = 0;
  for (const group of groups) {
    heads.push({ group, y: y + GROUP_TITLE - 8 });
    y += GROUP_TITLE;
    for (const { policy, value } of measure.values.filter((each) => each.group === group)) {
      if (Number.isFinite(value.mean))
        bars.push({ color: styles.get(policy)!.color, top: y, value });
      y += BAR;
    }
  }
  const ends = bars
    .flatMap(({ value }) => [value.low, value.mean, value.high])
    .filter(Number.isFinite);
  const min = Math.min(0, ...ends);
  const max = Math.max(0, ...ends) || 1;
  return drawPanel({
    title: `${title}: ${measure.title}`,
    words: groups.map((group) => wordsOf(measure, group)).join(' '),
    // Bars that are named by their own heading need no legend.
    legend: policies
      .filter((label) => !groups.includes(label))
      .map((label) => ({ label, style: { ...styles.get(label)!, dash: '' } })),
    axes: [
      {
        title: measure.title,
        height: y + 44,
        options: {
          marginLeft: 2,
          marginRight: 8 + textWidth('12,345'),
          marginTop: 2,
          marginBottom: 42,
          x: {
            label: measure.unit || 'number',
            domain: [min, max],
            tickFormat: formatTickNumber,
            ticks: 5,
          },
          y: { domain: [0, y], range: [2, y + 2], axis: null },
          marks: [...gridLines('x'), ...barMarks(bars, heads), Plot.ruleX([0])],
        },
      },
    ],
  });
}

function barMarks(
  bars: readonly Bar[],
  heads: readonly { readonly group: string; readonly y: number }[],
): Plot.Markish[] {
  const bounded = bars.filter(({ value }) => Number.isFinite(value.low));
  // `formatThreeDigits` abbreviates from 100,000 on. If one bar is that long, abbreviate all.
  const isAbbreviated = bars.some(({ value }) => Math.abs(value.mean) >= 1e5);
  const format = isAbbreviated ? formatTickNumber : formatThreeDigits;
  const middle = (bar: Bar) => bar.top + BAR / 2;
  return [
    Plot.rect([...bars], {
      x1: 0,
      x2: (bar: Bar) => bar.value.mean,
      y1: (bar: Bar) => bar.top + 1,
      y2: (bar: Bar) => bar.top + BAR,
      fill: (bar: Bar) => bar.color,
    }),
    Plot.link(bounded, {
      x1: (bar: Bar) => bar.value.low,
      x2: (bar: Bar) => bar.value.high,
      y1: middle,
      y2: middle,
      stroke: TEXT_COLOR,
      strokeWidth: 1.3,
    }),
    Plot.text([...bars], {
      x: (bar: Bar) => Math.max(0, bar.value.mean, bar.value.high || 0),
      y: middle,
      text: (bar: Bar) => format(bar.value.mean),
      textAnchor: 'start',
      dx: 5,
      fontSize: 11,
    }),
    Plot.text([...heads], {
      frameAnchor: 'left',
      y: 'y',
      text: 'group',
      textAnchor: 'start',
      dx: 4,
      fontWeight: 600,
      fontSize: 12,
    }),
  ];
}

function wordsOf(measure: BarPanelData, group: string): string {
  const values = measure.values
    .filter((each) => each.group === group)
    .map(({ policy, value }) => `${policy} ${formatThreeDigits(value.mean)}`);
  return `${group}: ${values.join(', ')}${measure.unit ? ` (${measure.unit})` : ''}.`;
}
