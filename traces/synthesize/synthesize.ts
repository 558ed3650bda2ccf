import { NbosError } from '../../core/errors.ts';
import type { Trace } from '../native/trace.ts';
import { FILE_HOURS, synthesizePopulation } from './population.ts';
import { PROFILES, type ProfileName } from './profiles.ts';
import { synthesizeWindow } from './short.ts';

/** Options of `synthesize`: the profile, size and random seed of the trace to generate. */
export interface SynthesisRequest {
  readonly profile: ProfileName;
  /** number of sessions to generate; only approximate if `peakGpus` is given */
  readonly sessions: number;
  /** length of the trace, hours */
  readonly hours: number;
  readonly seed: number;
  /** total number of cells to generate; allowed only for traces of 720 hours or more */
  readonly cells?: number | undefined;
  /** factor applied to the user's pauses between a session's cells; default 1 */
  readonly gapFactor?: number | undefined;
  /** limit on the GPUs that sessions reserve at once; only for traces shorter than 720 hours */
  readonly peakGpus?: number | undefined;
  /**
   * Accepted range, within 0 … 1, for the fraction of reserved GPU time in which cells run. Allowed
   * only for traces shorter than 720 hours.
   */
  readonly busyShare?: readonly [least: number, most: number] | undefined;
}

const MOST_HOURS = 1_000_000;
const MOST_SESSIONS = 10_000_000;
const MOST_CELLS = 4_000_000_000;

/**
 * Generates a workload from a seed, with the distributions, correlations and burstiness of one of
 * the two AdobeTrace files, but none of their rows. Times are whole minutes, plus one offset per
 * session. Models, data sets and state sizes are left out.
 *
 * In a trace of 720 hours or more, sessions last as long as in AdobeTrace. A shorter trace is a
 * window of a 720-hour trace in which notebooks close some hours after their last use, as they do
 * in two days of production data.
 *
 * @throws NbosError usage for a request that contradicts itself; trace-unreachable when no seed
 * derived from the given one meets `peakGpus` and `busyShare`, or sessions cannot fit
 */
export function synthesize(request: SynthesisRequest): Trace {
  const { sessions, hours, seed, cells, gapFactor = 1 } = request;
  const profile = PROFILES[request.profile];
  if (profile === undefined)
    throw new NbosError(
      'usage',
      `--profile: expected ${Object.keys(PROFILES).join(' or ')}, found "${request.profile}"`,
    );
  requireRange('--sessions', sessions, 1, MOST_SESSIONS, true);
  requireRange('--hours', hours, 1, MOST_HOURS, false);
  requireRange('--seed', seed, 0, Number.MAX_SAFE_INTEGER, true);
  requireRange('gap factor', gapFactor, 0, 1000, false);
  if (cells !== undefined) requireRange('--cells', cells, sessions, MOST_CELLS, true);
  const { peakGpus, busyShare } = request;
  if (hours >= FILE_HOURS) {
    if (peakGpus !== undefined || busyShare !== undefined) refuse('peak and busy share', 'below');
    return synthesizePopulation({ profile, sessions, hours, seed, cells, gapFactor });
  }
  if (cells !== undefined) refuse('a number of cells', 'of at least');
  return synthesizeWindow({ profile, sessions, hours, seed, gapFactor, peakGpus, busyShare });
}

/** Options of `synthesizeDemo`, which generates the 17.5-hour demo workload. */
export interface DemoRequest {
  readonly seed: number;
  /** GPUs of the cluster; the peak of reserved GPUs stays at or below 0.95 of them */
  readonly capacityGpus?: number | undefined;
}

const DEMO_GPUS = 240;
const DEMO_PEAK = 0.95;
/**
 * Bounds on the share of reserved GPU time that is busy in the demo trace. They lie just inside the
 * target of 24 to 28 %, to allow for small differences in what counts as busy.
 */
const DEMO_BUSY = [0.245, 0.275] as const;

/**
 * The workload of the demonstration: 17.5 hours, about 50 sessions of which some are open at the
 * start, 24 to 28 % of the reserved GPU time busy.
 */
export function synthesizeDemo({ seed, capacityGpus = DEMO_GPUS }: DemoRequest): Trace {
  return synthesize({
    profile: 'adobe-15s',
    sessions: Math.max(1, Math.round((50 * capacityGpus) / DEMO_GPUS)),
    hours: 17.5,
    seed,
    peakGpus: Math.floor(DEMO_PEAK * capacityGpus),
    busyShare: DEMO_BUSY,
  });
}

function requireRange(
  option: string,
  value: number,
  min: number,
  max: number,
  whole: boolean,
): void {
  if (value >= min && value <= max && (!whole || Number.isInteger(value))) return;
  throw new NbosError(
    'usage',
    `${option}: expected ${whole ? 'a whole number' : 'a number'} from ${min} to ${max}, ` +
      `found ${value}`,
  );
}

function refuse(what: string, relation: string): never {
  throw new NbosError(
    'usage',
    `${what} can be asked for only in a trace ${relation} ${FILE_HOURS} hours`,
    'Leave one of the two options out.',
  );
}
