import { minutesText } from '../../sim/record/measures.ts';
import { distinctValueFormatter, durationLabel, formatThreeDigits } from '../figures/index.ts';
import type { ComparedField, Verdict } from './comparison-verdicts.ts';
import {
  acrossSettings,
  costInGpuHours,
  costInWaiting,
  TIME_PHRASES,
  workUnitOf,
} from './headline-context.ts';

/**
 * With more policies than this, the report's opening sentences name only the best or worst ones.
 */
const MAX_NAMED = 5;

function oneSeedCaveat({ isSingleRun }: Verdict): string {
  const advice = isSingleRun
    ? 'Repeat the runs with another --seed, or on another period of your log,'
    : 'Add --seeds 5 --resample';
  return `One seed gives no interval, so a difference may be chance. ${advice} to find out.`;
}

/** The plain-language summary at the top of a report. */
export interface ReportSummary {
  /** sentences that state the results of a policy comparison, the most important first */
  readonly findings: readonly string[];
  /** reasons why the comparison may mislead */
  readonly caveats: readonly string[];
  /** the setting from which the first finding quotes its numbers, if it quotes from only one */
  readonly setting: string | undefined;
}

/** A finding on one policy in one setting, which may open a report. */
interface Lead {
  readonly text: string;
  readonly setting: string;
  /** the policy that `text` presents as no worse than the baseline, so that its cost must follow */
  readonly favours?: string | undefined;
  /** sentences on other policies and settings, which come after the cost */
  readonly context?: string;
}

/** Words each lead, and names a policy's cost in the first lead that favours the policy. */
function withCosts(leads: readonly Lead[], all: readonly Verdict[]): string[] {
  return leads.map(({ text, favours, context = '' }, at) => {
    const isFirst = leads.findIndex((each) => each.favours === favours) === at;
    return text + (favours !== undefined && isFirst ? costInWaiting(favours, all) : '') + context;
  });
}

/**
 * Summarizes a policy comparison in sentences: the largest difference, GPU-hours against the
 * baseline policy, then delays. A policy that ran with several traces, clusters or option sets is
 * reported as a range. A difference whose interval includes zero is called a tie.
 */
export function summarizeVerdicts(verdicts: readonly Verdict[]): ReportSummary {
  const baseline = verdicts[0]?.baseline;
  const mine = verdicts.filter((verdict) => verdict.baseline === baseline);
  const others = mine.filter(({ policy }) => policy !== baseline);
  const comparable = others.filter(({ isSameWork }) => isSameWork);
  const hoursTie = ({ ties }: Verdict): boolean => ties?.gpuHours?.includes(baseline!) === true;
  const differing = new Set(
    comparable.filter((each) => !hoursTie(each)).map(({ policy }) => policy),
  );
  const saved = rangesOf(
    comparable.filter(({ policy }) => differing.has(policy)),
    (each) => (hoursTie(each) ? 0 : each.savedShare),
  );
  const tied = new Set(
    comparable.map(({ policy }) => policy).filter((name) => !differing.has(name)),
  );
  const unlike = new Set(others.map(({ policy }) => policy));
  for (const { policy } of comparable) unlike.delete(policy);
  const delays = rangesOf(mine, ({ medianDelayMs }) => medianDelayMs);
  const seers = new Set(mine.filter(({ knowsFuture }) => knowsFuture).map(({ policy }) => policy));
  const unit = workUnitOf(mine);
  const leading = [
    ...meanLoss(LOSSES[unit], mine),
    ...(againstCulling(mine) ?? largestDifference(mine)),
  ];
  const saver = leading.length === 0 ? saved.find(({ high }) => high > 0) : undefined;
  const cost = saver === undefined ? '' : costInWaiting(saver.policy, mine);
  const findings = [
    ...withCosts(leading, mine),
    ...(others.length === 0 && mine.length === 1 ? [hoursSentence(mine[0]!)] : []),
    ...(saved.length > 0 ? [savedSentence(saved, baseline!) + cost] : []),
    ...(tied.size > 0 ? [`In GPU-hours, ${baseline} ties with ${joined([...tied])}.`] : []),
    ...(delays.length > 0 ? [delaySentence(delays, unit) + delayTies(mine)] : []),
  ];
  const caveats = [
    ...(others.length > 0 && mine[0]!.seeds === 1 ? [oneSeedCaveat(mine[0]!)] : []),
    ...about(unlike, `did not do the same work as ${baseline}: do not compare GPU-hours.`),
    ...about(
      seers,
      `knew each ${unit}'s run time or peak memory in advance, which no live system does.`,
    ),
  ];
  return { findings, caveats, setting: leading[0]?.setting };
}

