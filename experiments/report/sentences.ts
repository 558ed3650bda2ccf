import { minutesText } from '../../sim/record/measures.ts';
import { distinctForm, durationLabel, shortNumber } from '../figures/index.ts';
import type { Verdict } from './verdict.ts';

/**
 * With more policies than this, the report's opening sentences name only the best or worst ones.
 */
const MAX_NAMED = 5;

/** The plain-language summary at the top of a report. */
export interface Sentences {
  /** sentences that state the results of a policy comparison, the most important first */
  readonly findings: readonly string[];
  /** reasons why the comparison may mislead */
  readonly caveats: readonly string[];
}

/**
 * Summarizes a policy comparison in sentences: the largest difference, GPU-hours against the
 * baseline policy, then delays. A policy that ran with several traces, clusters or option sets is
 * reported as a range.
 */
export function inWords(verdicts: readonly Verdict[]): Sentences {
  const baseline = verdicts[0]?.baseline;
  const mine = verdicts.filter((verdict) => verdict.baseline === baseline);
  const others = mine.filter(({ policy }) => policy !== baseline);
  const comparable = others.filter(({ isSameWork }) => isSameWork);
  const saved = rangesOf(comparable, ({ savedShare }) => savedShare);
  const unlike = new Set(others.map(({ policy }) => policy));
  for (const { policy } of comparable) unlike.delete(policy);
  const delays = rangesOf(mine, ({ medianDelayMs }) => medianDelayMs);
  const seers = new Set(mine.filter(({ knowsFuture }) => knowsFuture).map(({ policy }) => policy));
  const findings = [
    ...dailyWaits(mine),
    ...(againstCulling(mine) ?? largestDifference(mine)),
    ...(others.length === 0 && mine.length === 1 ? [hoursSentence(mine[0]!)] : []),
    ...(saved.length > 0 ? [savedSentence(saved, baseline!)] : []),
    ...(delays.length > 0 ? [delaySentence(delays)] : []),
  ];
  const caveats = [
    ...about(unlike, `did not do the same work as ${baseline}: do not compare GPU-hours.`),
    ...about(
      seers,
      "knew each cell's run time or peak memory in advance, which no live system does.",
    ),
  ];
  return { findings, caveats };
}

/** A smaller difference in the minutes waited per user and day does not lead a report. */
const NOTICED_MINUTES = 5;

/**
 * Returns a sentence if users of the baseline and of the next policy wait noticeably differently.
 */
function dailyWaits([base, own]: readonly Verdict[]): string[] {
  if (base === undefined || own?.setting !== base.setting) return [];
  // Runs of earlier versions have only the minutes waited.
  const [a = Number.NaN, b = Number.NaN] = [own, base].map(
    (each) => each.dailyLostMinutes || each.dailyWaitMinutes,
  );
  if (!(Math.abs(a - b) >= NOTICED_MINUTES)) return [];
  const [worst, baseWorst] = [own, base].map((each) =>
    minutesText(each.worstUserDailyLostMinutes || each.worstUserDailyWaitMinutes!),
  );
  return [
    `Under ${own.policy}, a user lost ${minutesText(a)} minutes a day and the worst-off user ${worst}, against ${minutesText(b)} and ${baseWorst} under ${base.policy}${own.setting && ` (${own.setting})`}.`,
  ];
}

function about(policies: ReadonlySet<string>, predicate: string): string[] {
  return policies.size === 0 ? [] : [`${joined([...policies])} ${predicate}`];
}

/** The delays that a report's summary may quote, with the percentiles of its table and chart. */
const TIMES = [
  ['medianDelayMs', 'half of the cells started within'],
  ['p99DelayMs', '99 % of the cells started within'],
  ['meanTctMs', 'a cell was answered on average after'],
] as const;

/**
 * Added to two policies' delays or completion times before their ratio is taken. This keeps a
 * difference that users would not notice, such as 0.2 s against 3 ms, from leading the report.
 */
