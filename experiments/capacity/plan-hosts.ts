import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { dailyWaitOrLostMinutes } from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { idealGpuUsageOf, idealPeakGpuMillis } from '../../traces/inspect/ideal-gpu-usage.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { resample } from '../../traces/native/trace-transforms.ts';
import { type CapacitySearchTask, runSearches, type SearchOptions } from './search-runner.ts';
import { isTargetMet, type ServiceLevelTarget } from './service-level-target.ts';
import {
  fixedConfig,
  simulateFixedCluster,
  workThatFitsCluster,
} from './simulate-fixed-cluster.ts';

/** Options of `planHosts`, which finds the smallest cluster that meets a service-level target. */
export interface PlanOptions extends SearchOptions {
  readonly trace: Trace;
  /** names of built-in policies, or paths of policy files */
  readonly policies: readonly string[];
  readonly target: ServiceLevelTarget;
  /** options that override each policy's defaults */
  readonly config: PartialConfig;
  /**
   * Number of workloads to simulate per cluster size: the trace itself, then resamples of its
   * sessions.
   */
  readonly seeds: number;
  /** the largest cluster size, in hosts, that the search may simulate */
  readonly max: number;
}

/** How many hosts a policy needs. */
export interface HostCountPlan {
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
  /** undefined if the hosts are too few for some job */
  readonly summary: RunSummary | undefined;
  readonly isMet: boolean;
}

const HOURS_A_WEEK = 168;
/** A cluster of this many hosts allows every number of replicas. */
const MAX_REPLICAS = 5;

/**
 * Finds, for each policy, the smallest fixed cluster that meets a target. Uses binary search, on
 * the assumption that more hosts never do worse.
 */
export function planHosts(options: PlanOptions): Promise<HostCountPlan[]> {
  const { policies, jobs, signal, onProgress, ...question } = options;
  const questions = policies.map((policy) => ({ ...question, policy }));
  return runSearches(MIN_HOSTS_SEARCH_TASK, questions, options);
}

type HostsQuestion = Omit<PlanOptions, 'policies' | keyof SearchOptions> & { policy: string };

export const MIN_HOSTS_SEARCH_TASK: CapacitySearchTask<HostsQuestion, HostCountPlan> = {
  name: 'hosts',
  perform: planOf,
};

async function planOf(options: HostsQuestion, signal?: AbortSignal): Promise<HostCountPlan> {
  const { policy } = await resolvePolicy(options.policy, { fixed: true });
  const { target, seeds, max } = options;
  // Kernels keep the replicas that the recorded cluster allowed them, on any number of hosts.
  const recordedHosts = options.config.hosts ?? Math.max(max, MAX_REPLICAS);
  const usual = fixedConfig({ policy, config: options.config, hosts: recordedHosts });
  const config = { ...options.config, replicas: usual.replicas };
  const min = policy.container === 'session' ? usual.replicas : 1;
  const { trace } = workThatFitsCluster(options.trace, { policy, config, hosts: max });
  const traces = Array.from({ length: seeds }, (_, at) => (at === 0 ? trace : resample(trace, at)));
  const results = new Map<string, Result>();
  const run = async (hosts: number, at: number): Promise<Result> => {
    const key = `${hosts} ${at}`;
    const known = results.get(key);
    if (known !== undefined) return known;
    const cluster = { policy, config: { ...config, seed: usual.seed + at }, hosts };
    const { summary, warnings = [] } =
      (await simulateFixedCluster(traces[at]!, cluster, signal)) ?? {};
    // A simulator warning counts as missing the target: it means that work never ended, or that
    // notebooks had to wait for others to close.
    const isGood = summary !== undefined && warnings.length === 0 && isTargetMet(target, summary);
    results.set(key, { summary, isMet: isGood });
    return results.get(key)!;
  };
  const isEnough = async (hosts: number): Promise<boolean> => {
    for (const at of traces.keys()) if (!(await run(hosts, at)).isMet) return false;
    return true;
  };
  const all = (hosts: number): Promise<Result[]> =>
    Promise.all(Array.from(traces.keys(), (at) => run(hosts, at)));

  const hosts = await findFewestHosts(
    min,
    firstGuess(traces[0]!, usual.gpusPerHost),
    options,
    isEnough,
  );
  // Every job fits these hosts, or else the most, so each run has a summary.
  const found = (await all(hosts ?? max)).map(({ summary }) => summary!);
  const values = found.map((summary) => Number(summary[target.column]));
  const isMin = hosts === undefined || hosts === min;
  const less = isMin ? undefined : await all(hosts - 1);
  const { cost, host_hours: hours } = found[0]!;
  const worst = (of: '' | 'worst_user_'): number =>
    Math.max(...found.map((summary) => dailyWaitOrLostMinutes(summary, of)));
  return {
    policy: policy.name,
    hosts,
    values,
    withOneLess: less?.filter((each) => each.isMet).length,
    dailyWaitMinutes: worst(''),
    worstUserDailyWaitMinutes: worst('worst_user_'),
    weeklyCost: (Number(cost) / Number(hours)) * HOURS_A_WEEK * (hosts ?? max),
  };
}

/** The number of hosts that the trace's peak GPU demand would fill. */
function firstGuess(trace: Trace, gpusPerHost: number): number {
  const gpus = idealPeakGpuMillis(idealGpuUsageOf(trace)) / 1000;
  return Math.ceil(gpus / Math.max(1, gpusPerHost));
}

/**
 * Finds the smallest host count from `least` to `most` for which `isEnough` holds, by doubling
 * `guess` and then bisecting. Undefined if even `most` is not enough.
 */
export async function findFewestHosts(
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
