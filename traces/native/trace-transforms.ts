import { formatDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { seededGenerator, type UniformGenerator } from '../random.ts';
import { openSessionsOverTime } from './gaps-and-busy-shares.ts';
import type { Trace } from './trace.ts';
import { TraceBuilder } from './trace-builder.ts';
import { TraceCopy } from './trace-copy.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
/** When a session is split, each later part opens this long before its first cell by default. */
const START_PAD_MS = 2 * MINUTE_MS;

/**
 * Cuts the window [fromMs, toMs) out of a trace, and shifts `fromMs` to time 0. Every session open
 * in the window is kept, even if idle, with its resource request and the cells submitted in the
 * window. The remainder of a cell that is running at `fromMs` is submitted at 0, unless `begun` is
 * 'dropped'. A cell still running at `toMs` is cut there; otherwise one long cell could keep hosts
 * up for days after the window.
 *
 * @throws NbosError trace-unreachable when the window is not inside the trace or holds no session
 */
export function cutTraceWindow(
  trace: Trace,
  fromMs: number,
  toMs: number,
  begun: Begun = 'kept',
): Trace {
  if (!(fromMs >= 0 && toMs > fromMs && toMs <= trace.endMs))
    throw new NbosError(
      'trace-unreachable',
      `the window from ${hours(fromMs)} to ${hours(toMs)} is not inside the ` +
        `trace "${trace.name}" of ${hours(trace.endMs)}`,
      'Choose a shorter or earlier window.',
    );
  return copyWindow(trace, fromMs, toMs, sessionsOpenIn(trace, fromMs, toMs), begun);
}

/** Whether a time window cut from a trace includes the cells already running at its start. */
type Begun = 'kept' | 'dropped';

/** Options of `sample`: which time window to cut from a trace, and how many sessions to keep. */
export interface SampleRequest {
  /** length of the time window to cut from the trace; default: the whole trace */
  readonly windowMs?: number | undefined;
  /** time in the trace at which the window starts; default: a random whole minute */
  readonly fromMs?: number | undefined;
  /** limit on the GPUs that the sampled sessions may reserve at the same time; default: none */
  readonly peakGpus?: number | undefined;
  readonly seed: number;
  readonly begun?: Begun;
}

/**
 * A window of a trace with as many sessions as stay within `peakGpus`: sessions are drawn in random
 * order until the next would lift the peak of reserved GPUs above it.
 *
 * @throws NbosError trace-unreachable when not one session fits, or the window is too long
 */
export function sample(trace: Trace, request: SampleRequest): Trace {
  const { windowMs = trace.endMs, peakGpus } = request;
  const slackMin = Math.floor((trace.endMs - windowMs) / MINUTE_MS);
  const place = seededGenerator(request.seed, 'window');
  const fromMs = request.fromMs ?? Math.floor(place() * (Math.max(0, slackMin) + 1)) * MINUTE_MS;
  const window = cutTraceWindow(trace, fromMs, fromMs + windowMs, request.begun);
  if (peakGpus === undefined) return window;
  const order = shuffledSessions(window, seededGenerator(request.seed, 'sessions'));
  const kept = longestWithin(window, order, peakGpus * 1000);
  if (kept === 0)
    throw new NbosError(
      'trace-unreachable',
      `no session of trace "${trace.name}" reserves at most ${peakGpus} GPUs`,
      'Allow a higher peak.',
    );
  return copyWindow(window, 0, window.endMs, order.subarray(0, kept).sort());
}

/** The most GPUs that the sessions of a trace reserve at one moment. */
export function peakReservedGpus(trace: Trace): number {
  return peakGpuMillis(trace) / 1000;
}

/**
 * A bootstrap of a trace: as many sessions, drawn with replacement, at their own times; the second
 * and later copies of a session have the ids `id#2`, `id#3` …
 */
export function resample(trace: Trace, seed: number): Trace {
  const uniform = seededGenerator(seed, 'resample');
  const copies = new Uint32Array(trace.sessions.count);
  for (let k = 0; k < copies.length; k++) copies[Math.floor(uniform() * copies.length)]!++;
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let s = 0; s < copies.length; s++) {
    for (let k = 1; k <= copies[s]!; k++) {
      copy.session(s, k === 1 ? {} : { id: `${trace.sessions.ids[s]}#${k}` });
    }
  }
  return copy.build(`bootstrap with seed ${seed}`, trace.endMs);
}

/**
 * Multiplies every think time (the pause between two cells of a session) by `factor`, rounded to
 * ms. The idle time before a session's first cell and after its last cell is unchanged, and so are
 * overlaps of cells. The new trace ends with its last session.
 */
