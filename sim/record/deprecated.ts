import type { Policy } from '../../core/policies/policy.ts';
import { REPORTS, type ReportName } from '../../core/record/columns.ts';
import { DEPRECATED_COLUMNS } from '../../core/record/deprecated-columns.ts';
import type { Totals } from '../../core/state/totals.ts';
import type { CsvValue } from '../../traces/files/csv.ts';
import type { Trace } from '../../traces/native/trace.ts';

const GPU_MS_PER_HOUR = 1000 * 3_600_000;

/** For each deprecated column of a report, the position of the column that replaces it. */
function successorsIn(report: ReportName): number[] {
  const columns = REPORTS[report];
  return DEPRECATED_COLUMNS[report].map(({ use }) => columns.findIndex(({ name }) => name === use));
}

const SUCCESSORS = {
  'sessions.csv': successorsIn('sessions.csv'),
  'hosts.csv': successorsIn('hosts.csv'),
  'timeline.csv': successorsIn('timeline.csv'),
};
const RESERVED_GPUS =
  REPORTS['timeline.csv'].length +
  DEPRECATED_COLUMNS['timeline.csv'].findIndex(({ name }) => name === 'reserved_gpus');

/** Appends the values of a report's deprecated columns to `row`, and returns it. */
export function withDeprecated(
  report: keyof typeof SUCCESSORS,
  policy: Policy,
  row: CsvValue[],
): CsvValue[] {
  for (const position of SUCCESSORS[report]) row.push(row[position]);
  if (report === 'timeline.csv' && !reserves(policy)) row[RESERVED_GPUS] = 0;
  return row;
}

function reserves(policy: Policy): boolean {
  return policy.commit === 'placement';
}

/** The moment up to which the deprecated sums of summary.csv count. */
export function horizonOf(trace: Trace, traceEndMs: number): number {
  return Math.min(trace.endMs, traceEndMs);
}

/** The deprecated columns of summary.csv, by name. */
export function deprecatedSummary(
  summary: Readonly<Record<string, string | number>>,
  policy: Policy,
  horizonMs: number,
  atHorizon: Totals,
): Record<string, string | number> {
  const computed: Record<string, number> = {
    horizon_ms: horizonMs,
    reserved_gpu_hours: reserves(policy) ? atHorizon.allocatedGpuMs / GPU_MS_PER_HOUR : 0,
    committed_gpu_hours: atHorizon.boundGpuMs / GPU_MS_PER_HOUR,
  };
  return Object.fromEntries(
    DEPRECATED_COLUMNS['summary.csv'].map(({ name, use }) => [
      name,
      computed[name] ?? summary[use]!,
    ]),
  );
}
