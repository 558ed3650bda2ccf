import { openSessionsOverTime } from '../native/gaps-and-busy-shares.ts';
import { jobNames, type Trace } from '../native/trace.ts';

/** A cluster of equal hosts. */
export interface ClusterSize {
  readonly hosts: number;
  readonly gpusPerHost: number;
}

/** A warning that a trace looks wrong as a whole, or does not fit the cluster. */
export interface TraceWarning {
  readonly code:
    | 'time-backwards'
    | 'overlap'
    | 'duplicate-cells'
    | 'duplicate-sessions'
    | 'cron-like'
    | 'no-gpus'
    | 'odd-gpus'
    | 'oversize'
    | 'overload'
    | 'reservation-overload';
  readonly message: string;
}

const SECOND_MS = 1_000;
/** A user or session needs at least this many submissions to be reported as cron-like. */
const MIN_SUBMISSIONS = 100;
/**
 * A user or session is reported as cron-like only if at least this fraction of its cell submissions
 * are followed by another one after the same fixed interval.
 */
const PERIODIC_SHARE = 0.5;
/**
 * To be cron-like, a user or session must have this many times more submissions one period apart
 * than random submissions at the same rate would have.
 */
const OVER_CHANCE = 5;
const MIN_PERIOD_MS = 60 * SECOND_MS;
const TOLERANCE_MS = 1.5 * SECOND_MS;
const MAX_NAMED = 3;

/** Warnings that a trace does not look like human work, or cannot run on the cluster. */
export function traceWarningsOf(trace: Trace, cluster?: ClusterSize): TraceWarning[] {
  return [
    ...orderWarnings(trace),
    ...duplicateSessionWarnings(trace),
    ...cronWarnings(trace),
    ...gpuWarnings(trace),
    ...(cluster === undefined ? [] : clusterWarnings(trace, cluster)),
  ];
}

function orderWarnings({ sessions, cells }: Trace): TraceWarning[] {
  let backwards = 0;
  let overlaps = 0;
  let duplicates = 0;
  for (let s = 0; s < sessions.count; s++) {
    for (let c = sessions.firstCell[s]! + 1; c < sessions.firstCell[s + 1]!; c++) {
      const before = cells.submitMs[c - 1]!;
      const submit = cells.submitMs[c]!;
      if (submit < before) backwards++;
      else if (
        submit === before &&
        cells.durationMs[c] === cells.durationMs[c - 1] &&
        cells.shape[c] === cells.shape[c - 1]
      )
        duplicates++;
      else if (submit < before + cells.durationMs[c - 1]!) overlaps++;
    }
  }
  return [
    ...counted('time-backwards', backwards, 'are submitted before the cell ahead of them'),
    ...counted('overlap', overlaps, 'are submitted while the cell ahead of them still runs'),
    ...counted('duplicate-cells', duplicates, 'equal the cell ahead of them in every column'),
  ];
}

function counted(code: TraceWarning['code'], count: number, what: string): TraceWarning[] {
  return count === 0 ? [] : [{ code, message: `${count} cells ${what}` }];
}

function duplicateSessionWarnings({ sessions, cells }: Trace): TraceWarning[] {
  const seen = new Map<string, number>();
  let copies = 0;
  let example = '';
  for (let s = 0; s < sessions.count; s++) {
    const from = sessions.firstCell[s]!;
    const to = sessions.firstCell[s + 1]!;
    if (from === to) continue;
    let [submits, durations] = [0, 0];
    for (let c = from; c < to; c++) {
      submits += cells.submitMs[c]! * (1 + c - from);
      durations += cells.durationMs[c]! * (1 + c - from);
    }
    const key = `${sessions.user[s]}/${to - from}/${submits}/${durations}/${sessions.shape[s]}`;
    const first = seen.get(key);
    if (first === undefined) {
      seen.set(key, s);
      continue;
    }
    if (copies++ === 0) example = `"${sessions.ids[s]}" of "${sessions.ids[first]}"`;
  }
  const message = `${copies} sessions repeat another's cells exactly, such as ${example}`;
  return copies === 0 ? [] : [{ code: 'duplicate-sessions', message }];
}

/** Warns of users or sessions that submit cells at fixed intervals, as cron jobs do. */
function cronWarnings(trace: Trace): TraceWarning[] {
  const found: string[] = [];
  for (const [name, submits] of sourcesOf(trace)) {
    const period = periodOf(submits);
    if (period > 0) found.push(`${name} every ${Math.round(period / SECOND_MS)} s`);
  }
  if (found.length === 0) return [];
  const more = found.length > MAX_NAMED ? ` and ${found.length - MAX_NAMED} more` : '';
  const named = found.slice(0, MAX_NAMED).join(', ');
  return [
    { code: 'cron-like', message: `submits like clockwork, not like people: ${named}${more}` },
  ];
}

function* sourcesOf(trace: Trace): Generator<[string, Float64Array]> {
  const { sessions, cells, users } = trace;
  // If the trace lists jobs without user names, test all its submit times together for a period.
  if (users.length === 1 && cells.jobs === undefined && jobNames(trace) !== undefined) {
    if (cells.count >= MIN_SUBMISSIONS) yield ['the trace', cells.submitMs.slice().sort()];
    return;
  }
  const byUser = new Map<number, number[]>();
  for (let s = 0; s < sessions.count; s++) {
    const [from, to] = [sessions.firstCell[s]!, sessions.firstCell[s + 1]!];
    const user = sessions.user[s]!;
    if (user === 0) {
      if (to - from >= MIN_SUBMISSIONS)
        yield [`session "${sessions.ids[s]}"`, cells.submitMs.slice(from, to).sort()];
      continue;
    }
    let submits = byUser.get(user);
    if (submits === undefined) byUser.set(user, (submits = []));
    for (let c = from; c < to; c++) submits.push(cells.submitMs[c]!);
  }
  for (const [user, submits] of byUser) {
    if (submits.length >= MIN_SUBMISSIONS)
      yield [`user "${users[user]}"`, Float64Array.from(submits).sort()];
  }
}