export function scaleGaps(trace: Trace, factor: number): Trace {
  requirePositive('gap factor', factor);
  const { sessions, cells } = trace;
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let s = 0; s < sessions.count; s++) {
    const from = sessions.firstCell[s]!;
    const to = sessions.firstCell[s + 1]!;
    let shiftMs = 0;
    const shifts = new Float64Array(to - from);
    for (let c = from + 1; c < to; c++) {
      const think = cells.submitMs[c]! - cells.submitMs[c - 1]! - cells.durationMs[c - 1]!;
      if (think > 0) shiftMs += Math.round(think * factor) - think;
      shifts[c - from] = shiftMs;
    }
    copy.session(s, {
      endMs: sessions.endMs[s]! + shiftMs,
      submitMs: (c) => cells.submitMs[c]! + shifts[c - from]!,
    });
  }
  return copy.build(`think times x ${factor}`);
}

/**
 * Makes sessions arrive `rate` times as fast, by dividing each session's start by `rate`. Within a
 * session, all run times and pauses stay as they are. The new trace ends with its last session.
 */
export function scaleArrivals(trace: Trace, rate: number): Trace {
  requirePositive('arrival rate', rate);
  if (rate === 1) return trace;
  const { sessions } = trace;
  // The log's waits are those of another load.
  const cells = { ...trace.cells, recordedWaitMs: undefined };
  const copy = new TraceCopy({ ...trace, cells }, new TraceBuilder());
  for (let s = 0; s < sessions.count; s++) {
    const startMs = Math.round(sessions.startMs[s]! / rate);
    const shiftMs = startMs - sessions.startMs[s]!;
    copy.session(s, {
      startMs,
      endMs: sessions.endMs[s]! + shiftMs,
      submitMs: (c) => cells.submitMs[c]! + shiftMs,
    });
  }
  return copy.build(`arrival rate x ${rate}`);
}

/** Options of `splitSessions`: where to split a notebook session into shorter sessions. */
export interface SplitRequest {
  /** split where the session was idle for longer than this; default never */
  readonly gapMs?: number | undefined;
  /** split a session wherever a cell uses a different number of GPUs than the previous cell */
  readonly onGpuChange?: boolean | undefined;
  /** the session after a split opens this long before its first cell; default 2 minutes */
  readonly startPadMs?: number | undefined;
  /** the session before a split closes this long after its last cell ends; default 0 */
  readonly endPadMs?: number | undefined;
}

/**
 * Splits sessions into parts with the ids `id.1`, `id.2` … Each part after the first opens
 * `startPadMs` before its first cell, but not before the previous cell ends. Each part but the last
 * closes `endPadMs` after its last cell ends. A part requests the maximum resources of its own
 * cells, unless the session requested more than its cells need: then every part keeps that request.
 */
export function splitSessions(trace: Trace, request: SplitRequest): Trace {
  const { sessions } = trace;
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let s = 0; s < sessions.count; s++) {
    const cuts = cutsOf(trace, s, request);
    if (cuts.length === 0) copy.session(s, {});
    else copyParts(trace, copy, s, cuts, request);
  }
  const cut = [
    ...(request.gapMs === undefined ? [] : [`idle > ${request.gapMs / HOUR_MS} h`]),
    ...(request.onGpuChange ? ['GPU changes'] : []),
  ];
  return copy.build(cut.length > 0 ? `cut at ${cut.join(' and ')}` : '', trace.endMs);
}

/** Closes every session `endPadMs` later; the trace ends no earlier than before. */
export function extendSessionEnds(trace: Trace, endPadMs: number): Trace {
  const copy = new TraceCopy(trace, new TraceBuilder());
  for (let s = 0; s < trace.sessions.count; s++) {
    copy.session(s, { endMs: trace.sessions.endMs[s]! + endPadMs });
  }
  return copy.build(endPadMs > 0 ? `ends + ${formatDuration(endPadMs)}` : '', trace.endMs);
}

function sessionsOpenIn(trace: Trace, fromMs: number, toMs: number): Uint32Array {
  const { count, startMs, endMs } = trace.sessions;
  return Uint32Array.from({ length: count }, (_, s) => s).filter(
    (s) =>
      startMs[s]! < toMs &&
      (endMs[s]! > fromMs || (startMs[s] === endMs[s] && startMs[s]! >= fromMs)),
  );
}

/**
 * Copies the window [fromMs, toMs) of a trace into a new trace that starts at time 0. `kept` lists
 * the indexes of the sessions to copy, in ascending order.
 */
