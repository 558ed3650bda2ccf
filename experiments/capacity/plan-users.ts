import type { PartialConfig } from '../../core/config/options.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { resampleUsers, sessionsByUser } from '../../traces/native/resample-users.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { type CapacitySearchTask, runSearches, type SearchOptions } from './search-runner.ts';
import { isTargetMet, locksOutUser, type ServiceLevelTarget } from './service-level-target.ts';
import {
  type FixedCluster,
  fixedConfig,
  simulateFixedCluster,
  workThatFitsCluster,
} from './simulate-fixed-cluster.ts';

/** Options of `planUsers`, which finds how many users a fixed cluster can serve. */
export interface PlanUsersOptions extends SearchOptions {
  readonly trace: Trace;
  readonly policies: readonly string[];
  readonly hosts: number;
  /** the most hours that a user may wait in a week, on average */
  readonly maxWaitHours: number;
  /** a service-level target, such as `delay.p95<30s`, to meet in addition to `maxWaitHours` */
  readonly target?: ServiceLevelTarget | undefined;
  readonly config: PartialConfig;
  readonly seeds: number;
}

/** Simulation results for one number of users on the cluster, averaged over all seeds. */
export interface UserCountResult {
  readonly users: number;
  readonly fits: boolean;
  /** hours per user and week spent waiting for cells to start or resume */
  readonly waitHoursAWeek: number;
  readonly delayP99Ms: number;
  /** GPU-hours assigned to running cells, as a share of the GPU-hours of all hosts */
  readonly utilization: number;
}

/** The result of `planUsers` for one policy: how many users the cluster can serve. */
export interface UserCapacityPlan {
  readonly policy: string;
  /** the most users that the cluster serves within the waiting limit; 0 if not even one */
  readonly users: number;
  /** true if `users` is the largest number that the search tries, so even more users may fit */
  readonly isAtLimit: boolean;
  /** the results for each number of users that the search simulated, fewest users first */
  readonly tried: readonly UserCountResult[];
}

const WEEK_MS = 604_800_000;
/**
 * Approximate limit on the cells of one simulated workload. It caps the number of users that
 * `planUsers` tries, so that the search ends within minutes.
 */
const MAX_CELLS = 500_000;
const MAX_USERS = 10_000;

/**
 * Finds, for each policy, how many users a fixed cluster can serve within the waiting limit. The
 * simulated users are random copies of the trace's users.
 */
export function planUsers(options: PlanUsersOptions): Promise<UserCapacityPlan[]> {
  const { policies, jobs, signal, onProgress, ...question } = options;
  const questions = policies.map((policy) => ({ ...question, policy }));
  return runSearches(MAX_USERS_SEARCH_TASK, questions, options);
}

type UsersQuestion = Omit<PlanUsersOptions, 'policies' | keyof SearchOptions> & { policy: string };

export const MAX_USERS_SEARCH_TASK: CapacitySearchTask<UsersQuestion, UserCapacityPlan> = {
  name: 'users',
  perform: usersOf,
};

async function usersOf(question: UsersQuestion, signal?: AbortSignal): Promise<UserCapacityPlan> {
  const { hosts, config } = question;
  const { policy } = await resolvePolicy(question.policy, { fixed: true });
  const cluster = { policy, config, hosts };
  const { trace } = workThatFitsCluster(question.trace, cluster);
  const cellsEach = trace.cells.count / sessionsByUser(trace).length;
  const limit = Math.max(1, Math.min(MAX_USERS, Math.floor(MAX_CELLS / cellsEach)));
  const tried: UserCountResult[] = [];
  const users = await findLargestFittingCount(hosts, limit, async (count) => {
    tried.push(await crowdOf(count, cluster, { ...question, trace }, signal));
    return tried.at(-1)!.fits;
  });
  tried.sort((a, b) => a.users - b.users);
  return { policy: policy.name, users, isAtLimit: users === limit, tried };
}

/** Finds the largest count that fits, by doubling and then bisection. `fits` must be monotonic. */
export async function findLargestFittingCount(
  guess: number,
  limit: number,
  fits: (count: number) => Promise<boolean>,
): Promise<number> {
  let [max, tooMany] = [0, Math.min(guess, limit)];
  while (await fits(tooMany)) {
    max = tooMany;
    if (max === limit) return max;
    tooMany = Math.min(limit, 2 * max);
  }
  while (tooMany - max > 1) {
    const middle = Math.floor((max + tooMany) / 2);
    if (await fits(middle)) max = middle;
    else tooMany = middle;
  }
  return max;
}

async function crowdOf(
  users: number,
  cluster: FixedCluster,
  options: UsersQuestion,
  signal: AbortSignal | undefined,
): Promise<UserCountResult> {
  const { seeds, target } = options;
  const first = fixedConfig(cluster).seed;
  const summaries: RunSummary[] = [];
  for (let seed = first; seed < first + seeds; seed++) {
    const trace = resampleUsers(options.trace, users, seed);
    const seeded = { ...cluster, config: { ...cluster.config, seed } };
    // The trace was fitted to this very cluster, so every job fits.
    summaries.push((await simulateFixedCluster(trace, seeded, signal))!.summary);
  }
  const mean = (measure: (summary: RunSummary) => unknown): number =>
    summaries.reduce((sum, each) => sum + Number(measure(each)), 0) / seeds;
  const userWeeks = (users * options.trace.endMs) / WEEK_MS;
  const waitHoursAWeek =
    mean((each) => Number(each['waited_hours']) + Number(each['slowed_hours'])) / userWeeks;
  const isDone = mean((each) => Number(each['unfinished']) + Number(each['rejected'])) === 0;
  const meetsTarget = target === undefined || summaries.every((each) => isTargetMet(target, each));
  const isLocked = summaries.some((each) => locksOutUser(each, options.maxWaitHours * 3_600_000));
  return {
    users,
    fits: isDone && !isLocked && meetsTarget && waitHoursAWeek <= options.maxWaitHours,
    waitHoursAWeek,
    delayP99Ms: mean((each) => each['delay_p99_ms']),
    utilization: mean((each) => each['utilization']),
  };
}
