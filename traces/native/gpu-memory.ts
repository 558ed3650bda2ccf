import { pluralize } from '../../core/number-text.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';
import { traceHash } from './columns-file-format.ts';
import { type Trace, UNKNOWN_MB } from './trace.ts';

/** Far more than any GPU has. A larger value in a file is probably in bytes. */
export const MAX_GPU_MEMORY_MB = 1e7;

/** The GPU memory of the sessions for which the trace gives it, in MB, smallest first. */
export function sortedSessionGpuMemoryMb({ sessions }: Trace): number[] {
  return (sessions.gpuMemoryMb ?? []).filter((mb) => mb !== UNKNOWN_MB).sort((a, b) => a - b);
}

/** Describes the sizes that a trace gives: "0.5 to 14 GB in 17 sessions"; '' if it gives none. */
export function gpuMemoryText(trace: Trace): string {
  const known = sortedSessionGpuMemoryMb(trace);
  if (known.length === 0) return '';
  const ends = new Set([known[0]!, known.at(-1)!].map((mb) => formatShortNumber(mb / 1000)));
  const of = known.length < trace.sessions.count ? `${formatShortNumber(known.length)} of ` : '';
  return `${[...ends].join(' to ')} GB in ${of}${pluralize(trace.sessions.count, 'session')}`;
}

/** The trace with each session's known GPU memory multiplied by `factor`. */
export function scaleGpuMemory(trace: Trace, factor: number): Trace {
  const scaled = (mb: number): number => (mb === UNKNOWN_MB ? mb : Math.round(factor * mb));
  const gpuMemoryMb = trace.sessions.gpuMemoryMb?.map(scaled);
  if (gpuMemoryMb === undefined) return trace;
  const changed = { ...trace, sessions: { ...trace.sessions, gpuMemoryMb } };
  return { ...changed, hash: traceHash(changed) };
}
