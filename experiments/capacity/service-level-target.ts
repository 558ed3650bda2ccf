import { DURATION_FORMAT_HINT, formatDuration, parseDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import { dailyWaitOrLostMinutes } from '../../sim/record/measures.ts';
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
  const limitMs = Math.max(LOCKED_OUT_MS, acceptedMs);
  const dailyMs = MINUTE_MS * dailyWaitOrLostMinutes(summary, 'worst_user_');
  return Number(summary['delay_max_ms']) > limitMs || dailyMs > 2 * limitMs;
}

/** Whether a run meets the target. A run with unfinished cells or a locked-out user never does. */
export function isTargetMet(target: ServiceLevelTarget, summary: RunSummary): boolean {
  const { column, isMost, value, dailyWaitMinutes = Number.POSITIVE_INFINITY } = target;
  const measured = summary[column];
  if (typeof measured !== 'number' || Number(summary['unfinished']) > 0) return false;
  const msPerUnit = column.endsWith('_minutes') ? MINUTE_MS : Number(column.startsWith('delay_'));
  if (locksOutUser(summary, msPerUnit * value)) return false;
  if (dailyWaitOrLostMinutes(summary) > dailyWaitMinutes) return false;
  return isMost ? measured < value : measured > value;
}

export function formatTargetValue({ column }: ServiceLevelTarget, value: number): string {
  if (column.endsWith('_ms')) return formatDuration(value);
  return String(Math.round(value * 1000) / 1000);
}
