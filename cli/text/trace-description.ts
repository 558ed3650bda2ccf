import { formatPercent } from '../../core/number-text.ts';
import { DESCRIBED_QUANTILES, type TraceDescription } from '../../traces/inspect/describe.ts';
import { formatShortNumber, textTable } from '../../util/text/text-table.ts';

/** Formats a trace's statistics for a terminal. The text ends with a newline. */
export function traceDescriptionText(d: TraceDescription): string {
  const header = [
    'measure',
    'unit',
    'mean',
    ...DESCRIBED_QUANTILES.map((p) => `p${p * 100}`),
    'max',
  ];
  const rows = d.distributions.map((row) => [
    row.measure,
    row.unit,
    row.mean,
    ...row.quantiles,
    row.max,
  ]);
  const { minute, hour, day } = d.dispersion;
  const lines = [
    `${d.name}: ${formatShortNumber(d.sessions)} sessions (${d.sessionsWithoutCells} without cells), ` +
      `${formatShortNumber(d.cells)} cells, ${formatShortNumber(d.hours)} h`,
    `source: ${d.source}`,
    '',
    textTable(header, rows),
    `GPUs: ${gpuShareText(d)} of the cells; ${formatPercent(d.gpuChangeShare)} of the sessions change the number`,
    `GPU-hours: ${formatShortNumber(Math.round(d.busyGpuHours))} busy, ` +
      `${formatShortNumber(Math.round(d.wholeHostGpuHours))} on whole hosts, ` +
      `${formatShortNumber(Math.round(d.reservedGpuHours))} reserved ` +
      `(${formatPercent(d.busyGpuHours / d.reservedGpuHours)} of them busy)`,
    `the longest 1 % of the cells hold ${formatPercent(d.topPercentShare)} of the run time`,
    `mean gap by session size (quarters, to p90, top tenth): ${d.meanGapBySize
      .map(formatShortNumber)
      .join(' / ')} min`,
    `dispersion of submissions (1 is Poisson): ${formatShortNumber(minute)} by minute, ` +
      `${formatShortNumber(hour)} by hour, ${formatShortNumber(day)} by day`,
  ];
  if (d.load)
    lines.push(
      `on ${d.load.hosts} hosts x ${d.load.gpusPerHost} GPUs: ${formatPercent(d.load.busyShare)} busy ` +
        `(peak ${formatPercent(d.load.peakBusyShare)}), ${formatPercent(d.load.reservedShare)} reserved ` +
        `(peak ${formatPercent(d.load.peakReservedShare)})`,
    );
  for (const warning of d.warnings) lines.push(`warning: ${warning.code}: ${warning.message}`);
  return `${lines.join('\n')}\n`;
}

const MAX_GPU_COUNTS = 6;

/**
 * Formats what percentage of the cells request each number of GPUs. Only the most common numbers
 * are listed; the rest are summed in one entry.
 */
function gpuShareText({ gpuShares }: TraceDescription): string {
  const common = new Set([...gpuShares].sort((a, b) => b.share - a.share).slice(0, MAX_GPU_COUNTS));
  const named = gpuShares.filter((entry) => common.has(entry));
  const parts = named.map(({ gpus, share }) => `${gpus} in ${formatPercent(share)}`);
  const rest = gpuShares.reduce((sum, e) => (common.has(e) ? sum : sum + e.share), 0);
  if (rest > 0) parts.push(`other numbers in ${formatPercent(rest)}`);
  return parts.join(', ') || 'none in any';
}
