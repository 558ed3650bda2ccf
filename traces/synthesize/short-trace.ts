import { NbosError } from '../../core/errors.ts';
import { formatPercent } from '../../core/number-text.ts';
import { cellGapsOf, gpuTimeOf } from '../native/gaps-and-busy-shares.ts';
import { quantileSorted, sortedCopy } from '../native/quantiles.ts';
import type { Trace } from '../native/trace.ts';
import {
  copyWindow,
  cutTraceWindow,
  extendSessionEnds,
  sample,
  splitSessions,
} from '../native/trace-transforms.ts';
import { seededGenerator, shuffle } from '../random.ts';
import { PUBLISHED_TRACE_HOURS, synthesizeLongTrace } from './long-trace.ts';
import type { PercentileTable, Profile } from './profiles.ts';
import { quantileFromTable } from './quantile-tables.ts';

/** Options of `synthesizeWindow`, which generates synthetic traces shorter than 30 days. */
export interface WindowRequest {
  readonly profile: Profile;
  readonly sessions: number;
  readonly hours: number;
  readonly seed: number;
  readonly gapFactor: number;
  readonly peakGpus: number | undefined;
  readonly busyShare: readonly [min: number, max: number] | undefined;
}

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
/**
 * In a short synthetic trace, a session is split wherever it is idle for longer than this. With
 * OPEN_AFTER_MS, this makes AdobeTrace's month-long sessions resemble those in two days of
 * production data, where the median session lives 21 h and 25.7 % of the reserved GPU time is busy.
 */
const LEFT_AFTER_MS = 8 * HOUR_MS;
/** In a short synthetic trace, a session stays open this long after its last cell ends. */
const OPEN_AFTER_MS = 20 * HOUR_MS;
/**
 * A short trace is a window of a synthetic month. The window stays this far from both ends of the
 * month, where sessions are truncated.
 */
const MARGIN_HOURS = 48;
const POPULATIONS = 8;
const DRAWS = 60;
/**
 * A short trace is the most typical of this many random time windows of a synthetic month. If more
 * than LARGE sessions are requested, the first window that meets the request is used instead.
 */
const CHOICE = 5;
const LARGE = 300;
/**
 * The fraction of reserved GPU time in which cells run, as measured in two days of production data.
 * Short synthetic traces are chosen to come close to it.
 */
const TYPICAL_SHARE = 0.257;
const SESSIONS_TOLERANCE = 0.1;

/**
 * Generates a short trace as a window of a synthetic 720-hour trace. Tries seeded random windows
 * until five meet the request's limits, and returns the one whose run times, think times and busy
 * share are nearest to the published values. Cells are never changed to meet a limit.
 */
export function synthesizeWindow(request: WindowRequest): Trace {
  const choice = request.sessions > LARGE ? 1 : CHOICE;
  const met: Trace[] = [];
  const misses = new Misses();
  for (let p = 0; p < POPULATIONS && met.length < choice; p++) {
    const population = populationFor(request, p);
    for (let d = 0; d < DRAWS && met.length < choice; d++) {
      const drawn = drawWindow(
        request,
        population,
        seededGenerator(request.seed, `window-${p}-${d}`),
      );
      if (drawn === undefined) break;
      if (meets(request, drawn, misses)) met.push(drawn);
    }
  }
  if (met.length === 0) refuse(request, misses);
  let best = met[0]!;
  for (const trace of met) {
    if (distanceTo(request.profile, trace) < distanceTo(request.profile, best)) best = trace;
  }
  return renamed(request, best);
}

/**
 * Generates the month-long synthetic trace from which a short trace is cut. Its sessions are split
 * at long idle gaps. Each further `attempt` generates more sessions.
 */
function populationFor(request: WindowRequest, attempt: number): Trace {
  const { profile, hours, seed, gapFactor } = request;
  // Estimate how many sessions the month must have for a window of `hours` to contain the requested
  // number: about 30 % are open at any moment, and another 0.5 % open in each hour.
  const needed = request.sessions / (0.29 + 0.005 * hours);
  const whole = synthesizeLongTrace({
    profile,
    sessions: Math.ceil((1.3 + attempt / 2) * needed) + 20,
    hours: PUBLISHED_TRACE_HOURS,
    seed: seed + attempt * 0x100000000,
    gapFactor,
  });
  return extendSessionEnds(splitSessions(whole, { gapMs: LEFT_AFTER_MS }), OPEN_AFTER_MS);
}

