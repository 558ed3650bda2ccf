import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import { type Trace, UNKNOWN_MB } from '../../../traces/native/trace.ts';
import type { ReplayCell, ReplaySession } from './session-player.ts';

/** The size that is assumed for a CUDA context, which a trace's `gpu_memory_mb` includes. */
export const ASSUMED_CUDA_CONTEXT_MB = 500;
/** The most of a GPU that a replayed notebook fills, because a driver never hands out all of it. */
const MAX_GPU_SHARE = 0.9;

/**
 * Sizes the tensor of each of the first `max` sessions, by `modelMb` or else by the trace.
 * `gpuMb` is the memory of the site's largest real GPU, or 0 if it has none.
 */
export function planTensorSizes(
  { sessions, shapes }: Trace,
  max: number,
  gpuMb: number,
  modelMb?: number,
): { tensorsMb: number[]; warnings: string[] } {
  const wanted = sessions.ids.slice(0, max).map((_, at) => {
    if (shapes[sessions.shape[at]!]!.gpuMillis === 0) return 0;
    const tracedMb = sessions.gpuMemoryMb?.[at] ?? UNKNOWN_MB;
    return modelMb ?? (tracedMb <= 0 ? tracedMb : Math.max(1, tracedMb - ASSUMED_CUDA_CONTEXT_MB));
  });
  const maxMb = Math.max(0, Math.floor(MAX_GPU_SHARE * gpuMb) - ASSUMED_CUDA_CONTEXT_MB);
  const unknown = wanted.filter((mb) => mb === UNKNOWN_MB).length;
  const tooLarge = wanted.filter((mb) => mb > maxMb).length;
  const warnings: string[] = [];
  if (gpuMb > 0 && unknown > 0)
    warnings.push(
      `the trace gives no GPU memory for ${pluralize(unknown, 'session')}, so none is allocated. Give a model size in the form, or with nbos replay --model-gb`,
    );
  if (tooLarge > 0)
    warnings.push(
      gpuMb === 0
        ? 'no host reports a real GPU, so cells allocate no GPU memory'
        : `the GPU memory of ${pluralize(tooLarge, 'session')} is cut to ${maxMb} MB, to fit the largest GPU`,
    );
  return { tensorsMb: wanted.map((mb) => Math.round(Math.max(0, Math.min(mb, maxMb)))), warnings };
}

/** The first `max` sessions of a trace, with submission times converted to think times. */
export function buildReplaySessions(
  trace: Trace,
  max: number,
  tensorsMb: readonly number[] = [],
): ReplaySession[] {
  const { sessions, cells, shapes } = trace;
  const gpusOf = (shape: number): number => shapes[shape]!.gpuMillis / 1000;
  const count = Math.min(max, sessions.count);
  return Array.from({ length: count }, (_, number) => {
    const openAtMs = sessions.startMs[number]!;
    let ready = openAtMs;
    const played: ReplayCell[] = [];
    for (let at = sessions.firstCell[number]!; at < sessions.firstCell[number + 1]!; at++) {
      const submit = cells.submitMs[at]!;
      const durationMs = cells.durationMs[at]!;
      const thinkMs = Math.max(0, submit - ready);
      played.push({ index: played.length, thinkMs, durationMs, gpus: gpusOf(cells.shape[at]!) });
      ready = submit + durationMs;
    }
    return {
      id: sessions.ids[number]!,
      user: trace.users[sessions.user[number]!] || sessions.ids[number]!,
      tensorMb: tensorsMb[number] ?? 0,
      openAtMs,
      cells: played,
      closeAfterMs: Math.max(0, sessions.endMs[number]! - ready),
      gpus: gpusOf(sessions.shape[number]!),
    };
  });
}

/** @throws NbosError trace-oversize for a cell that no host of the system can run */
export function assertSessionsFitHost(
  sessions: readonly ReplaySession[],
  gpusPerHost: number,
): void {
  const tooBig = sessions.find(({ gpus }) => gpus > gpusPerHost);
  if (tooBig === undefined) return;
  throw new NbosError(
    'trace-oversize',
    `session ${tooBig.id} needs ${tooBig.gpus} GPUs; the largest host has ${gpusPerHost}`,
    'Start nbos up with more --gpus-per-host, or pick other sessions.',
  );
}
