import type { ReportName } from '../../core/record/columns.ts';

/**
 * Compatibility with run folders of format version 1. Readers get the current column and field
 * names in addition to the stored ones; stored values never change. In version 1, the totals in
 * summary.csv stop at the end of the trace, and events.csv has the events reserve, unreserve,
 * commit and release.
 */

/**
 * How to read current report columns from a run folder of format version 1. Each new column maps to
 * the old columns whose maximum is its value. An empty list means that version 1 did not record the
 * value, which then reads as empty.
 *
 * Allocated GPUs are the maximum of two old columns because a policy allocated GPUs either for
 * whole sessions ("reserved") or only for running cells ("committed").
 */
export const COLUMNS_FROM_VERSION_1: Readonly<
  Record<ReportName, Readonly<Record<string, readonly string[]>>>
> = {
  'cells.csv': { user_id: [], job_id: [] },
  'sessions.csv': { moves: ['migrations'], demanded_gpu_hours: ['reserved_gpu_hours'] },
  'hosts.csv': { bound_gpu_hours: ['committed_gpu_hours'] },
  'timeline.csv': {
    allocated_gpus: ['reserved_gpus', 'committed_gpus'],
    bound_gpus: ['committed_gpus'],
  },
  'gpus.csv': {},
  'events.csv': {},
  'summary.csv': {
    trace_end_ms: ['horizon_ms'],
    done_ms: [],
    makespan_ms: [],
    allocated_gpu_hours: ['reserved_gpu_hours', 'committed_gpu_hours'],
    bound_gpu_hours: ['committed_gpu_hours'],
    trace_end_provisioned_gpu_hours: ['provisioned_gpu_hours'],
    trace_end_busy_gpu_hours: ['busy_gpu_hours'],
    trace_end_cost: ['cost'],
  },
};

type Members = Readonly<Record<string, unknown>>;

/** `source` in a run.json of version 1: where the trace came from. */
interface Version1Source {
  readonly path?: string | undefined;
  readonly import?: Members | undefined;
  readonly window?:
    | {
        readonly windowMs?: number | undefined;
        readonly fromMs?: number | undefined;
        readonly peakGpus?: number | undefined;
        readonly seed: number;
      }
    | undefined;
  /** Seed with which the trace's sessions were resampled with replacement. */
  readonly resample?: number | undefined;
}

/** `source.trace` in the present run.json, for a trace that was read from a file. */
interface TraceFile {
  readonly path: string;
  readonly format?: unknown;
  readonly import?: Members;
  readonly windowHours?: number | undefined;
  readonly fromHours?: number | undefined;
  readonly peakGpus?: number | undefined;
  readonly windowSeed?: number | undefined;
}

const HOUR_MS = 3_600_000;

/**
 * Converts the `source` field of a version 1 run.json, which says where the trace came from, to the
 * current `source.trace`. Undefined if the trace did not come from a file.
 */
function traceOfVersion1(source: Version1Source): TraceFile | undefined {
  if (typeof source.path !== 'string') return undefined;
  const { format, ...options } = source.import ?? {};
  const { windowMs, fromMs, peakGpus, seed } = source.window ?? {};
  return {
    path: source.path,
    format,
    import: options,
    ...(windowMs !== undefined && { windowHours: windowMs / HOUR_MS }),
    ...(fromMs !== undefined && { fromHours: fromMs / HOUR_MS }),
    ...(peakGpus !== undefined && { peakGpus }),
    ...(seed !== undefined && { windowSeed: seed }),
  };
}

/**
 * Upgrades a parsed run.json of version 1: converts `source` (the trace's origin) to today's
 * layout.
 */
export function upgradeRunMetadataV1<Run extends Members>(run: Run): Run {
  const source = (run['source'] ?? {}) as Version1Source;
  const trace = traceOfVersion1(source);
  if (trace === undefined) return run;
  const seed = source.resample ?? (run['config'] as Members | undefined)?.['seed'];
  return { ...run, source: { ...source, trace, seed, resample: source.resample !== undefined } };
}

/**
 * Numeric columns of version 1 that are no longer written. Releases up to 0.8.0 still wrote them,
 * and `readReport` reads them wherever a file has them.
 */
export const RETIRED_COLUMNS: Readonly<Partial<Record<ReportName, readonly string[]>>> = {
  'sessions.csv': ['migrations', 'reserved_gpu_hours'],
  'hosts.csv': ['committed_gpu_hours'],
  'timeline.csv': ['reserved_gpus', 'committed_gpus'],
  'summary.csv': [
    'horizon_ms',
    'drained_ms',
    'reserved_gpu_hours',
    'committed_gpu_hours',
    'provisioned_gpu_hours_drained',
    'committed_gpu_hours_drained',
    'busy_gpu_hours_drained',
  ],
};
