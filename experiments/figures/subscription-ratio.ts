import { drawLineChart } from './drawing/line-chart.ts';
import type { SeriesStyles } from './drawing/series-styles.ts';
import type { Figure } from './figure.ts';
import { downsampleMeans, type RunPlotData, timeAxis } from './run-plot-data.ts';

/**
 * Plots each run's subscription ratio (GPUs promised to kernels over GPUs provisioned) over time,
 * and the limit above which the scheduler refuses a placement.
 */
export function subscriptionFigure(runs: readonly RunPlotData[]): Figure {
  const title = 'Subscription ratio over time';
  const { label, perMs } = timeAxis(runs);
  const panel = (
    styles: SeriesStyles,
    heading: string,
    column: 'subscriptionRatio' | 'subscriptionLimit',
  ) =>
    drawLineChart({
      title,
      heading,
      x: { label, zero: true },
      y: { label: 'ratio (no unit)', zero: true },
      curve: 'step-after',
      series: runs.map((run) => ({
        label: run.label,
        style: styles.get(run.label)!,
        points: downsampleMeans(run.timeline.timeMs, run.timeline[column]).map((point) => ({
          x: point.x * perMs,
          y: point.y,
        })),
      })),
    });
  return {
    name: 'subscription',
    title,
    caption:
      'GPUs that placed replicas subscribe to, divided by GPUs provisioned × replicas of a kernel. Above 1, hosts have promised more GPUs than they have. The limit is demanded / busy GPUs, smoothed and capped: a placement that would exceed it is refused. ' +
      'Policies whose containers end with each cell are left out.',
    policies: runs.map((run) => run.label),
    draw: (styles) => [
      panel(styles, 'Subscription ratio', 'subscriptionRatio'),
      panel(styles, 'Limit for placements', 'subscriptionLimit'),
    ],
  };
}
