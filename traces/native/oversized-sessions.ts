import type { HostType } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { fitsIn, type ResourceVector, resourceVector } from '../../core/state/resources.ts';
import { type ImportNoteList, percentText, totalCellGpuMillisMs } from './import-notes.ts';
import type { Trace } from './trace.ts';
import { TraceBuilder } from './trace-builder.ts';
import { cellInputOf } from './trace-copy.ts';

/** What to do with a cell that needs more resources than any host has; see `fitToHosts`. */
export type OversizePolicy = 'error' | 'drop' | 'clip' | 'spread';

const MILLIS = 1_000;

type Shape = Readonly<ResourceVector>;

/**
 * Handles cells and sessions that need more resources than any host has. `policy` 'error' throws,
 * 'drop' and 'spread' remove such cells, and 'clip' shrinks their requests to the largest host.
 * Under 'error' and 'spread', a request is kept if `spreads` says that it can span several hosts.
 *
 * A session is removed if all its cells are; an oversized session request is reduced to what the
 * remaining cells need. Reports the affected cells and GPU-hours in `notes`. Returns the same trace
 * if everything fits.
 * @throws NbosError trace-oversize under 'error'
 */
export function fitToHosts(
  trace: Trace,
  hosts: readonly HostType[],
  policy: OversizePolicy,
  notes: ImportNoteList,
  spreads: (shape: Shape) => boolean = () => false,
): Trace {
  const maySpread = policy === 'error' || policy === 'spread';
  const capacities = hosts.map((h) =>
    resourceVector(h.cpuMillis, h.memoryMb, Math.round(h.gpus * MILLIS), h.vramMb),
  );
  const fits = trace.shapes.map(
    (shape) => capacities.some((host) => fitsIn(shape, host)) || (maySpread && spreads(shape)),
  );
  if (fits.every((fit) => fit)) return trace;
  const largest = capacities.reduce((a, b) => (b.gpuMillis > a.gpuMillis ? b : a));
  if (policy === 'error') throw refusal(trace, fits, largest);
  const clipped = trace.shapes.map((shape, i) => (fits[i] ? shape : clip(shape, largest)));
  return rebuild(trace, fits, clipped, policy === 'clip' ? 'clip' : 'drop', notes);
}

function clip(shape: Shape, host: Shape): Shape {
  return resourceVector(
    Math.min(shape.cpuMillis, host.cpuMillis),
    Math.min(shape.memoryMb, host.memoryMb),
    Math.min(shape.gpuMillis, host.gpuMillis),
    Math.min(shape.vramMb, host.vramMb),
  );
}

function describe(v: Shape): string {
  return `${v.gpuMillis / MILLIS} GPUs, ${v.cpuMillis / MILLIS} cores, ${v.memoryMb} MB, ${v.vramMb} MB VRAM`;
}

const SPREADING =
  'A kernel stays on one host. Policies with a container for each cell, such as batch-fcfs, ' +
  'spread a job over several if --hosts are enough. ';

function refusal(trace: Trace, fits: readonly boolean[], largest: Shape): NbosError {
  const { sessions, cells, shapes } = trace;
  let count = 0;
  let place = '';
  let work = 0;
  let hasMoreGpus = false;
  for (let s = 0; s < sessions.count; s++) {
    for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
      const shape = cells.shape[c]!;
      if (fits[shape]) continue;
      work += shapes[shape]!.gpuMillis * cells.durationMs[c]!;
      if (count++ > 0) continue;
      hasMoreGpus = shapes[shape]!.gpuMillis > largest.gpuMillis;
      const name = `cell ${c - sessions.firstCell[s]!} of session "${sessions.ids[s]!}"`;
      place = `${name} needs ${describe(shapes[shape]!)}`;
    }
  }
  if (count === 0) {
    const s = sessions.shape.findIndex((shape) => !fits[shape]);
    place = `session "${sessions.ids[s]!}" claims ${describe(shapes[sessions.shape[s]!]!)}`;
  }
  return new NbosError(
    'trace-oversize',
    `${trace.name}: ${place}; the largest host has ${describe(largest)}` +
      (count > 1
        ? ` (${count} such cells, ${percentText(work / Math.max(1, totalCellGpuMillisMs(trace)))} of the GPU-hours)`
        : ''),
    `${hasMoreGpus ? SPREADING : ''}Use larger hosts, --oversize drop or --oversize clip.`,
  );
}

function rebuild(
  trace: Trace,
  fits: readonly boolean[],
  clipped: readonly Shape[],
  policy: 'drop' | 'clip',
  notes: ImportNoteList,
): Trace {
  const { sessions, cells, shapes } = trace;
  const builder = new TraceBuilder();
  let count = 0;
  let lost = 0;
  let first = '';
  let goneSessions = 0;
  for (let s = 0; s < sessions.count; s++) {
    const from = sessions.firstCell[s]!;
    const to = sessions.firstCell[s + 1]!;
    const kept: number[] = [];
    for (let c = from; c < to; c++) {
      const shape = cells.shape[c]!;
      if (policy === 'clip' || fits[shape]) kept.push(c);
      if (fits[shape]) continue;
      if (count++ === 0) first = `cell ${c - from} of session "${sessions.ids[s]!}"`;
      const after = policy === 'clip' ? clipped[shape]!.gpuMillis : 0;
      lost += (shapes[shape]!.gpuMillis - after) * cells.durationMs[c]!;
    }
    const own = sessions.shape[s]!;
    const emptied = kept.length === 0 && (to > from || !fits[own]);
    if (policy === 'drop' && emptied) {
      goneSessions++;
      continue;
    }
    // Keep the session's resource request if it fits a host; otherwise let the builder derive the
    // request from the remaining cells.
    const shape = fits[own] || kept.length === 0 ? clipped[own] : undefined;
    copySession(trace, builder, { s, kept, clipped, shape });
  }
  const done = policy === 'clip' ? 'clipped' : 'dropped';
  if (count > 0)
    notes.add(`oversize-${done}`, 'cells that need more than any host has', first, count);
  notes.concerns(`oversize-${done}`, done, lost);
  if (goneSessions > 0)
    notes.add(
      'oversize-sessions-dropped',
      'dropped: sessions all of whose cells need more than any host has',
      first,
      goneSessions,
    );
  const { name, source, licence, endMs, originMs } = trace;
  const fitted = builder.build({ name, source, licence, endMs, originMs });
  notes.weigh(fitted);
  return fitted;
}

interface Copy {
  readonly s: number;
  readonly kept: readonly number[];
  readonly clipped: readonly Shape[];
  readonly shape: Shape | undefined;
}

function copySession(trace: Trace, builder: TraceBuilder, { s, kept, clipped, shape }: Copy): void {
  const { sessions, cells } = trace;
  const session = builder.addSession({
    id: sessions.ids[s]!,
    startMs: sessions.startMs[s]!,
    endMs: sessions.endMs[s]!,
    gpuType: trace.gpuTypes[sessions.gpuType[s]!]!,
    user: trace.users[sessions.user[s]!]!,
    gpuMemoryMb: sessions.gpuMemoryMb?.[s],
    recordedJob: sessions.recordedJobs?.[s],
    ...(shape ? { shape } : {}),
  });
  for (const c of kept)
    builder.addCell({ ...cellInputOf(trace, c, session), shape: clipped[cells.shape[c]!]! });
}
