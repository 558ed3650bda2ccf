import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { configFor, resolvePolicy } from '../../sim/policy-file.ts';
import { delayMinutes } from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { simulate } from '../../sim/simulate.ts';
import { oracleOf, oraclePeakGpuMillis } from '../../traces/inspect/oracle.ts';
import { resample } from '../../traces/native/sample.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { isMet, type Target } from './target.ts';

/** Options of `planHosts`, which finds the smallest cluster that meets a service-level target. */
export interface PlanOptions {
  readonly trace: Trace;
  /** names of built-in policies, or paths of policy files */
  readonly policies: readonly string[];
  readonly target: Target;
  /** options that override each policy's defaults */
  readonly config: PartialConfig;
  /**
   * Number of workloads to simulate per cluster size: the trace itself, then resamples of its
   * sessions.
   */
  readonly seeds: number;
  /** the largest cluster size, in hosts, that the search may simulate */
  readonly max: number;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((what: string) => void) | undefined;
}

/** How many hosts a policy needs. */
export interface Plan {
  readonly policy: string;
  /**
   * The fewest hosts on which all simulated workloads meet the service-level target; undefined if
   * even the largest allowed cluster misses it.
   */
  readonly hosts: number | undefined;
  /**
   * The target's metric, such as the p95 delay, for each simulated workload on `hosts` hosts. If no
   * cluster size met the target, these are the values for the largest size tried.
   */
  readonly values: readonly number[];
  /**
   * Number of simulated workloads that still meet the service-level target on `hosts` - 1 hosts;
   * undefined if that size was not tried.
   */
  readonly withOneLess: number | undefined;
  /** minutes waited per user and day at that size, in the worst workload */
  readonly dailyWaitMinutes: number;
  readonly worstUserDailyWaitMinutes: number;
  /** cost in dollars of running the planned number of hosts for a week */
  readonly weeklyCost: number;
}

interface Result {
  readonly summary: Summary;
  readonly isMet: boolean;
}

const HOURS_A_WEEK = 168;

/**
 * Finds, for each policy, the smallest fixed cluster that meets a target. Uses binary search, on
 * the assumption that more hosts never do worse.
 */
export async function planHosts(options: PlanOptions): Promise<Plan[]> {
  const { trace, seeds, policies } = options;
  const traces = Array.from({ length: seeds }, (_, at) => (at === 0 ? trace : resample(trace, at)));
  const plans: Plan[] = [];
  for (const policy of policies) plans.push(await planOf(policy, traces, options));
  return plans;
}

async function planOf(name: string, traces: readonly Trace[], options: PlanOptions): Promise<Plan> {
  const { policy } = await resolvePolicy(name, { fixed: true });
  const { target, signal, onProgress } = options;
  const usual = configFor(policy, options.config);
  const min = policy.container === 'session' ? usual.replicas : 1;
  const results = new Map<string, Result>();
  const run = async (hosts: number, at: number): Promise<Result> => {
    const key = `${hosts} ${at}`;
    const known = results.get(key);
    if (known !== undefined) return known;
    onProgress?.(`${policy.name} with ${hosts} hosts`);
    const seed = usual.seed + at;
    const config = configFor(policy, options.config, { hosts, fixed: true, seed });
    const { summary, warnings } = await simulate({ trace: traces[at]!, policy, config, signal });
    // A simulator warning counts as missing the target: it means that work never ended, or that
    // notebooks had to wait for others to close.
    const result = { summary, isMet: warnings.length === 0 && isMet(target, summary) };
    results.set(key, result);
    return result;
  };
  const isEnough = async (hosts: number): Promise<boolean> => {
    for (const at of traces.keys()) if (!(await run(hosts, at)).isMet) return false;
    return true;
  };
  const all = (hosts: number): Promise<Result[]> =>
    Promise.all(Array.from(traces.keys(), (at) => run(hosts, at)));

  const hosts = await fewest(min, firstGuess(traces[0]!, usual.gpusPerHost), options, isEnough);
  const found = await all(hosts ?? options.max);
  const values = found.map(({ summary }) => Number(summary[target.column]));
  const isMin = hosts === undefined || hosts === min;
  const less = isMin ? undefined : await all(hosts - 1);
  const { cost, host_hours: hours } = found[0]!.summary;
  const worst = (of: '' | 'worst_user_'): number =>
    Math.max(...found.map(({ summary }) => delayMinutes(summary, of)));
  return {
    policy: policy.name,
    hosts,
    values,
    withOneLess: less?.filter((each) => each.isMet).length,
    dailyWaitMinutes: worst(''),
    worstUserDailyWaitMinutes: worst('worst_user_'),
    weeklyCost: (Number(cost) / Number(hours)) * HOURS_A_WEEK * (hosts ?? options.max),
  };
}

/** The number of hosts that the trace's peak GPU demand would fill. */
function firstGuess(trace: Trace, gpusPerHost: number): number {
  const gpus = oraclePeakGpuMillis(oracleOf(trace)) / 1000;
  return Math.ceil(gpus / Math.max(1, gpusPerHost));
}

/**
 * Finds the smallest host count from `least` to `most` for which `isEnough` holds, by doubling
 * `guess` and then bisecting. Undefined if even `most` is not enough.
 */
export async function fewest(
  min: number,
  guess: number,
  { max }: Pick<PlanOptions, 'max'>,
  isEnough: (hosts: number) => Promise<boolean>,
): Promise<number | undefined> {
  if (max < min)
    throw new NbosError('usage', `--hosts: kernels have ${min} replicas, and need as many hosts`);
  let enough = Math.min(max, Math.max(min, guess));
  let tooFew = min - 1;
  while (!(await isEnough(enough))) {
    if (enough === max) return undefined;
    tooFew = enough;
    enough = Math.min(max, enough * 2);
  }
  while (enough - tooFew > 1) {
    const middle = Math.floor((enough + tooFew) / 2);
    if (await isEnough(middle)) enough = middle;
    else tooFew = middle;
  }
  return enough;
}
