import * as Plot from '@observablehq/plot';
import { drawLineChart, type Series } from './drawing/line-chart.ts';
import { formatThreeDigits, formatTickNumber } from './drawing/numbers.ts';
import { drawPanel, gridLines } from './drawing/panel-layout.ts';
import { ORACLE_STYLE, relabelRuns, type SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';
import {
  downsampleIndexes,
  downsampleMeans,
  integrateHours,
  type RunPlotData,
  timeAxis,
  workUnitOfRuns,
} from './run-plot-data.ts';

/** Plots the GPUs of all running hosts and the GPUs that run cells over time, one row per run. */
export function gpusOverTimeFigure(runs: readonly RunPlotData[]): Figure {
  const title = 'GPUs over time';
  return {
    name: 'gpus',
    title,
    caption: `The solid area shows GPUs that run ${workUnitOfRuns(runs)}s, and the pale area shows idle GPUs.`,
    policies: runs.map((run) => run.label),
    draw: (styles) => [rowsPanel(title, relabelRuns(runs, styles), styles)],
  };
}

const ROW = 70;

interface Sample {
  readonly label: string;
  readonly x: number;
  readonly y: number;
}

function rowsPanel(title: string, runs: readonly RunPlotData[], styles: SeriesStyles): string {
  const { label, perMs } = timeAxis(runs);
  const sampled = (column: 'provisionedGpus' | 'boundGpus') =>
    runs.flatMap((run) =>
      downsampleMeans(run.timeline.timeMs, run.timeline[column]).map(
        (point): Sample => ({ label: run.label, x: point.x * perMs, y: point.y }),
      ),
    );
  const shape = {
    x: 'x',
    y: 'y',
    fy: 'label',
    fill: (sample: Sample) => styles.get(sample.label)!.color,
    z: 'label',
    curve: 'step-after',
  } as const;
  return drawPanel({
    title,
    words: runs.map(meansOf).join(' '),
    axes: [
      {
        height: 54 + ROW * runs.length,
        options: {
          marginLeft: 48,
          marginRight: 8,
          marginTop: 14,
          marginBottom: 40,
          x: { label },
          y: {
            label: 'GPUs',
            labelAnchor: 'center',
            zero: true,
            nice: true,
            ticks: 2,
            tickFormat: formatTickNumber,
          },
          fy: { domain: runs.map((run) => run.label), label: null, axis: null, padding: 0.28 },
          marks: [
            ...gridLines('y'),
            Plot.areaY(sampled('provisionedGpus'), { ...shape, fillOpacity: 0.35 }),
            Plot.areaY(sampled('boundGpus'), shape),
            Plot.ruleY([0]),
            Plot.text([...runs], {
              fy: 'label',
              frameAnchor: 'top-left',
              text: (run: RunPlotData) => run.label,
              fontWeight: 600,
              dy: -13,
              dx: 2,
            }),
          ],
        },
      },
    ],
  });
}

function meansOf({ label, timeline }: RunPlotData): string {
  const hours = (timeline.timeMs.at(-1)! - timeline.timeMs[0]!) / 3_600_000;
  const mean = (gpus: Float64Array) =>
    formatThreeDigits(integrateHours(timeline.timeMs, gpus).at(-1)! / hours);
  return `${label}: ${mean(timeline.provisionedGpus)} GPUs provisioned and ${mean(timeline.boundGpus)} bound on average.`;
}

/**
 * Plots each run's cumulative GPU-hours. For comparison it shows the GPU-hours that sessions
 * reserve, and those of the oracle, which holds GPUs only while cells run.
 * @param isBounded whether the oracle is a lower bound for all runs, and is drawn
 */
export function gpuHoursFigure(runs: readonly RunPlotData[], isBounded = true): Figure {
  const title = 'GPU-hours so far';
  const oracle = ` The oracle starts every ${workUnitOfRuns(runs)} at its submission, and holds its GPUs only while it runs.`;
  return {
    name: 'gpu-hours',
    title,
    caption: `GPUs of all hosts that are up, added up over time.${isBounded ? oracle : ''}`,
    policies: runs.map((run) => run.label),
    draw: (styles) => [sumsPanel(title, runs, styles, isBounded)],
  };
}

function sumsPanel(
  title: string,
  runs: readonly RunPlotData[],
  styles: SeriesStyles,
  isBounded: boolean,
): string {
  const { label, perMs } = timeAxis(runs);
  const series = (
    name: string,
    style: Series['style'],
    timeMs: Float64Array,
    gpus: Float64Array,
  ) => {
    const hours = integrateHours(timeMs, gpus);
    const points = downsampleIndexes(hours.length, 120).map((i) => ({
      x: timeMs[i]! * perMs,
      y: hours[i]!,
    }));
    return { label: name, style, points };
  };
  const lines = runs.map(({ label: name, timeline }) =>
    series(name, styles.get(name)!, timeline.timeMs, timeline.provisionedGpus),
  );
  const { timeMs, oracleGpus, demandedGpus } = runs[0]!.timeline;
  if (!runs.some((run) => run.policy === 'reservation'))
    lines.unshift(series('if reserved', RESERVED, timeMs, demandedGpus));
  if (isBounded) lines.push(series('oracle', ORACLE_STYLE, timeMs, oracleGpus));
  return drawLineChart({
    title,
    x: { label, zero: true },
    y: { label: 'GPU-hours', zero: true },
    series: lines,
  });
}

/**
 * Style of the line "if reserved", which shows the GPU-hours needed if every open session held its
 * GPUs. That line is drawn only if no plotted run uses the `reservation` policy.
 */
const RESERVED: Series['style'] = { ...ORACLE_STYLE, dash: '10 4' };
