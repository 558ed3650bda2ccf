import * as Plot from '@observablehq/plot';
import { DELAY_STEPS, RUN_STEPS } from '../../core/cell-step-names.ts';
import { summaryValue } from '../../sim/record/measures.ts';
import { tInterval } from '../statistics.ts';
import { labelBoxSize, textWidth, wrapLabel } from './drawing/labels.ts';
import { durationLabel } from './drawing/numbers.ts';
import { drawPanel } from './drawing/panel-layout.ts';
import { relabelRuns, type SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';
import { type RunPlotData, summaryNumberOf, workUnitOfRuns } from './run-plot-data.ts';

const STEPS: readonly string[] = [...DELAY_STEPS, ...RUN_STEPS].filter((step) => step !== 'run');
const ROW = 24;
/**
 * Width in px available for the columns of the overhead chart, which has one column per run. If the
 * runs' names need more, the chart is split into several panels.
 */
const WIDTH_OF_RUNS = 304;
/**
 * The overhead chart shows a step, such as starting a container, only if in some run the step takes
 * at least this fraction of the time that cells spend outside user code.
 */
const MIN_SHARE = 0.01;

interface Cell {
  readonly label: string;
  readonly step: string;
  readonly seconds: number;
  readonly share: number;
  /** half the width of the 95 % interval of `seconds`; NaN with one seed */
  readonly margin: number;
}

/** Mean time per completed cell in each step outside user code: steps as rows, runs as columns. */
export function overheadStepsFigure(all: readonly RunPlotData[]): Figure {
  const title = 'Where the time beside user code goes';
  return {
    name: 'steps',
    title,
    caption: `Mean time per completed ${workUnitOfRuns(all)} in each step between its submission and its end, without the run of user code itself. The stronger the colour, the larger the share of that policy.`,
    policies: all.map(({ label }) => label),
    draw: (styles) => {
      const runs = relabelRuns(all, styles);
      const { width } = labelBoxSize(runs.map(({ label }) => label));
      const fitting = Math.max(1, Math.floor(WIDTH_OF_RUNS / width));
      const parts = Math.ceil(runs.length / fitting);
      const columns = Math.ceil(runs.length / parts);
      const rows = rowsOf(runs);
      return Array.from({ length: parts }, (_, part) =>
        stepsPanel(title, runs.slice(part * columns, (part + 1) * columns), rows, styles),
      );
    },
  };
}

function stepsPanel(
  title: string,
  runs: readonly RunPlotData[],
  rows: readonly string[],
  styles: SeriesStyles,
): string {
  const cells = runs.flatMap(cellsOf).filter((cell) => rows.includes(cell.step));
  const left = 16 + Math.max(...rows.map((step) => textWidth(step)));
  const top = 12 + labelBoxSize(runs.map(({ label }) => label)).height;
  const wordsOf = (label: string) => {
    const mine = cells.filter((cell) => cell.label === label && cell.seconds > 0);
    return `${label}: ${mine.map(({ step, seconds }) => `${named(step)} ${durationLabel(seconds)}`).join(', ')}.`;
  };
  return drawPanel({
    title,
    words: runs.map(({ label }) => wordsOf(label)).join(' '),
    axes: [
      {
        height: 4 + top + (cells.some(({ margin }) => margin > 0) ? ROW + 10 : ROW) * rows.length,
        options: {
          marginLeft: left,
          marginRight: 4,
          marginTop: top,
          marginBottom: 4,
          x: { domain: runs.map(({ label }) => label), label: null, padding: 0.04 },
          y: { domain: [...rows], label: null, padding: 0.06 },
          marks: [
            Plot.axisX({
              anchor: 'top',
              label: null,
              tickSize: 0,
              tickPadding: 8,
              fontSize: 11,
              tickFormat: (label: string) => wrapLabel(label).join('\n'),
            }),
            Plot.axisY({ label: null, tickSize: 0, tickFormat: named }),
            Plot.cell(
              cells.filter(({ step }) => step !== 'sum'),
              {
                x: 'label',
                y: 'step',
                fill: (cell: Cell) => styles.get(cell.label)!.color,
                fillOpacity: (cell: Cell) => 0.06 + 0.5 * cell.share,
              },
            ),
            Plot.text(cells, {
              x: 'label',
              y: 'step',
              text: (cell: Cell) => cellText(cell),
            }),
          ],
          opacity: { type: 'identity' },
        },
      },
    ],
  });
}

/**
 * The figure's row names: each step that takes at least MIN_SHARE of some run's overhead, then
 * 'sum'.
 */
function rowsOf(runs: readonly RunPlotData[]): string[] {
  const cells = runs.flatMap(cellsOf).filter(({ share }) => share >= MIN_SHARE);
  return [...STEPS.filter((step) => cells.some((cell) => cell.step === step)), 'sum'];
}

function cellsOf(run: RunPlotData): Cell[] {
  const seconds = STEPS.map((step) => summaryNumberOf(run, `${step}_mean_ms`) / 1000 || 0);
  const total = seconds.reduce((sum, value) => sum + value, 0);
  const share = (value: number) => (total > 0 ? value / total : 0);
  return [
    ...STEPS.map((step, i) => ({
      label: run.label,
      step,
      seconds: seconds[i]!,
      share: share(seconds[i]!),
      margin: marginOf(run, [step]),
    })),
    { label: run.label, step: 'sum', seconds: total, share: 1, margin: marginOf(run, STEPS) },
  ];
}

function marginOf({ seeds = [] }: RunPlotData, steps: readonly string[]): number {
  const sums = seeds.map((summary) =>
    steps.reduce((sum, step) => sum + (summaryValue(summary, `${step}_mean_ms`) || 0), 0),
  );
  const { mean, high } = tInterval(sums);
  return (high - mean) / 1000;
}

function cellText({ seconds, margin }: Cell): string {
  if (!(seconds > 0)) return '–';
  // Equal values can leave a margin of rounding errors.
  return durationLabel(seconds) + (margin > 1e-6 ? `\n± ${durationLabel(margin, 2)}` : '');
}

function named(step: string): string {
  return step.replaceAll('_', ' ');
}
