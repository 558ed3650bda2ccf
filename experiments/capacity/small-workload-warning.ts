import { formatDuration } from '../../core/config/duration.ts';
import type { Trace } from '../../traces/native/trace.ts';
import type { ServiceLevelTarget } from './service-level-target.ts';

/**
 * Shortest recorded workload for a reliable capacity plan: a week, because load has a weekly cycle.
 */
const MIN_MS = 7 * 86_400_000;
/**
 * Fewest notebooks for a reliable capacity plan, which resamples the workload notebook by notebook.
 */
const MIN_NOTEBOOKS = 30;
/** Fewest cells that must lie above the target's percentile for that percentile to be reliable. */
const MIN_IN_TAIL = 10;

/** A warning if the recorded workload is too small for a reliable capacity plan; otherwise ''. */
export function smallWorkloadWarning(
  { notebooks, cells, ms }: { notebooks: number; cells: number; ms: number },
  { measure }: Pick<ServiceLevelTarget, 'measure'>,
  unit: 'job' | 'cell' = 'cell',
): string {
  const digits = /\.p(\d+)$/.exec(measure)?.[1];
  const tailShare = 1 - Number(`0.${digits ?? 5}`);
  const minCells = Math.max(
    Math.round(MIN_IN_TAIL / tailShare),
    unit === 'job' ? MIN_NOTEBOOKS : 0,
  );
  const purpose = digits ? ` to measure the slowest ${Number((100 * tailShare).toFixed(1))} %` : '';
  const lacks = [
    ms < MIN_MS ? `a week, not ${formatDuration(ms)}` : '',
    unit === 'cell' && notebooks < MIN_NOTEBOOKS
      ? `${MIN_NOTEBOOKS} notebooks, not ${notebooks}`
      : '',
    cells < minCells ? `${minCells} ${unit}s${purpose}, not ${cells}` : '',
  ].filter(Boolean);
  if (lacks.length === 0) return '';
  return `the record is too small to size a cluster. It takes at least ${lacks.join('; ')}.`;
}

/** A trace shows contention only if this share of its notebooks opened while another was open. */
const MIN_TOGETHER_SHARE = 0.25;

export const NO_NOTEBOOK_OVERLAP_WARNING =
  'these notebooks were seldom or never open together, so they do not show how many people a server carries. Record a busy week of your site with nbos trace recorder, or try your numbers with nbos demo --server.';

/** Whether the notebooks ran one after another, as those of one person or of a collection do. */
export function notebooksNeverOverlap({ sessions: { count, startMs, endMs } }: Trace): boolean {
  let together = 0;
  let openUntil = Number.NEGATIVE_INFINITY;
  for (let session = 0; session < count; session++) {
    if (startMs[session]! < openUntil) together++;
    openUntil = Math.max(openUntil, endMs[session]!);
  }
  return together < MIN_TOGETHER_SHARE * count;
}
