import { distinctValueFormatter, durationLabel } from '../figures/index.ts';
import type { ComparedField, Verdict } from './comparison-verdicts.ts';

/** Sentences that keep a report's headline from telling only its best case. Each may be ''. */

/** A smaller share of GPU-hours is not named as a cost. */
const NOTICED_SHARE = 0.02;
/** A time is named as a cost only if it is longer than the baseline's by this much. */
const NOTICED_MS = 10_000;
/** With one seed, no interval rules out chance, so a time must also be longer by this factor. */
const ONE_SEED_FACTOR = 1.25;

type WorkUnit = 'job' | 'cell';

/** What sentences call one piece of the compared work. */
export function workUnitOf(verdicts: readonly Verdict[]): WorkUnit {
  return verdicts.every(({ meanJobWaitMs }) => Number.isFinite(meanJobWaitMs)) ? 'job' : 'cell';
}

/** The words with which a sentence quotes each time of a verdict. */
export const TIME_PHRASES = {
  medianDelayMs: (unit: WorkUnit) => `half of the ${unit}s started within`,
  p99DelayMs: (unit: WorkUnit) => `99 % of the ${unit}s started within`,
  meanTctMs: (unit: WorkUnit) =>
    `a ${unit} ${unit === 'job' ? 'ended' : 'was answered'} on average after`,
  p99TctMs: (unit: WorkUnit) =>
    `99 % of the ${unit}s ${unit === 'job' ? 'ended' : 'were answered'} within`,
  longestWaitMs: () => 'the longest wait was',
} as const;

type TimeField = keyof typeof TIME_PHRASES;

function baselineOf(own: Verdict, all: readonly Verdict[]): Verdict | undefined {
  return all.find(({ policy, setting }) => policy === own.baseline && setting === own.setting);
}

function tiesWithBaseline({ ties, baseline }: Verdict, field: ComparedField): boolean {
  return ties?.[field]?.includes(baseline) === true;
}

/** How the policy of `own` did against the baseline in each setting, if there are several. */
export function acrossSettings(
  own: Verdict,
  field: ComparedField,
  all: readonly Verdict[],
): string {
  const settings = all.filter(({ policy }) => policy === own.policy);
  if (settings.length < 2 || own[field] === undefined) return '';
  const outcomes = Map.groupBy(settings, (each) => {
    const difference = each[field]! - (baselineOf(each, all)?.[field] ?? Number.NaN);
    if (!each.isSameWork || Number.isNaN(difference)) return 'did other work';
    if (difference === 0 || tiesWithBaseline(each, field)) return 'tied';
    return difference < 0 ? 'did better' : 'did worse';
  });
  const parts = [...outcomes].sort().map(([outcome, { length }]) => `${outcome} in ${length}`);
  const list = new Intl.ListFormat('en-GB').format(parts);
  return ` Of all ${settings.length} settings, ${own.policy} ${list}.`;
}

/** The GPU-hours that a policy has paid for its shorter waits. */
export function costInGpuHours(own: Verdict): string {
  const isCostly = own.savedShare < -NOTICED_SHARE && !tiesWithBaseline(own, 'gpuHours');
  if (!isCostly || !own.isSameWork) return '';
  return ` ${own.policy} needed ${Math.round(-100 * own.savedShare)} % more GPU-hours for that.`;
}

/**
 * Names the times that a policy has made longer than the baseline's. The longest wait has its own
 * place, because no percentile shows one starved cell.
 */
export function costInWaiting(policy: string, all: readonly Verdict[]): string {
  const costs = [
    largestIncrease(policy, ['medianDelayMs', 'p99DelayMs', 'meanTctMs', 'p99TctMs'], all),
    largestIncrease(policy, ['longestWaitMs'], all),
  ].filter(Boolean);
  return costs.length === 0 ? '' : ` But under ${policy}, ${costs.join(', and ')}.`;
}

/**
 * Words the time among `fields` that exceeds the baseline's by the largest ratio, in any setting.
 * Differences that may be chance do not count.
 */
function largestIncrease(
  policy: string,
  fields: readonly TimeField[],
  all: readonly Verdict[],
): string {
  const settings = all.filter((each) => each.policy === policy);
  const costs = settings.flatMap((own) =>
    fields.flatMap((field) => {
      const ms = own[field] ?? Number.NaN;
      const baseMs = baselineOf(own, all)?.[field] ?? Number.NaN;
      const factor = (own.seeds ?? 1) > 1 ? 1 + NOTICED_SHARE : ONE_SEED_FACTOR;
      const isLonger = ms > factor * baseMs && ms > baseMs + NOTICED_MS;
      if (!isLonger || tiesWithBaseline(own, field)) return [];
      const ratio = (ms + NOTICED_MS) / (baseMs + NOTICED_MS);
      return { field, setting: own.setting, ms, baseMs, ratio };
    }),
  );
  const [worst] = costs.sort((a, b) => b.ratio - a.ratio);
  if (worst === undefined) return '';
  const { field, setting, ms, baseMs } = worst;
  const time = distinctValueFormatter([ms, baseMs], (value, extra) =>
    durationLabel(value / 1000, 2 + extra),
  );
  const count = costs.filter((each) => each.field === field).length;
  const often = count > 1 ? `; longer in ${count} of ${settings.length} settings` : '';
  const where = setting && ` (${setting}${often})`;
  return `${TIME_PHRASES[field](workUnitOf(all))} ${time(ms)}, against ${time(baseMs)}${where}`;
}
