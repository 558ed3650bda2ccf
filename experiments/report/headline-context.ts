import { distinctValueFormatter, durationLabel } from '../figures/index.ts';
import type { ComparedField, Verdict } from './comparison-verdicts.ts';

/** Sentences that keep a report's headline from telling only its best case. Each may be ''. */

/** A smaller share of GPU-hours is not named as a cost. */
const NOTICED_SHARE = 0.02;
/** A wait is named as a cost if it is longer by this factor, and by this time. */
const NOTICED_FACTOR = 1.25;
const NOTICED_MS = 10_000;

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

/** The longest waits that a policy has caused while it saved GPU-hours. */
export function costInWaiting(policy: string, all: readonly Verdict[]): string {
  const waits = all
    .filter((each) => each.policy === policy && each.savedShare > 0)
    .filter((each) => !tiesWithBaseline(each, 'p99DelayMs'))
    .map((each) => ({
      each,
      ms: each.p99DelayMs!,
      baseMs: baselineOf(each, all)?.p99DelayMs ?? NaN,
    }))
    .filter(({ ms, baseMs }) => ms > NOTICED_FACTOR * baseMs && ms > baseMs + NOTICED_MS);
  const [worst] = waits.sort((a, b) => b.ms - b.baseMs - (a.ms - a.baseMs));
  if (worst === undefined) return '';
  const { each, ms, baseMs } = worst;
  const time = distinctValueFormatter([ms, baseMs], (value, extra) =>
    durationLabel(value / 1000, 2 + extra),
  );
  const where = each.setting && ` (${each.setting})`;
  return ` But under ${policy}, 99 % of the cells started within ${time(ms)}, against ${time(baseMs)}${where}.`;
}