const NOTICED_MS = 10_000;

interface Gap {
  /**
   * How much two policies differ in a delay or completion time, as the logarithm of the ratio of
   * their times; negative if the first policy is faster.
   */
  readonly size: number;
  /** the difference in words, such as '99 % of the cells started within 26 s, against 2 h' */
  readonly text: string;
}

/**
 * Finds the delay or completion time metric in which two policies differ by the largest ratio.
 * Undefined if their GPU-hours differ by an even larger ratio.
 */
function timeGap(own: Verdict, other: Verdict): Gap | undefined {
  let largest: Gap | undefined;
  let toBeat = Math.abs(Math.log(own.gpuHours / other.gpuHours)) || 0;
  for (const [name, words] of TIMES) {
    const [a, b] = [own[name] ?? Number.NaN, other[name] ?? Number.NaN];
    const size = Math.log((a + NOTICED_MS) / (b + NOTICED_MS));
    if (!(Math.abs(size) > toBeat)) continue;
    toBeat = Math.abs(size);
    const time = timeForm([a, b]);
    largest = { size, text: `${words} ${time(a)}, against ${time(b)}` };
  }
  return largest;
}

/**
 * Returns a sentence about the policy whose delay or completion time differs most from the baseline
 * policy's. Returns none if GPU-hours differ by a larger ratio. Any policy may be reported as
 * faster, but only the first one after the baseline, the comparison's subject, as slower.
 */
function largestDifference(verdicts: readonly Verdict[]): string[] {
  const others = verdicts.filter(({ policy, baseline }) => policy !== baseline);
  const savings = others.map(({ savedShare }) => Math.abs(Math.log(1 - savedShare)) || 0);
  let toBeat = Math.max(0, ...savings);
  let sentences: string[] = [];
  for (const own of others) {
    const { policy, baseline, setting } = own;
    const base = verdicts.find((each) => each.policy === baseline && each.setting === setting);
    const gap = base && timeGap(own, base);
    if (gap === undefined || Math.abs(gap.size) <= toBeat) continue;
    if (gap.size > 0 && policy !== others[0]!.policy) continue;
    toBeat = Math.abs(gap.size);
    sentences = [`Under ${policy}, ${gap.text} under ${baseline}${setting && ` (${setting})`}.`];
  }
  return sentences;
}

/**
 * Returns the report's opening sentences if one policy culls idle kernels, so that users lose their
 * variables; otherwise undefined. Culling is what most platforms do, so the sentences compare it
 * with the first policy that is neither the culling policy nor the baseline.
 */
function againstCulling(verdicts: readonly Verdict[]): string[] | undefined {
  const culling = verdicts.find(({ stateLosses = 0 }) => stateLosses > 0);
  if (culling === undefined || verdicts.some(({ setting }) => setting !== culling.setting))
    return undefined;
  const losses = Math.max(1, Math.round(culling.stateLosses!));
  const lost = `users lost their variables ${losses === 1 ? 'once' : `${shortNumber(losses)} times`}`;
  const other = verdicts.find(
    ({ policy, baseline }) => ![baseline, culling.policy].includes(policy),
  );
  if (culling.policy === culling.baseline || !other?.isSameWork || !culling.isSameWork)
    return [...largestDifference(verdicts), `Under ${culling.policy}, ${lost}.`];
  const saved = 1 - other.gpuHours / culling.gpuHours;
  const range = { policy: other.policy, low: saved, high: saved };
  const than = hoursAgainst(range, percentForm([range]), culling.policy);
  const gap = timeGap(other, culling);
  const delay = gap ? `; ${gap.text} under ${culling.policy}` : '';
  return [`${other.policy} needed ${than}, under which ${lost}${delay}.`];
}

type Form = (value: number) => string;

function timeForm(times: readonly number[]): Form {
  return distinctForm(times, (ms, extra) => durationLabel(ms / 1000, 2 + extra));
}

