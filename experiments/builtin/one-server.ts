import { AUTO } from '../../core/auto-policy.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { PARKED_SHARE } from '../../core/gpus/parking.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { assumedModelsOf } from '../../sim/scenarios.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import type { TraceEntry } from '../matrix/matrix.ts';
import { type Interval, isTie, pairedInterval, rangeOf, tInterval } from '../statistics.ts';
import { seedsUpTo } from './workloads.ts';

/** What the studies of people on one server have in common: the site, the rivals and the days. */

export const OURS = AUTO.name;
export const PLAIN = 'plain-sharing';
export const CULLING = 'culling-saved';

export interface Server {
  readonly users: number;
  readonly gpus: number;
  readonly gpuGb: number;
  /** the size of each model, unless the profile gives sizes */
  readonly modelGb: number;
  /** the host's memory, which limits parking; by default that of the default host type */
  readonly ramGb?: number | undefined;
  /** how busy a cell keeps its GPU; by default drawn from measured trainings */
  readonly gpuLoadPercent?: number | undefined;
}

export const USUAL_SERVER: Server = { users: 20, gpus: 4, gpuGb: 24, modelGb: 5 };
export const LESSON: PeopleName = 'class-lesson';
export const LESSON_USERS = 24;
export const USUAL_DAYS = 15;

export const LOST = 'daily_lost_minutes';
export const ERRORS = 'oom_errors';

/** The studies' seeds start above this number. Never tune a policy on them. */
const HELD_OUT_SEEDS = 12_000;

export function heldOutSeeds(days: number): number[] {
  return seedsUpTo(days).map((seed) => HELD_OUT_SEEDS + seed);
}

export function serverConfig(server: Server): PartialConfig {
  const { gpus, gpuGb, modelGb, ramGb, gpuLoadPercent } = server;
  const gpuSizeMb = Math.round(1000 * gpuGb);
  return {
    hosts: 1,
    fixed: true,
    gpusPerHost: gpus,
    gpuSizeMb,
    ...assumedModelsOf(modelGb),
    ...(ramGb && ramConfig(ramGb)),
    ...(gpuLoadPercent && { cellGpuLoad: gpuLoadPercent / 100 }),
  };
}

export function ramConfig(ramGb: number): PartialConfig {
  return { parkedMb: Math.round(1000 * ramGb * PARKED_SHARE.sharedGpus) };
}

export function day(label: string, profile: PeopleName, users: number, runFactor = 1): TraceEntry {
  return { label, spec: { synthesize: { profile, sessions: users, hours: 24, runFactor } } };
}

/** The runs of one policy, in the order of their seeds. */
type Days = readonly { readonly summary: Summary }[];

/** The mean of a column of summary.csv over days, with its 95 % interval. */
export function meanOver(days: Days, column: string): Interval {
  return tInterval(valuesOf(days, column), rangeOf(column));
}

/** ' (a tie)' if two policies' days cannot be told apart in a column; else ''. */
export function tieText(own: Days, other: Days, column: string): string {
  return isTie(pairedInterval(valuesOf(own, column), valuesOf(other, column))) ? ' (a tie)' : '';
}

function valuesOf(days: Days, column: string): number[] {
  return days.map(({ summary }) => summaryValue(summary, column));
}

export function intervalText({ mean, low, high, count }: Interval): string {
  return minutesText(mean) + (count > 1 ? ` [${minutesText(low)}, ${minutesText(high)}]` : '');
}

export function goalText(rival: string, wanted: string, found: string, isMet: boolean): string {
  return `Goal against ${rival}: ${wanted}. Found: ${found}, ${isMet ? 'met' : 'MISSED'}.`;
}

export const ASSUMPTIONS =
  'Minutes lost are waiting, suspension, slowdown and repeated cells. Simulated users wait as long as it takes. Loads come from published measurements of trainings. How memory grows, how often a batch is oversized, and the times to park and restore a model are guesses.';
