import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import type { Trace } from '../native/trace.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { normalGenerator, seededGenerator, stratifiedNormals } from '../random.ts';
import { drawCellCounts, type SessionCellCounts } from './cell-counts.ts';
import { drawSessionGpuCounts, type SessionGpuCounts } from './gpu-counts.ts';
import { GPU_COUNT_CHOICES, type Profile } from './profiles.ts';
import { interpolateColumn, NormalScoreToTime } from './quantile-tables.ts';
import { type CellTimes, fitSessionLifetimes } from './session-lifetimes.ts';
import { drawStartTimes } from './start-times.ts';

/** Options of `synthesizeLongTrace`, which generates synthetic traces of 30 days or more. */
export interface LongTraceRequest {
  readonly profile: Profile;
  readonly sessions: number;
  /** length of the trace, hours, at least 720 */
  readonly hours: number;
  readonly seed: number;
  /** total number of cells in the trace; if set, all sessions' cell counts are scaled to match */
  readonly cells?: number | undefined;
  /** factor applied to the pauses between a session's cells, which are then rounded to minutes */
  readonly gapFactor: number;
}

/** The published traces are 30 days long, which also limits the length of a session. */
export const PUBLISHED_TRACE_HOURS = 720;
/**
 * How strongly sessions cluster at the start and end of a synthetic trace longer than 30 days
 * (`edgePreference`). This value spreads the sessions almost evenly.
 */
const EVEN_PLACES = 0.6;
const MINUTE_MS = 60_000;
/** Minutes by which a synthetic session opens before its first cell, as imported sessions do. */
const START_PAD_MIN = 2;
/**
 * Correlation between consecutive cells in the slowly drifting part of their random run times and
 * pauses. At 0.98, a session's phases of dense or sparse work last about 50 cells.
 */
const PHASE_MEMORY = 0.98;
const PHASE_NEWS = Math.sqrt(1 - PHASE_MEMORY ** 2);

/**
 * Generates a synthetic trace of `hours` hours. Samples each session's cell count, then its
 * tendencies to long cells and to long pauses (negatively correlated), then run times and think
 * times from the profile's quantile tables. Swaps times between sessions until every session fits
 * into the trace, and finally chooses GPU counts and start times.
 */
export function synthesizeLongTrace(request: LongTraceRequest): Trace {
  const { profile, sessions, hours, seed } = request;
  const sizes = drawCellCounts(profile, sessions, request.cells, seededGenerator(seed, 'sizes'));
  const tendency = stratifiedNormals(sessions, seededGenerator(seed, 'duration-tendency'));
  const times = drawTimes(request, sizes, tendency);
  const limits = drawLimits(request, seededGenerator(seed, 'limits'));
  const lives = fitSessionLifetimes(times, sizes, limits, seededGenerator(seed, 'fit'));
  const gpus = drawSessionGpuCounts(
    profile,
    sizes,
    tendency,
    normalGenerator(seededGenerator(seed, 'gpu-tendency')),
    seededGenerator(seed, 'gpu-changes'),
  );
  const starts = drawStartTimes(
    times,
    sizes,
    lives,
    {
      earliestMin: START_PAD_MIN,
      spanMin: Math.floor(hours * 60) - 1,
      weekdayPreference: profile.weekdayPreference,
      edgePreference: hours > PUBLISHED_TRACE_HOURS ? EVEN_PLACES : profile.edgePreference,
    },
    seededGenerator(seed, 'starts'),
  );
  return assemble(request, sizes, times, gpus, starts, lives);
}

/**
 * A random maximum lifetime in minutes for each session: 93 to 100 % of the trace's length, or of
 * 30 days if the trace is longer.
 */
function drawLimits({ sessions, hours }: LongTraceRequest, uniform: () => number): Float64Array {
  const max = Math.min(hours, PUBLISHED_TRACE_HOURS) * 60 - START_PAD_MIN - 1;
  return Float64Array.from({ length: sessions }, () => Math.floor(max * (0.93 + 0.07 * uniform())));
}

