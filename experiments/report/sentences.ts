import { roughly, shortNumber } from '../figures/index.ts';
import type { Verdict } from './verdict.ts';

/** More policies than this are not told one by one. */
const MOST_NAMED = 5;

/**
 * The result in words: GPU-hours, against the baseline where there are others, then delays. Where a
 * policy has several verdicts (other traces, clusters or options), its range is told.
 */
export function inWords(verdicts: readonly Verdict[]): string[] {
  const baseline = verdicts[0]?.baseline;
  const mine = verdicts.filter((verdict) => verdict.baseline === baseline);
  const others = mine.filter(({ policy }) => policy !== baseline);
  const comparable = others.filter(({ isSameWork }) => isSameWork);
  const saved = rangesOf(comparable, ({ savedShare }) => Math.round(100 * savedShare));
  const unlike = new Set(others.map(({ policy }) => policy));
  for (const { policy } of comparable) unlike.delete(policy);
  const delays = rangesOf(mine, ({ medianDelayMs }) => medianDelayMs);
  return [
    ...againstCulling(mine),
    ...(others.length === 0 && mine.length === 1 ? [hoursSentence(mine[0]!)] : []),
    ...(saved.length > 0 ? [savedSentence(saved, baseline!)] : []),
    ...(delays.length > 0 ? [delaySentence(delays)] : []),
    ...(unlike.size > 0
      ? [
          `${joined([...unlike])} did not do the same work as ${baseline}: do not compare GPU-hours.`,
        ]
      : []),
  ];
}

/**
 * Platforms usually stop idle kernels, so a comparison with such a policy comes first. It takes the
 * first other policy besides the baseline.
 */
function againstCulling(verdicts: readonly Verdict[]): string[] {
  const culling = verdicts.find(({ stateLosses = 0 }) => stateLosses > 0);
  if (culling === undefined || verdicts.some(({ setting }) => setting !== culling.setting))
    return [];
  const losses = Math.max(1, Math.round(culling.stateLosses!));
  const lost = `users lost their variables ${losses === 1 ? 'once' : `${shortNumber(losses)} times`}`;
  const other = verdicts.find(
    ({ policy, baseline }) => ![baseline, culling.policy].includes(policy),
  );
  if (culling.policy === culling.baseline || !other?.isSameWork || !culling.isSameWork)
    return [`Under ${culling.policy}, ${lost}.`];
  const saved = Math.round(100 * (1 - other.gpuHours / culling.gpuHours));
  const than = `${fewer({ policy: other.policy, low: saved, high: saved })} GPU-hours than`;
  return [`${other.policy} needed ${than} ${culling.policy}, under which ${lost}.`];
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

/** Lowest and highest value of each policy, in the order in which the policies appear. */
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
  if (saved.length > MOST_NAMED) {
    const most = saved.reduce((a, b) => (b.high > a.high ? b : a));
    return `${most.policy} needed the fewest GPU-hours: ${fewer(most)} than ${baseline} for the same work.`;
  }
  const [first, ...rest] = saved;
  const start = `${first!.policy} needed ${fewer(first!)} GPU-hours than ${baseline} for the same work`;
  return `${joined([start, ...rest.map((each) => `${each.policy} ${fewer(each)}`)])}.`;
}

/** '58 % fewer', '40 to 67 % fewer', 'between 3 % more and 20 % fewer'. */
function fewer({ low, high }: Range): string {
  if (low < 0 && high > 0) return `between ${-low} % more and ${high} % fewer`;
  const [from, to] = high > 0 ? [low, high] : [-high, -low];
  const word = high > 0 || low === 0 ? 'fewer' : 'more';
  return from === to ? `${to} % ${word}` : `${from} to ${to} % ${word}`;
}

function delaySentence(delays: readonly Range[]): string {
  const start = 'Half of the cells started within';
  if (delays.length === 1) return `${start} ${within(delays[0]!)}.`;
  const named =
    delays.length > MOST_NAMED
      ? [
          delays.reduce((a, b) => (b.low < a.low ? b : a)),
          delays.reduce((a, b) => (b.high > a.high ? b : a)),
        ]
      : delays;
  return `${start} ${joined(named.map((each) => `${within(each)} under ${each.policy}`))}.`;
}

function within({ low, high }: Range): string {
  const [from, to] = [low, high].map(roughly);
  return from === to ? to! : `${from} to ${to}`;
}

function joined(parts: readonly string[]): string {
  const last = parts.at(-1) ?? '';
  return parts.length < 2 ? last : `${parts.slice(0, -1).join(', ')} and ${last}`;
}