/** A percent formatter with enough digits that no nonzero share shows as 0. */
function percentForm(ranges: readonly Range[]): Form {
  const shares = [0, ...ranges.flatMap(({ low, high }) => [low, high])];
  return distinctForm(shares, (share, extra) => String(Number((100 * share).toFixed(extra))));
}

function hoursSentence({ policy, gpuHours, utilization }: Verdict): string {
  const share = Math.round(100 * utilization);
  return `${policy} needed ${shortNumber(gpuHours)} GPU-hours, and cells ran in ${share} % of them.`;
}

interface Range {
  readonly policy: string;
  readonly low: number;
  readonly high: number;
}

/** For each policy, the lowest and highest value of the metric `of` across its comparisons. */
function rangesOf(verdicts: readonly Verdict[], of: (verdict: Verdict) => number): Range[] {
  return [...new Set(verdicts.map(({ policy }) => policy))].flatMap((policy) => {
    const values = verdicts
      .filter((verdict) => verdict.policy === policy)
      .map(of)
      .filter(Number.isFinite);
    if (values.length === 0) return [];
    return [{ policy, low: Math.min(...values), high: Math.max(...values) }];
  });
}

function savedSentence(saved: readonly Range[], baseline: string): string {
  if (saved.length > MAX_NAMED) {
    const max = saved.reduce((a, b) => (b.high > a.high ? b : a));
    if (isTie(max, percentForm([max])))
      return `No policy needed fewer GPU-hours than ${baseline} for the same work.`;
    return `${max.policy} needed the fewest GPU-hours: ${fewer(max, percentForm([max]))} than ${baseline} for the same work.`;
  }
  const [first, ...rest] = saved;
  const percent = percentForm(saved);
  const start = `${first!.policy} needed ${hoursAgainst(first!, percent, baseline)} for the same work`;
  const amount = (each: Range): string =>
    isTie(each, percent) ? `as many as ${baseline}` : fewer(each, percent);
  return `${joined([start, ...rest.map((each) => `${each.policy} ${amount(each)}`)])}.`;
}

/** True if the whole range of savings rounds to 0 %. */
function isTie({ low, high }: Range, percent: Form): boolean {
  return percent(low) === '0' && percent(high) === '0';
}

function hoursAgainst(saved: Range, percent: Form, other: string): string {
  return isTie(saved, percent)
    ? `as many GPU-hours as ${other}`
    : `${fewer(saved, percent)} GPU-hours than ${other}`;
}

/**
 * Phrases a range of savings: '58 % fewer', '40 to 67 % fewer' or 'between 3 % more and 20 %
 * fewer'.
 */
function fewer({ low, high }: Range, percent: Form): string {
  if (low < 0 && high > 0) return `between ${percent(-low)} % more and ${percent(high)} % fewer`;
  const [from, to] = (high > 0 ? [low, high] : [-high, -low]).map(percent);
  const word = high > 0 ? 'fewer' : 'more';
  return from === to ? `${to} % ${word}` : `${from} to ${to} % ${word}`;
}

function delaySentence(delays: readonly Range[]): string {
  const start = 'Half of the cells started within';
  const named =
    delays.length > MAX_NAMED
      ? [
          delays.reduce((a, b) => (b.low < a.low ? b : a)),
          delays.reduce((a, b) => (b.high > a.high ? b : a)),
        ]
      : delays;
  const time = timeForm(named.flatMap(({ low, high }) => [low, high]));
  const within = ({ low, high }: Range): string =>
    low === high ? time(low) : `${time(low)} to ${time(high)}`;
  if (delays.length === 1) return `${start} ${within(delays[0]!)}.`;
  return `${start} ${joined(named.map((each) => `${within(each)} under ${each.policy}`))}.`;
}

function joined(parts: readonly string[]): string {
  const last = parts.at(-1) ?? '';
  return parts.length < 2 ? last : `${parts.slice(0, -1).join(', ')} and ${last}`;
}