export function copyWindow(
  trace: Trace,
  fromMs: number,
  toMs: number,
  kept: ArrayLike<number>,
  begun: Begun = 'kept',
): Trace {
  const { sessions, cells } = trace;
  if (kept.length === 0)
    throw new NbosError(
      'trace-unreachable',
      `no session of trace "${trace.name}" is open between ${hours(fromMs)} and ${hours(toMs)}`,
      'Choose another window.',
    );
  const copy = new TraceCopy(trace, new TraceBuilder());
  const lastMs = toMs < trace.endMs ? toMs : Number.POSITIVE_INFINITY;
  const startOf = (c: number): number => Math.max(fromMs, cells.submitMs[c]!);
  const endOf = (c: number): number => cells.submitMs[c]! + cells.durationMs[c]!;
  const isIn = (c: number): boolean =>
    cells.submitMs[c]! >= fromMs || (begun === 'kept' && endOf(c) > fromMs);
  for (let k = 0; k < kept.length; k++) {
    const s = kept[k]!;
    const from = sessions.firstCell[s]!;
    let to = sessions.firstCell[s + 1]!;
    while (to > from && cells.submitMs[to - 1]! >= toMs) to--;
    copy.session(s, {
      startMs: Math.max(0, sessions.startMs[s]! - fromMs),
      endMs: Math.min(toMs, sessions.endMs[s]!) - fromMs,
      from,
      to,
      skips: (c) => !isIn(c),
      submitMs: (c) => startOf(c) - fromMs,
      durationMs: (c) => Math.min(endOf(c), lastMs) - startOf(c),
      keepShape: true,
    });
  }
  const whole = fromMs === 0 && toMs === trace.endMs;
  const what = `${kept.length} sessions of the window from ${fromMs} to ${toMs} ms`;
  return copy.build(whole ? `${kept.length} sessions of it` : what, toMs - fromMs, fromMs);
}

function shuffledSessions(trace: Trace, uniform: UniformGenerator): Uint32Array {
  const order = Uint32Array.from({ length: trace.sessions.count }, (_, s) => s);
  for (let i = order.length - 1; i > 0; i--) {
    const j = Math.floor(uniform() * (i + 1));
    [order[i], order[j]] = [order[j]!, order[i]!];
  }
  return order;
}

function peakGpuMillis(trace: Trace, only?: ArrayLike<number>): number {
  let peak = 0;
  for (const gpuMillis of openSessionsOverTime(trace, only).gpuMillis)
    peak = Math.max(peak, gpuMillis);
  return peak;
}

/**
 * Length of the longest prefix of the sessions in `order` that never reserves more than `limit`
 * milli-GPUs at once.
 */
function longestWithin(trace: Trace, order: Uint32Array, limit: number): number {
  let low = 0;
  let high = order.length;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if (peakGpuMillis(trace, order.subarray(0, middle)) <= limit) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Indexes of the cells before which session `s` must be split. */
function cutsOf(trace: Trace, s: number, { gapMs, onGpuChange }: SplitRequest): number[] {
  const { sessions, cells, shapes } = trace;
  const cuts: number[] = [];
  let replyMs = 0;
  for (let c = sessions.firstCell[s]!; c < sessions.firstCell[s + 1]!; c++) {
    if (c > sessions.firstCell[s]!) {
      const idle = gapMs !== undefined && cells.submitMs[c]! - replyMs > gapMs;
      const gpus = shapes[cells.shape[c]!]!.gpuMillis;
      const changed = onGpuChange && gpus !== shapes[cells.shape[c - 1]!]!.gpuMillis;
      if (idle || changed) cuts.push(c);
    }
    replyMs = Math.max(replyMs, cells.submitMs[c]! + cells.durationMs[c]!);
  }
  return cuts;
}

function copyParts(
  trace: Trace,
  copy: TraceCopy,
  s: number,
  cuts: readonly number[],
  { startPadMs = START_PAD_MS, endPadMs = 0 }: SplitRequest,
): void {
  const { sessions, cells } = trace;
  const bounds = [sessions.firstCell[s]!, ...cuts, sessions.firstCell[s + 1]!];
  const keepShape = copy.claimsMore(s);
  let startMs = sessions.startMs[s]!;
  let replyMs = startMs;
  for (let k = 0; k + 1 < bounds.length; k++) {
    const [from, to] = [bounds[k]!, bounds[k + 1]!];
    for (let c = from; c < to; c++) {
      replyMs = Math.max(replyMs, cells.submitMs[c]! + cells.durationMs[c]!);
    }
    const id = `${sessions.ids[s]}.${k + 1}`;
    if (k + 2 === bounds.length) {
      copy.session(s, { id, startMs, endMs: sessions.endMs[s]!, from, to, keepShape });
      return;
    }
    // If cells overlap, the next part's first cell is submitted before this part's last cell ends.
    // The next part must still be open by that submission.
    const submitMs = cells.submitMs[to]!;
    const nextMs = Math.min(submitMs, Math.max(replyMs, submitMs - startPadMs));
    const closeMs = Math.min(replyMs + endPadMs, Math.max(nextMs, replyMs));
    copy.session(s, { id, startMs, endMs: closeMs, from, to, keepShape });
    startMs = nextMs;
  }
}

function hours(ms: number): string {
  return `${+(ms / HOUR_MS).toFixed(3)} h`;
}

function requirePositive(what: string, value: number): void {
  if (!(value > 0 && Number.isFinite(value)))
    throw new NbosError('usage', `${what}: expected a positive number, found ${value}`);
}