const MINUTES_A_DAY = 1_440;

/** Whether two policies cannot be told apart in a field. */
function ties(own: Verdict, other: Verdict, field: ComparedField): boolean {
  return own.ties?.[field]?.includes(other.policy) === true;
}

/** The policy with the least value, among those of `setting` that did the baseline's work. */
function bestOf(all: readonly Verdict[], setting: string, of: (each: Verdict) => number): Verdict {
  return all
    .filter((each) => each.setting === setting && each.isSameWork)
    .reduce((a, b) => (of(b) < of(a) ? b : a));
}

/** A further sentence that names the best policy in a field, if it is none of the `named` ones. */
function bestBeside(
  all: readonly Verdict[],
  named: readonly Verdict[],
  field: ComparedField,
  form: Form,
): string {
  const of = (each: Verdict): number => each[field] ?? Number.NaN;
  const better = named.reduce((a, b) => (of(b) < of(a) ? b : a));
  const best = bestOf(all, better.setting, of);
  if (!(of(best) < of(better))) return '';
  return ties(best, better, field)
    ? ` ${best.policy} ties with ${better.policy}.`
    : ` ${best.policy} did best, with ${form(of(best))}.`;
}

/** A measure of the time that waiting costs users, which a report's first sentence compares. */
interface Loss {
  readonly field: ComparedField;
  /** follows "In", in a sentence on a tie */
  readonly name: string;
  readonly of: (each: Verdict) => number;
  /** a smaller difference does not lead a report */
  readonly noticed: number;
  readonly form: Form;
  /** words the losses of a policy and the baseline, as in "a job waited 2 h, against 5 h" */
  readonly compare: (own: Verdict, base: Verdict) => string;
}

/** Reports compare minutes lost per user, or the mean wait for batch logs, which may lack users. */
const LOSSES = {
  cell: {
    field: 'dailyLostMinutes',
    name: 'the time that users lose',
    of: lostMinutes,
    noticed: 5,
    form: inMinutes,
    compare: lostMinutesText,
  },
  job: {
    field: 'meanJobWaitMs',
    name: 'the mean wait of jobs',
    of: ({ meanJobWaitMs }) => meanJobWaitMs!,
    noticed: 60_000,
    form: (ms) => durationLabel(ms / 1000, 2),
    compare(own, base) {
      const times = [own.meanJobWaitMs!, base.meanJobWaitMs!];
      const [ownTime, baseTime] = times.map(timeForm(times));
      return `jobs waited ${ownTime} on average, against ${baseTime}`;
    },
  },
} satisfies Record<string, Loss>;

/** The verdicts of the setting in which a policy differs most from the baseline, beyond chance. */
function mostTellingSetting({ field, of }: Loss, verdicts: readonly Verdict[]): Verdict[] {
  const baseOf = ({ setting }: Verdict): Verdict => verdicts.find((v) => v.setting === setting)!;
  const gapOf = (each: Verdict): number => {
    const base = baseOf(each);
    const isShown = each.isSameWork && !ties(each, base, field);
    return (isShown && Math.abs(of(each) - of(base))) || 0;
  };
  const [widest] = verdicts.toSorted((a, b) => gapOf(b) - gapOf(a));
  return verdicts.filter(({ setting }) => setting === widest?.setting);
}

/** Runs of earlier versions have only the minutes waited. */
function lostMinutes(each: Verdict): number {
  return each.dailyLostMinutes || (each.dailyWaitMinutes ?? Number.NaN);
}

function lostMinutesText(own: Verdict, base: Verdict): string {
  const worst = (each: Verdict): string =>
    minutesText(each.worstUserDailyLostMinutes || each.worstUserDailyWaitMinutes!);
  const [ownMinutes, baseMinutes] = [own, base].map((each) => minutesText(lostMinutes(each)));
  // Cells of one user can wait side by side and for days, so their waits can exceed a day.
  const isSummed = Math.max(lostMinutes(own), lostMinutes(base)) > MINUTES_A_DAY;
  const loss = isSummed
    ? `the cells that a user submitted in a day lost ${ownMinutes} minutes in all`
    : `a user lost ${ownMinutes} minutes a day`;
  const [ownWorst, baseWorst] = ties(own, base, 'worstUserDailyLostMinutes')
    ? ['', '']
    : [` and the worst-off user ${worst(own)}`, ` and ${worst(base)}`];
  return `${loss}${ownWorst}, against ${baseMinutes}${baseWorst}`;
}