/** Picks a random time window and random sessions in it; undefined if it has too few sessions. */
function drawWindow(
  { sessions, hours, peakGpus }: WindowRequest,
  population: Trace,
  uniform: () => number,
): Trace | undefined {
  const windowMs = Math.round(hours * 60) * MINUTE_MS;
  const margin = Math.min(MARGIN_HOURS, (PUBLISHED_TRACE_HOURS - hours) / 2);
  const places = (PUBLISHED_TRACE_HOURS - hours - 2 * margin) * 60;
  const fromMs = Math.floor(margin * 60 + uniform() * places) * MINUTE_MS;
  const seed = Math.floor(uniform() * 0x100000000);
  // Drop cells that began before the window: their remainders would distort the run time
  // distribution.
  const begun = 'dropped';
  if (peakGpus !== undefined)
    return sample(population, { windowMs, fromMs, peakGpus, seed, begun });
  const window = cutTraceWindow(population, fromMs, fromMs + windowMs, begun);
  if (window.sessions.count < sessions) return undefined;
  const order = Uint32Array.from({ length: window.sessions.count }, (_, s) => s);
  const kept = shuffle(order, uniform).subarray(0, sessions).sort();
  return copyWindow(window, 0, window.endMs, kept);
}

class Misses {
  count = 0;
  min = Number.POSITIVE_INFINITY;
  max = Number.NEGATIVE_INFINITY;
  fewest = Number.POSITIVE_INFINITY;
  largest = 0;

  note(share: number, sessions: number): void {
    this.count++;
    this.min = Math.min(this.min, share);
    this.max = Math.max(this.max, share);
    this.fewest = Math.min(this.fewest, sessions);
    this.largest = Math.max(this.largest, sessions);
  }
}

function meets({ sessions, peakGpus, busyShare }: WindowRequest, t: Trace, m: Misses): boolean {
  const { reservedGpuMs, busyGpuMs } = gpuTimeOf(t);
  const share = busyGpuMs / reservedGpuMs;
  m.note(share, t.sessions.count);
  if (busyShare !== undefined && !(share >= busyShare[0] && share <= busyShare[1])) return false;
  if (peakGpus === undefined) return true;
  const open = t.sessions.startMs.filter((start) => start === 0).length;
  const off = Math.abs(t.sessions.count - sessions) / sessions;
  return off <= SESSIONS_TOLERANCE && (sessions === 1 || (open > 0 && open < t.sessions.count));
}

/**
 * How far a trace's run times, think times and busy share are from the published values, as a sum
 * of squared log ratios.
 */
function distanceTo(profile: Profile, trace: Trace): number {
  if (trace.cells.count === 0) return Number.POSITIVE_INFINITY;
  const durations = quantileDistance(profile.durationMin, trace.cells.durationMs);
  const thinks = quantileDistance(profile.thinkMin, cellGapsOf(trace).thinkMs);
  const { reservedGpuMs, busyGpuMs } = gpuTimeOf(trace);
  const share = Math.log(busyGpuMs / reservedGpuMs / TYPICAL_SHARE) ** 2;
  return durations + (Number.isNaN(thinks) ? 0 : thinks) + 2 * share;
}

function quantileDistance(table: PercentileTable, valuesMs: Float64Array): number {
  const sorted = sortedCopy(valuesMs);
  let sum = 0;
  for (const p of [0.25, 0.5, 0.75, 0.9]) {
    const minutes = quantileSorted(sorted, p) / MINUTE_MS;
    sum += Math.log((minutes + 1) / (quantileFromTable(table, p) + 1)) ** 2;
  }
  return sum;
}

function renamed({ profile, sessions, hours, seed }: WindowRequest, trace: Trace): Trace {
  const source = `synthetic, profile ${profile.name}, ${hours} h, seed ${seed}`;
  return { ...trace, name: `${profile.name}-${hours}h-${sessions}-${seed}`, source };
}

function refuse({ sessions, peakGpus, busyShare, hours }: WindowRequest, misses: Misses): never {
  const wanted = [
    `about ${sessions} sessions in ${hours} h`,
    ...(peakGpus === undefined ? [] : [`at most ${peakGpus} GPUs reserved`]),
    ...(busyShare === undefined
      ? []
      : [`${formatPercent(busyShare[0])} to ${formatPercent(busyShare[1])} busy`]),
  ];
  const found =
    misses.count === 0
      ? 'no window holds as many sessions'
      : `${misses.count} draws have ${misses.fewest} to ${misses.largest} sessions, ` +
        `${formatPercent(misses.min)} to ${formatPercent(misses.max)} busy`;
  throw new NbosError(
    'trace-unreachable',
    `no draw meets ${wanted.join(', ')}: ${found}`,
    'Ask for what these draws have, or try another seed.',
  );
}
