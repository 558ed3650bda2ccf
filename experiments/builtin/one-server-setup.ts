import { AUTO_POLICY_DESCRIPTION } from '../../core/auto-policy.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { PARKED_MEMORY_FRACTION } from '../../core/gpus/parking-budget.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { assumedModelSizeOptions } from '../../sim/scenarios.ts';
import type { PeopleProfileName } from '../../traces/synthesize/lab-and-class-traces.ts';
import type { TraceEntry } from '../matrix/matrix.ts';
import {
  type ConfidenceInterval,
  isTie,
  measureRangeOf,
  pairedInterval,
  tInterval,
} from '../statistics.ts';
import { seedsUpTo } from './study-workloads.ts';

/** What the studies of people on one server have in common: the site, the rivals and the days. */

export const EVALUATED_POLICY_NAME = AUTO_POLICY_DESCRIPTION.name;
export const PLAIN_POLICY_NAME = 'plain-sharing';
export const CULLING_POLICY_NAME = 'culling-saved';

export interface ServerSpec {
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

export const DEFAULT_SERVER: ServerSpec = { users: 20, gpus: 4, gpuGb: 24, modelGb: 5 };
export const CLASS_PROFILE_NAME: PeopleProfileName = 'class-lesson';
export const CLASS_USER_COUNT = 24;
export const DEFAULT_DAY_COUNT = 15;

export const LOST_MINUTES_COLUMN = 'daily_lost_minutes';
export const OOM_ERRORS_COLUMN = 'oom_errors';

/** The studies' seeds start above this number. Never tune a policy on them. */
const HELD_OUT_SEEDS = 12_000;

export function heldOutSeeds(days: number): number[] {
  return seedsUpTo(days).map((seed) => HELD_OUT_SEEDS + seed);
}

export function serverConfig(server: ServerSpec): PartialConfig {
  const { gpus, gpuGb, modelGb, ramGb, gpuLoadPercent } = server;
  const gpuSizeMb = Math.round(1000 * gpuGb);
  return {
    hosts: 1,
    fixed: true,
    gpusPerHost: gpus,
    gpuSizeMb,
    ...assumedModelSizeOptions(modelGb),
    ...(ramGb && parkingConfigForRam(ramGb)),
    ...(gpuLoadPercent && { cellGpuLoad: gpuLoadPercent / 100 }),
  };
}

export function parkingConfigForRam(ramGb: number): PartialConfig {
  return { parkedMb: Math.round(1000 * ramGb * PARKED_MEMORY_FRACTION.sharedGpus) };
}

export function dayTraceEntry(
  label: string,
  profile: PeopleProfileName,
  users: number,
  runFactor = 1,
): TraceEntry {
  return { label, spec: { synthesize: { profile, sessions: users, hours: 24, runFactor } } };
}

/** The runs of one policy, in the order of their seeds. */
type Days = readonly { readonly summary: RunSummary }[];

/** The mean of a column of summary.csv over days, with its 95 % interval. */
export function meanOverDays(days: Days, column: string): ConfidenceInterval {
  return tInterval(valuesOf(days, column), measureRangeOf(column));
}

/** ' (a tie)' if two policies' days cannot be told apart in a column; else ''. */
export function tieSuffix(own: Days, other: Days, column: string): string {
  return isTie(pairedInterval(valuesOf(own, column), valuesOf(other, column))) ? ' (a tie)' : '';
}

function valuesOf(days: Days, column: string): number[] {
  return days.map(({ summary }) => summaryValue(summary, column));
}

export function minutesIntervalText({ mean, low, high, count }: ConfidenceInterval): string {
  return minutesText(mean) + (count > 1 ? ` [${minutesText(low)}, ${minutesText(high)}]` : '');
}

export function goalOutcomeText(
  rival: string,
  wanted: string,
  found: string,
  isMet: boolean,
): string {
  return `Goal against ${rival}: ${wanted}. Found: ${found}, ${isMet ? 'met' : 'MISSED'}.`;
}

export const ASSUMPTIONS_TEXT =
  'Minutes lost are waiting, suspension, slowdown and repeated cells. Simulated users wait as long as it takes. Loads come from published measurements of trainings. How memory grows, how often a batch is oversized, and the times to park and restore a model are guesses.';