/**
 * Returns a sentence on the time lost, if the means differ noticeably. It compares the best policy
 * with the baseline or, if the baseline is best, with the next policy.
 */
function meanLoss(loss: Loss, all: readonly Verdict[]): Lead[] {
  const { field, of, noticed, form } = loss;
  const verdicts = mostTellingSetting(loss, all);
  const [base, next] = verdicts;
  if (base === undefined || next?.setting !== base.setting) return [];
  const best = bestOf(verdicts, base.setting, of);
  const isBestAhead = of(base) - of(best) >= noticed;
  const own = isBestAhead ? best : next;
  if (!(Math.abs(of(own) - of(base)) >= noticed)) return [];
  const { setting } = base;
  const where = setting && ` (${setting})`;
  const across = acrossSettings(own, field, all);
  const tiedWithBest = best.ties?.[field] ?? [];
  if (ties(own, base, field)) {
    const isBestInTie = tiedWithBest.includes(own === best ? base.policy : own.policy);
    const rivals = isBestInTie ? tiedWithBest : [own.policy];
    const first = isBestInTie ? best : base;
    const rest = isBestInTie ? '' : bestBeside(verdicts, [own, base], field, form);
    const text = `In ${loss.name}, ${first.policy} ties with ${joined(rivals)}${where}: over ${base.seeds} seeds, the differences between their means may be chance.`;
    return [{ text, setting, favours: own.policy, context: rest + across }];
  }
  const rest =
    own === best && tiedWithBest.length > 0
      ? ` ${own.policy} ties with ${joined(tiedWithBest)}.`
      : bestBeside(verdicts, [own, base], field, form);
  const text = `Under ${own.policy}, ${loss.compare(own, base)} under ${base.policy}${where}.${isBestAhead ? costInGpuHours(own) : ''}`;
  const favours = of(own) < of(base) ? own.policy : undefined;
  return [{ text, setting, favours, context: rest + across }];
}

function inMinutes(minutes: number): string {
  return `${minutesText(minutes)} minutes`;
}

/** Names the policies whose median delay ties with the baseline's in every setting. */
function delayTies(verdicts: readonly Verdict[]): string {
  const { baseline } = verdicts[0]!;
  const tied = [...new Set(verdicts.map(({ policy }) => policy))].filter((policy) =>
    verdicts.every(
      (each) => each.policy !== policy || each.ties?.medianDelayMs?.includes(baseline),
    ),
  );
  return tied.length === 0 ? '' : ` In that, ${baseline} ties with ${joined(tied)}.`;
}

function about(policies: ReadonlySet<string>, predicate: string): string[] {
  return policies.size === 0 ? [] : [`${joined([...policies])} ${predicate}`];
}

/** The delays that a report's summary may quote, with the percentiles of its table and chart. */
const TIMES = ['medianDelayMs', 'p99DelayMs', 'meanTctMs'] as const;

/**
 * Added to two policies' delays or completion times before their ratio is taken. This keeps a
 * difference that users would not notice, such as 0.2 s against 3 ms, from leading the report.
 */
const NOTICED_MS = 10_000;

interface Gap {
  readonly field: (typeof TIMES)[number];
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
  let toBeat = ties(own, other, 'gpuHours')
    ? 0
    : Math.abs(Math.log(own.gpuHours / other.gpuHours)) || 0;
  for (const name of TIMES) {
    const [a, b] = [own[name] ?? Number.NaN, other[name] ?? Number.NaN];
    const size = Math.log((a + NOTICED_MS) / (b + NOTICED_MS));
    if (!(Math.abs(size) > toBeat) || ties(own, other, name)) continue;
    toBeat = Math.abs(size);
    const time = timeForm([a, b]);
    const phrase = TIME_PHRASES[name](workUnitOf([own, other]));
    largest = { field: name, size, text: `${phrase} ${time(a)}, against ${time(b)}` };
  }
  return largest;
}

/**
 * Returns a sentence about the policy whose delay or completion time differs most from the baseline
 * policy's. Returns none if GPU-hours differ by a larger ratio. Any policy may be reported as
 * faster, but only the first one after the baseline, the comparison's subject, as slower.
 */