/** The period in ms at which the ascending submit times repeat; 0 if they are not periodic. */
function periodOf(submits: Float64Array): number {
  const counts = new Map<number, number>();
  let best = 0;
  for (let i = 1; i < submits.length; i++) {
    const gap = Math.round((submits[i]! - submits[i - 1]!) / SECOND_MS) * SECOND_MS;
    if (gap < MIN_PERIOD_MS) continue;
    const count = (counts.get(gap) ?? 0) + 1;
    counts.set(gap, count);
    if (count > (counts.get(best) ?? 0)) best = gap;
  }
  if (best === 0) return 0;
  const period = meanGapNear(submits, best);
  let hits = 0;
  let j = 0;
  for (let i = 0; i < submits.length; i++) {
    const due = submits[i]! + period;
    while (j < submits.length && submits[j]! < due - TOLERANCE_MS) j++;
    if (j < submits.length && submits[j]! <= due + TOLERANCE_MS) hits++;
  }
  const share = hits / submits.length;
  const span = submits.at(-1)! - submits[0]!;
  // Width in ms of the window in which a random submission would look periodic. It is a whole
  // minute if the submit times are recorded only to the minute.
  const grain = submits.every((t) => (t - submits[0]!) % 60_000 === 0) ? 60_000 : 2 * TOLERANCE_MS;
  const chance = (submits.length * grain) / span;
  return share >= PERIODIC_SHARE && share >= OVER_CHANCE * chance ? period : 0;
}

/** Refines a period that was rounded to seconds, by averaging the gaps close to `near`. */
function meanGapNear(submits: Float64Array, near: number): number {
  let [sum, count] = [0, 0];
  for (let i = 1; i < submits.length; i++) {
    const gap = submits[i]! - submits[i - 1]!;
    if (Math.abs(gap - near) > 2 * TOLERANCE_MS) continue;
    sum += gap;
    count++;
  }
  return sum / count;
}

/** A median GPU count this high suggests that the column holds percent or thousandths. */
const ODD_GPUS = 50;

function gpuWarnings({ cells, shapes }: Trace): TraceWarning[] {
  const counts = Float64Array.from(cells.shape, (shape) => shapes[shape]!.gpuMillis / 1000)
    .filter((gpus) => gpus > 0)
    .sort();
  if (cells.count > 0 && counts.length === 0)
    return [{ code: 'no-gpus', message: 'no cell needs a GPU: does the right column say so?' }];
  const median = counts[counts.length >> 1] ?? 0;
  if (median < ODD_GPUS) return [];
  const message =
    `half of the cells need ${median} GPUs or more: if their column holds percent or thousandths ` +
    'of a GPU, say so, as in --columns gpus=COLUMN:% or gpus=COLUMN:milli';
  return [{ code: 'odd-gpus', message }];
}

/** Warns of cells and sessions that need more GPUs than one host has. */
export function oversizeWarnings(trace: Trace, gpusPerHost: number): TraceWarning[] {
  const { sessions, cells, shapes } = trace;
  const isLarge = (shape: number): boolean => shapes[shape]!.gpuMillis > gpusPerHost * 1000;
  const oversize = cells.shape.filter(isLarge).length;
  const large = sessions.shape.filter(isLarge).length;
  if (oversize === 0 && large === 0) return [];
  const max = shapes.reduce((gpus, { gpuMillis }) => Math.max(gpus, gpuMillis / 1000), 0);
  const message =
    `${oversize} cells and ${large} sessions need more than the ${gpusPerHost} GPUs of a host, up ` +
    `to ${max}: only policies with a container for each cell, such as batch-fcfs, spread them ` +
    'over several hosts. For others use --oversize drop, or larger hosts with --gpus-per-host';
  return [{ code: 'oversize', message }];
}

function clusterWarnings(trace: Trace, cluster: ClusterSize): TraceWarning[] {
  const { cells, shapes, endMs } = trace;
  const capacity = cluster.hosts * cluster.gpusPerHost;
  let work = 0;
  for (let c = 0; c < cells.count; c++) {
    const gpuMillis = shapes[cells.shape[c]!]!.gpuMillis;
    work += (gpuMillis / 1000) * Math.min(cells.durationMs[c]!, endMs - cells.submitMs[c]!);
  }
  const warnings = oversizeWarnings(trace, cluster.gpusPerHost);
  const load = work / endMs / capacity;
  if (load >= 1)
    warnings.push({
      code: 'overload',
      message:
        `the cells keep ${(load * 100).toFixed(0)} % of ${capacity} GPUs busy: queues grow to the ` +
        'end of the trace and never drain, unless cells with low loads share GPUs',
    });
  const reserved = peakOf(trace);
  if (reserved > capacity)
    warnings.push({
      code: 'reservation-overload',
      message:
        `sessions reserve up to ${reserved} GPUs at once, ${capacity} are there: policies that ` +
        'reserve for whole sessions will queue them',
    });
  return warnings;
}

function peakOf(trace: Trace): number {
  let peak = 0;
  for (const gpuMillis of openSessionsOverTime(trace).gpuMillis) peak = Math.max(peak, gpuMillis);
  return peak / 1000;
}
