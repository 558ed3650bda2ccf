import { DURATION_FORMAT_HINT, formatDuration, parseDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { pluralize } from '../../core/number-text.ts';
import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import {
  dailyWaitOrLostMinutes,
  formatMeasure,
  minutesText,
  summaryValue,
} from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';

/** A service-level target for capacity planning, such as `delay.p95<30s`. */
export interface ServiceLevelTarget {
  readonly text: string;
  /** the metric that the service-level target limits, as the user writes it, such as `delay.p95` */
  readonly measure: string;
  /** the column of summary.csv that holds the target's metric, such as `delay_p95_ms` */
  readonly column: string;
  readonly isMost: boolean;
  /** the target's threshold, in ms for a time: 30000 for `delay.p95<30s` */
  readonly value: number;
  /** a further limit on the mean minutes waited per user and day, slowdown included */
  readonly dailyWaitMinutes?: number;
}

/** Maps measure names such as `delay.p95` to columns of summary.csv. */
const MEASURES = new Map(
  SUMMARY_COLUMNS.filter(({ kind }) => kind !== 'text').map(({ name }) => [
    name.replace(/_ms$/, '').replace(/_(p\d+|mean|max)$/, '.$1'),
    name,
  ]),
);

/**
 * Parses the service-level target given with --target, such as `delay.p95<30s`.
 * @throws NbosError usage, which suggests a similar name if the metric is unknown
 */
export function parseTarget(text: string): ServiceLevelTarget {
  const [, measure = '', sign = '', limit = ''] = /^([\w.]+)\s*([<>])=?\s*(.+)$/.exec(text) ?? [];
  if (measure === '')
    throw new NbosError(
      'usage',
      `--target: "${text}" is not a measure with a limit`,
      'Write it as delay.p95<30s, in quotes.',
    );
  const column = MEASURES.get(measure);
  if (column === undefined) {
    const hint = didYouMeanHint(measure, [...MEASURES.keys()], 'delay.p95 and tct.p50 are some.');
    throw new NbosError('usage', `--target: there is no measure "${measure}"`, hint);
  }
  const isTime = column.endsWith('_ms');
  const value = isTime ? parseDuration(limit) : numberIn(limit);
  if (value === undefined || Number.isNaN(value))
    throw new NbosError(
      'usage',
      `--target: expected ${isTime ? DURATION_FORMAT_HINT : 'a number or percentage'}, found "${limit}"`,
    );
  if (isTime && sign === '>')
    throw new NbosError(
      'usage',
      `--target: "${text}" sets a minimum instead of a maximum`,
      `Write it as ${measure}<${limit}.`,
    );
  return { text, measure, column, isMost: sign === '<', value };
}

function numberIn(text: string): number {
  const percent = /^([\d.]+)\s*%$/.exec(text);
  return percent === null ? Number(text) : Number(percent[1]) / 100;
}

const MINUTE_MS = 60_000;
/** A user is locked out who waits this long for one cell to start, or twice as long a day. */
const LOCKED_OUT_MS = 60 * MINUTE_MS;
export const LOCKOUT_RULE_TEXT =
  'No user may be locked out: wait an hour for one cell to start, or two hours a day, unless your limit allows longer waits.';

/**
 * Whether some user is locked out. A wait of `acceptedMs`, which the operator allows, is not that.
 */
export function locksOutUser(summary: RunSummary, acceptedMs: number): boolean {
  return missedLockoutRule(summary, acceptedMs) !== undefined;
}

/** A limit of a plan that a simulation exceeds. 'measure' is the limit that --target names. */
export interface MissedRule {
  readonly kind: 'unfinished' | 'measure' | 'daily-wait' | 'longest-delay' | 'worst-user';
  /** in ms for 'longest-delay', and in minutes for 'daily-wait' and 'worst-user' */
  readonly value: number;
  readonly limit: number;
}

function missedLockoutRule(summary: RunSummary, acceptedMs: number): MissedRule | undefined {
  const limitMs = Math.max(LOCKED_OUT_MS, acceptedMs);
  const rules: MissedRule[] = [
    { kind: 'longest-delay', value: Number(summary['delay_max_ms']), limit: limitMs },
    {
      kind: 'worst-user',
      value: dailyWaitOrLostMinutes(summary, 'worst_user_'),
      limit: (2 * limitMs) / MINUTE_MS,
    },
  ];
  return rules.find(({ value, limit }) => value > limit);
}

/** The first rule that keeps a run from meeting the target; undefined if the run meets it. */
export function missedRuleOf(
  target: ServiceLevelTarget,
  summary: RunSummary,
): MissedRule | undefined {
  const { column, isMost, value: limit, dailyWaitMinutes = Number.POSITIVE_INFINITY } = target;
  const unfinished = Number(summary['unfinished']);
  if (unfinished > 0) return { kind: 'unfinished', value: unfinished, limit: 0 };
  const value = summaryValue(summary, column);
  if (!(isMost ? value < limit : value > limit)) return { kind: 'measure', value, limit };
  const minutes = dailyWaitOrLostMinutes(summary);
  if (minutes > dailyWaitMinutes)
    return { kind: 'daily-wait', value: minutes, limit: dailyWaitMinutes };
  const msPerUnit = column.endsWith('_minutes') ? MINUTE_MS : Number(column.startsWith('delay_'));
  return missedLockoutRule(summary, msPerUnit * limit);
}

/** Whether a run meets the target. A run with unfinished cells or a locked-out user never does. */
export function isTargetMet(target: ServiceLevelTarget, summary: RunSummary): boolean {
  return missedRuleOf(target, summary) === undefined;
}

/** Words a target. Only the default targets, which the user has not typed, limit the daily wait. */
export function targetText(target: ServiceLevelTarget, unit: 'job' | 'cell'): string {
  if (target.dailyWaitMinutes === undefined) return target.text;
  const wait = `users wait at most ${target.dailyWaitMinutes} minutes a day on average`;
  if (target.column !== 'delay_p99_ms') return wait;
  return `${wait}, and 99 % of the ${unit}s start within ${target.value / 1000} s`;
}

/** Words a missed rule as a clause, such as "one job waits 3 h to start, and the limit is 1 h". */
export function missedRuleText(
  { kind, value, limit }: MissedRule,
  target: ServiceLevelTarget,
  unit: 'job' | 'cell',
): string {
  const lockout = 'the rule against locking a user out allows';
  switch (kind) {
    case 'unfinished':
      return `${pluralize(value, unit)} cannot finish`;
    case 'measure': {
      if (!Number.isFinite(value)) return `${target.measure} has no value`;
      const [found, allowed] = [value, limit].map((each) => formatMeasure(each, target.column));
      return target.column === 'delay_p99_ms'
        ? `99 % of the ${unit}s start within ${found}, and the limit is ${allowed}`
        : `${target.measure} is ${found}, and the limit is ${allowed}`;
    }
    case 'daily-wait':
      return `a user waits ${minutesText(value)} minutes a day, and the limit is ${limit}`;
    case 'longest-delay':
      return `one ${unit} waits ${formatDuration(value)} to start, and ${lockout} ${formatDuration(limit)}`;
    case 'worst-user':
      return `the worst-off user waits ${minutesText(value)} minutes a day, and ${lockout} ${minutesText(limit)}`;
  }
}

export function formatTargetValue({ column }: ServiceLevelTarget, value: number): string {
  if (column.endsWith('_ms')) return formatDuration(value);
  return String(Math.round(value * 1000) / 1000);
}
