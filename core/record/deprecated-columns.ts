import { type Column, REPORTS, type ReportName } from './columns.ts';

/** A column that reports still have, because programs of users read it. */
export interface DeprecatedColumn extends Column {
  /** The column of the same report that new programs should read. */
  readonly use: string;
}

function deprecated(name: string, use: string, meaning: string): DeprecatedColumn {
  const kind = name === 'migrations' || name.endsWith('_ms') ? 'integer' : 'number';
  return { name, kind, meaning, use };
}

function renamed(name: string, use: string): DeprecatedColumn {
  return deprecated(name, use, `the same as ${use}`);
}

/** The deprecated columns of each report. `sim/record/deprecated.ts` computes their values. */
export const DEPRECATED_COLUMNS: Readonly<Record<ReportName, readonly DeprecatedColumn[]>> = {
  'cells.csv': [],
  'sessions.csv': [
    renamed('migrations', 'moves'),
    renamed('reserved_gpu_hours', 'demanded_gpu_hours'),
  ],
  'hosts.csv': [renamed('committed_gpu_hours', 'bound_gpu_hours')],
  'timeline.csv': [
    deprecated(
      'reserved_gpus',
      'allocated_gpus',
      'allocated_gpus under a policy that commits GPUs at placement, else 0',
    ),
    renamed('committed_gpus', 'bound_gpus'),
  ],
  'gpus.csv': [],
  'events.csv': [],
  'summary.csv': [
    deprecated(
      'horizon_ms',
      'trace_end_ms',
      'end of the trace without the cells that run past it, or the cut',
    ),
    renamed('drained_ms', 'done_ms'),
    deprecated(
      'reserved_gpu_hours',
      'allocated_gpu_hours',
      'allocated GPU-hours until horizon_ms under a policy that commits GPUs at placement, else 0',
    ),
    deprecated('committed_gpu_hours', 'bound_gpu_hours', 'bound GPU-hours until horizon_ms'),
    renamed('provisioned_gpu_hours_drained', 'provisioned_gpu_hours'),
    renamed('committed_gpu_hours_drained', 'bound_gpu_hours'),
    renamed('busy_gpu_hours_drained', 'busy_gpu_hours'),
  ],
};

/**
 * All columns of a report's file. Programs may read columns by position, so the deprecated columns
 * keep their place after the last column of release 0.2.0, and newer columns follow them.
 */
export function columnsInFile(report: ReportName): readonly Column[] {
  const columns: readonly Column[] = REPORTS[report];
  const at =
    report === 'summary.csv'
      ? columns.findIndex(({ name }) => name === 'suspensions') + 1
      : columns.length;
  return columns.toSpliced(at, 0, ...DEPRECATED_COLUMNS[report]);
}