function largestDifference(verdicts: readonly Verdict[]): Lead[] {
  const others = verdicts.filter(({ policy, baseline }) => policy !== baseline);
  const savings = others
    .filter(({ ties: tied, baseline }) => !tied?.gpuHours?.includes(baseline))
    .map(({ savedShare }) => Math.abs(Math.log(1 - savedShare)) || 0);
  let toBeat = Math.max(0, ...savings);
  let leads: Lead[] = [];
  for (const own of others) {
    const { policy, baseline, setting } = own;
    const base = verdicts.find((each) => each.policy === baseline && each.setting === setting);
    const gap = base && timeGap(own, base);
    if (gap === undefined || Math.abs(gap.size) <= toBeat) continue;
    if (gap.size > 0 && policy !== others[0]!.policy) continue;
    toBeat = Math.abs(gap.size);
    const best = bestBeside(verdicts, [own, base!], gap.field, (ms) => durationLabel(ms / 1000, 3));
    const cost = gap.size < 0 ? costInGpuHours(own) : '';
    const across = acrossSettings(own, gap.field, verdicts);
    const text = `Under ${policy}, ${gap.text} under ${baseline}${setting && ` (${setting})`}.${cost}`;
    leads = [{ text, setting, favours: gap.size < 0 ? policy : undefined, context: best + across }];
  }
  return leads;
}

/**
 * Returns the report's opening sentences if one policy culls idle kernels, so that users lose their
 * variables; otherwise undefined. Culling is what most platforms do, so the sentences compare it
 * with the first policy that is neither the culling policy nor the baseline.
 */
function againstCulling(verdicts: readonly Verdict[]): Lead[] | undefined {
  const culling = verdicts.find(({ stateLosses = 0 }) => stateLosses > 0);
  if (culling === undefined || verdicts.some((each) => each.setting !== culling.setting))
    return undefined;
  const { setting } = culling;
  const losses = Math.max(1, Math.round(culling.stateLosses!));
  const lost = `users lost their variables ${losses === 1 ? 'once' : `${formatThreeDigits(losses)} times`}`;
  const other = verdicts.find(
    ({ policy, baseline }) => ![baseline, culling.policy].includes(policy),
  );
  if (culling.policy === culling.baseline || !other?.isSameWork || !culling.isSameWork)
    return [...largestDifference(verdicts), { text: `Under ${culling.policy}, ${lost}.`, setting }];
  const saved = 1 - other.gpuHours / culling.gpuHours;
  const range = { policy: other.policy, low: saved, high: saved };
  const hours = ties(other, culling, 'gpuHours')
    ? `ties in GPU-hours with ${culling.policy}`
    : `needed ${hoursAgainst(range, percentForm([range]), culling.policy)}`;
  const gap = timeGap(other, culling);
  const delay = gap ? `; ${gap.text} under ${culling.policy}` : '';
  const form = (gpuHours: number): string => `${formatThreeDigits(gpuHours)} GPU-hours`;
  const best = bestBeside(verdicts, [other, culling], 'gpuHours', form);
  return [{ text: `${other.policy} ${hours}, under which ${lost}${delay}.${best}`, setting }];
}

type Form = (value: number) => string;

function timeForm(times: readonly number[]): Form {
  return distinctValueFormatter(times, (ms, extra) => durationLabel(ms / 1000, 2 + extra));
}

/** A percent formatter with enough digits that no nonzero share shows as 0. */
function percentForm(ranges: readonly Range[]): Form {
  const shares = [0, ...ranges.flatMap(({ low, high }) => [low, high])];
  return distinctValueFormatter(shares, (share, extra) =>
    String(Number((100 * share).toFixed(extra))),
  );
}

function hoursSentence(verdict: Verdict): string {
  const { policy, gpuHours, utilization } = verdict;
  const share = Math.round(100 * utilization);
  return `${policy} needed ${formatThreeDigits(gpuHours)} GPU-hours, and ${workUnitOf([verdict])}s ran in ${share} % of them.`;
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
    if (roundsToZero(max, percentForm([max])))
      return `No policy needed fewer GPU-hours than ${baseline} for the same work.`;
    return `${max.policy} needed the fewest GPU-hours: ${fewer(max, percentForm([max]))} than ${baseline} for the same work.`;
  }
  const [first, ...rest] = saved;
  const percent = percentForm(saved);
  const start = `${first!.policy} needed ${hoursAgainst(first!, percent, baseline)} for the same work`;
  const amount = (each: Range): string =>
    roundsToZero(each, percent) ? `as many as ${baseline}` : fewer(each, percent);
  return `${joined([start, ...rest.map((each) => `${each.policy} ${amount(each)}`)])}.`;
}

/** True if the whole range of savings rounds to 0 %. */
function roundsToZero({ low, high }: Range, percent: Form): boolean {
  return percent(low) === '0' && percent(high) === '0';
}

function hoursAgainst(saved: Range, percent: Form, other: string): string {
  return roundsToZero(saved, percent)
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

function delaySentence(delays: readonly Range[], unit: string): string {
  const start = `Half of the ${unit}s started within`;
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
