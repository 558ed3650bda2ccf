import { resolve } from 'node:path';
import type { PartialConfig } from '../../core/config/options.ts';
import {
  buildTrace,
  type FileTrace,
  loadTraceFile,
  type TraceSpec,
} from '../../experiments/matrix/trace-source.ts';
import type { RecordedSite } from '../../traces/formats/dcgm-hardware.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';
import { getNumber, type ParsedArguments } from '../arguments.ts';
import { withReadProgressBar } from './actions.ts';
import { importOptionsFromFlags, samplingOptionsFromFlags } from './flags.ts';
import { recordedClusterOptions } from './host-fit-check.ts';

const HOUR_MS = 3_600_000;

/**
 * Builds a trace specification from the flags. `--seed` seeds the choice of window and sessions.
 */
export function traceSpecFromFlags(given: ParsedArguments, path: string): FileTrace {
  const { format, ...options } = importOptionsFromFlags(given);
  const { windowMs, fromMs, peakGpus, seed } = samplingOptionsFromFlags(
    given,
    getNumber(given, 'seed') ?? 1,
  );
  const metrics = options['gpuMetrics'];
  const isCut = windowMs !== undefined || peakGpus !== undefined;
  return {
    path: resolve(path),
    format,
    import: typeof metrics === 'string' ? { ...options, gpuMetrics: resolve(metrics) } : options,
    ...(windowMs !== undefined && { windowHours: windowMs / HOUR_MS }),
    ...(fromMs !== undefined && { fromHours: fromMs / HOUR_MS }),
    ...(peakGpus !== undefined && { peakGpus }),
    ...(isCut && { windowSeed: seed }),
  };
}

/**
 * A loaded trace, with the importer's notes and what is known about the cluster that it came from.
 */
export interface TraceWithOrigin {
  readonly trace: Trace;
  readonly notes: readonly ImportNote[];
  /** simulator options for the hosts on which the trace was recorded; empty if they are unknown */
  readonly recordedOn: PartialConfig;
  readonly site: RecordedSite | undefined;
}

/**
 * Loads or generates the trace that `source` specifies, including changes such as a time window.
 * Shows a progress bar while reading a file.
 */
export async function loadTraceFromSpec(
  given: ParsedArguments,
  source: TraceSpec,
  { seed, resample } = { seed: 1, resample: false },
): Promise<TraceWithOrigin> {
  const file =
    'path' in source
      ? await withReadProgressBar(given, (bar) => loadTraceFile(source, bar))
      : undefined;
  const trace = await buildTrace(source, seed, resample);
  const recordedOn = recordedClusterOptions(file?.hostTypes);
  return { trace, notes: file?.notes ?? [], recordedOn, site: file?.site };
}
