import { NbosError } from '../../core/errors.ts';
import type { Trace } from '../native/trace.ts';
import {
  isPeopleProfileName,
  PEOPLE_PROFILE_NAMES,
  type PeopleProfileName,
  synthesizeLabOrClassTrace,
} from './lab-and-class-traces.ts';
import { PUBLISHED_TRACE_HOURS, synthesizeLongTrace } from './long-trace.ts';
import { PROFILES, type ProfileName } from './profiles.ts';
import { synthesizeWindow } from './short-trace.ts';

export const PROFILE_NAMES = ['adobe-15s', 'adobe-60s', ...PEOPLE_PROFILE_NAMES] as const;

/** Options of `synthesize`: the profile, size and random seed of the trace to generate. */
export interface SynthesisRequest {
  readonly profile: ProfileName | PeopleProfileName;
  /** number of sessions, approximate if `peakGpus` is given; for lab and class, of users */
  readonly sessions: number;
  /** length of the trace, hours; lab and class round it up to whole days */
  readonly hours: number;
  readonly seed: number;
  /** total number of cells to generate; allowed only for traces of 720 hours or more */
  readonly cells?: number | undefined;
  /** factor applied to the user's pauses between a session's cells; default 1 */
  readonly gapFactor?: number | undefined;
  /** factor applied to the run times of GPU cells, only for lab and class; default 1 */
  readonly runFactor?: number | undefined;
  /** limit on the GPUs that sessions reserve at once; only for traces shorter than 720 hours */
  readonly peakGpus?: number | undefined;
  /**
   * Accepted range, within 0 … 1, for the fraction of reserved GPU time in which cells run. Allowed
   * only for traces shorter than 720 hours.
   */
  readonly busyShare?: readonly [min: number, max: number] | undefined;
}

const MAX_HOURS = 1_000_000;
const MAX_SESSIONS = 10_000_000;
const MAX_CELLS = 4_000_000_000;
/** A user's day has about 150 cells, so the largest trace of people has about 15 million. */
const MAX_USER_DAYS = 100_000;

/**
 * Generates a workload from a seed, with the distributions, correlations and burstiness of one of
 * the two AdobeTrace files, but none of their rows. Times are whole minutes, plus one offset per
 * session. Models, data sets and state sizes are left out.
 *
 * In a trace of 720 hours or more, sessions last as long as in AdobeTrace. A shorter trace is a
 * window of a 720-hour trace in which notebooks close some hours after their last use, as they do
 * in two days of production data.
 *
 * The profiles `lab` and `class`, and their variants, instead model people at the grain of single
 * cells.
 *
 * @throws NbosError usage for a request that contradicts itself; trace-unreachable when no seed
 * derived from the given one meets `peakGpus` and `busyShare`, or sessions cannot fit
 */
export function synthesize(request: SynthesisRequest): Trace {
  const { sessions, hours, seed, cells, gapFactor = 1 } = request;
  if (!PROFILE_NAMES.includes(request.profile))
    throw new NbosError(
      'usage',
      `--profile: expected one of ${PROFILE_NAMES.join(', ')}, found "${request.profile}"`,
    );
  requireRange('--sessions', sessions, 1, MAX_SESSIONS, true);
  requireRange('--hours', hours, 1, MAX_HOURS, false);
  requireRange('--seed', seed, 0, Number.MAX_SAFE_INTEGER, true);
  requireRange('gap factor', gapFactor, 0, 1000, false);
  if (isPeopleProfileName(request.profile)) return people(request.profile, request);
  if (request.runFactor !== undefined)
    throw new NbosError('usage', '--run-factor needs a profile of a lab or class', 'Leave it out.');
  const profile = PROFILES[request.profile];
  if (cells !== undefined) requireRange('--cells', cells, sessions, MAX_CELLS, true);
  const { peakGpus, busyShare } = request;
  if (hours >= PUBLISHED_TRACE_HOURS) {
    if (peakGpus !== undefined || busyShare !== undefined) refuse('peak and busy share', 'below');
    return synthesizeLongTrace({ profile, sessions, hours, seed, cells, gapFactor });
  }
  if (cells !== undefined) refuse('a number of cells', 'of at least');
  return synthesizeWindow({ profile, sessions, hours, seed, gapFactor, peakGpus, busyShare });
}

function people(profile: PeopleProfileName, request: SynthesisRequest): Trace {
  const { sessions: users, hours, seed, gapFactor = 1, runFactor = 1 } = request;
  if ((request.cells ?? request.peakGpus ?? request.busyShare) !== undefined)
    throw new NbosError(
      'usage',
      `the profile ${profile} takes no number of cells, peak or busy share`,
      'Set its size with --users and --hours.',
    );
  const days = Math.ceil(hours / 24);
  requireRange('users times days', users * days, 1, MAX_USER_DAYS, true);
  requireRange('--run-factor', runFactor, 0.1, 1000, false);
  return synthesizeLabOrClassTrace({ profile, users, days, seed, gapFactor, runFactor });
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
    `${what} can be asked for only in a trace ${relation} ${PUBLISHED_TRACE_HOURS} hours`,
    'Leave one of the two options out.',
  );
}