function drawTimes(
  { profile, sessions, seed, gapFactor }: LongTraceRequest,
  sizes: SessionCellCounts,
  tendency: Float64Array,
): CellTimes {
  const total = sizes.firstCell[sessions]!;
  const duration = new Uint32Array(total);
  const think = new Uint32Array(total);
  const durations = new NormalScoreToTime(profile, profile.durationMin, profile.durationBySize);
  const thinks = new NormalScoreToTime(profile, profile.thinkMin, profile.thinkBySize);
  const absence = stratifiedNormals(sessions, seededGenerator(seed, 'think-tendency'));
  const durationNormal = normalGenerator(seededGenerator(seed, 'durations'));
  const thinkNormal = normalGenerator(seededGenerator(seed, 'thinks'));
  const { sessionCorrelation: rs, cellCorrelation: rc, phaseShare: share } = profile;
  const [phase, fresh] = [Math.sqrt(share), Math.sqrt(1 - share)];
  const ownShare = Math.sqrt(1 - rc * rc);
  for (let s = 0; s < sessions; s++) {
    const d = effectAt(profile.durationBySize, sizes.rank[s]!);
    const t = effectAt(profile.thinkBySize, sizes.rank[s]!);
    const durationMean = d.mean + d.between * tendency[s]!;
    const thinkMean =
      t.mean + t.between * (rs * tendency[s]! + Math.sqrt(1 - rs * rs) * absence[s]!);
    const end = sizes.firstCell[s + 1]!;
    let slowDuration = durationNormal();
    let slowThink = thinkNormal();
    for (let c = sizes.firstCell[s]!; c < end; c++) {
      const e = phase * slowDuration + fresh * durationNormal();
      const f = phase * slowThink + fresh * thinkNormal();
      duration[c] = durations.value(durationMean + d.within * e);
      if (c + 1 === end) break;
      slowDuration = PHASE_MEMORY * slowDuration + PHASE_NEWS * durationNormal();
      slowThink = PHASE_MEMORY * slowThink + PHASE_NEWS * thinkNormal();
      const away = rc * e + ownShare * f;
      think[c] = Math.round(thinks.value(thinkMean + t.within * away) * gapFactor);
    }
  }
  return { duration, think };
}

function effectAt(effect: Profile['thinkBySize'], rank: number) {
  const deviation = interpolateColumn(effect, rank, 2);
  const between = Math.min(deviation, interpolateColumn(effect, rank, 3));
  const within = Math.sqrt(deviation * deviation - between * between);
  return { mean: interpolateColumn(effect, rank, 1), between, within };
}

function assemble(
  { profile, hours, seed }: LongTraceRequest,
  sizes: SessionCellCounts,
  times: CellTimes,
  gpus: SessionGpuCounts,
  starts: Float64Array,
  lives: Float64Array,
): Trace {
  const sessions = starts.length;
  const offset = seededGenerator(seed, 'offsets');
  const firstMs = Float64Array.from(
    starts,
    (minute) => minute * MINUTE_MS + Math.floor(offset() * MINUTE_MS),
  );
  const order = Uint32Array.from({ length: sessions }, (_, s) => s);
  order.sort((a, b) => firstMs[a]! - firstMs[b]! || a - b);
  const digits = String(sessions).length;
  const shapes = GPU_COUNT_CHOICES.map((gpus) => defaultResourcesForGpus(gpus * 1000));
  const builder = new TraceBuilder();
  for (let k = 0; k < sessions; k++) {
    const s = order[k]!;
    let atMs = firstMs[s]!;
    const session = builder.addSession({
      id: `s${String(k + 1).padStart(digits, '0')}`,
      startMs: atMs - START_PAD_MIN * MINUTE_MS,
      endMs: atMs + lives[s]! * MINUTE_MS,
    });
    const from = sizes.firstCell[s]!;
    const changeAt = from + gpus.changeAt[s]!;
    for (let c = from; c < sizes.firstCell[s + 1]!; c++) {
      const durationMs = times.duration[c]! * MINUTE_MS;
      const shape = shapes[c < changeAt ? gpus.before[s]! : gpus.after[s]!]!;
      builder.addCell({ session, submitMs: atMs, durationMs, shape });
      atMs += durationMs + times.think[c]! * MINUTE_MS;
    }
  }
  return builder.build({
    name: `${profile.name}-${sessions}-${seed}`,
    source: `synthetic, profile ${profile.name}, seed ${seed}`,
    licence: 'MIT',
    endMs: Math.round(hours * 60) * MINUTE_MS,
  });
}
