import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { configFor } from '../../sim/policy-file.ts';
import { delayMinutes } from '../../sim/record/measures.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { simulate } from '../../sim/simulate.ts';
import { scaleGpuMemory } from '../../traces/native/gpu-memory.ts';
import { sessionsByUser, withMoreUsers } from '../../traces/native/population.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { fewest } from './plan.ts';
import { isMet, parseTarget, type Target } from './target.ts';
import { areApart } from './too-little.ts';
import { maxThatFit } from './users.ts';

/** The capacity searches try at most this multiple of the site's current servers and users. */
const MAX_GROWTH = 5;
const DAY_MS = 86_400_000;
/**
 * When searching for how many more users fit on a cluster, the longest total wait of any user may
 * grow by two hours per week. This constant is that limit, in hours per ms of trace. A trace counts
 * as at least a day, or a short one would not allow for one slower kernel start.
 */
const EXTRA_HOURS_PER_MS = 2 / (7 * DAY_MS);

/** The input of `planSite`: a site's workload, its current servers and the service-level target. */
export interface SiteQuestion {
  readonly trace: Trace;
  /** the first policy is the one to plan for; the others are shown as alternatives */
  readonly policies: readonly Policy[];
  /** number of servers that the site has today */
  readonly hosts: number;
  readonly config: PartialConfig;
  readonly target: Target;
  readonly seeds: number;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
}

/**
 * The smallest cluster that meets the service-level target. Each measure is the worst over all
 * seeds.
 */
export interface Sizing {
  /** the policy's name, or a description of the changed assumption, such as '50 % more users' */
  readonly name: string;
  readonly isMet: boolean;
  /** the fewest servers that meet the target; if none do, the largest number tried */
  readonly hosts: number;
  /**
   * Set only if no cluster size meets the service-level target: the number of servers beyond which
   * more hardly help. Its p99 delay is within 10 % of that of the largest cluster tried.
   */
  readonly usefulHosts?: number;
  readonly replicas: number;
  readonly delayP99Ms: number;
  readonly dailyWaitMinutes: number;
  readonly worstUserDailyWaitMinutes: number;
  readonly worstUserHours: number;
  readonly waitedHours: number;
  readonly stateLosses: number;
}

/** How many servers one policy needs, and how many more users it fits on the current servers. */
export interface PolicySizing extends Sizing {
  /**
   * How many more users fit on the site's current servers; null if today's users miss the target,
   * or if the plan `isApart`.
   */
  readonly moreUsers: number | null;
  /** true if `moreUsers` is the largest number that the search tries, so even more users may fit */
  readonly isAtLimit: boolean;
}

/** The result of `planSite`: the servers needed under each policy and under changed assumptions. */
export interface SitePlan {
  readonly users: number;
  /** true if the notebooks were hardly ever open together, so that the plan adds no users */
  readonly isApart: boolean;
  readonly policies: readonly PolicySizing[];
  /**
   * Servers that the first policy needs when one assumption, such as model size, is changed at a
   * time.
   */
  readonly variations: readonly Sizing[];
}

interface Trial extends SiteQuestion {
  readonly policy: Policy;
  readonly moreUsers: number;
}

/**
 * Simulator options for a site whose servers have these GPU counts. Any hosts simulated beyond the
 * listed ones have the size of the last server.
 */
export function serverOptions(servers: readonly number[], prices: PartialConfig): PartialConfig {
  const sizes = [...new Set(servers)];
  const hostTypes = sizes.map((gpus) => ({
    ...hostTypesOf(resolveConfig(prices, { gpusPerHost: gpus }))[0]!,
    name: `${gpus}-gpus`,
    maxHosts: gpus === sizes.at(-1) ? 1_000_000 : servers.filter((each) => each === gpus).length,
  }));
  return { gpusPerHost: sizes[0]!, ...(sizes.length > 1 && { hostTypes }) };
}

/**
 * Finds how many servers a site needs and how many users it can add, under each policy, and how the
 * number of servers changes with the assumptions.
 */
export async function planSite(question: SiteQuestion): Promise<SitePlan> {
  const users = sessionsByUser(question.trace).length;
  const limit = (MAX_GROWTH - 1) * users;
  const trials = question.policies.map((policy) => ({ ...question, policy, moreUsers: 0 }));
  const policies: PolicySizing[] = [];
  const variations: Sizing[] = [];
  const isApart = areApart(question.trace);
  const varied = variationsOf(trials[0]!, users).filter(
    ([, { moreUsers }]) => !isApart || moreUsers === 0,
  );
  const report = (): void =>
    question.onProgress?.(policies.length + variations.length, trials.length + varied.length);
  for (const trial of trials) {
    report();
    let worstHours = 0;
    for await (const summary of runs(trial, question.hosts))
      worstHours = Math.max(worstHours, Number(summary['worst_user_waited_hours']));
    // Also limit the longest total wait of any user. A user who never gets GPUs is stuck on one
    // cell, and one slow cell hardly changes a delay percentile over all cells.
    const maxHours = worstHours + EXTRA_HOURS_PER_MS * Math.max(DAY_MS, question.trace.endMs);
    const fits = (moreUsers: number): Promise<boolean> =>
      meetsTarget({ ...trial, moreUsers }, question.hosts, maxHours);
    const moreUsers = !isApart && (await fits(0)) ? await maxThatFit(users, limit, fits) : null;
    const sizing = await size(trial.policy.name, trial);
    policies.push({ ...sizing, moreUsers, isAtLimit: moreUsers === limit });
  }
  for (const [name, trial] of varied) {
    report();
    variations.push(await size(name, trial));
  }
  return { users, isApart, policies, variations };
}

function variationsOf(trial: Trial, users: number): [name: string, trial: Trial][] {
  const usual = configOf(trial);
  const changed = (config: PartialConfig): Trial => ({
    ...trial,
    config: { ...trial.config, ...config },
  });
  const models = (factor: number): Trial => ({
    ...changed({
      modelSizesFrom: usual.modelSizesFrom,
      stateMedianMb: factor * usual.stateMedianMb,
      modelSizesMb: Object.fromEntries(
        Object.entries(usual.modelSizesMb).map(([name, mb]) => [name, factor * mb]),
      ),
    }),
    trace: scaleGpuMemory(trial.trace, factor),
  });
  const slowStore = changed({
    storeReadMbPerS: usual.storeReadMbPerS / 4,
    storeWriteMbPerS: usual.storeWriteMbPerS / 4,
  });
  const variations: [string, Trial][] = [
    ['50 % more users', { ...trial, moreUsers: Math.ceil(users / 2) }],
    ['twice as many users', { ...trial, moreUsers: users }],
    ['models a quarter as large', models(1 / 4)],
    ['models four times as large', models(4)],
    ['storage a quarter as fast', slowStore],
    ['the driver cannot park idle processes', changed({ parking: false })],
  ];
  if (usual.replicas > 1) variations.push(['no standby replicas', changed({ replicas: 1 })]);
  return variations;
}

/**
 * The simulator configuration for a policy on a fixed cluster. If the site has fewer servers than
 * the policy wants replicas, each kernel gets a single replica.
 */
export function configOf(trial: Pick<Trial, 'policy' | 'config' | 'hosts'>): Config {
  const { policy, config, hosts } = trial;
  const { replicas } = resolveConfig(policy.defaults, config);
  const canReplicate = policy.replicated && replicas <= hosts;
  return configFor(policy, config, { hosts, fixed: true, replicas: canReplicate ? replicas : 1 });
}

async function* runs(trial: Trial, hosts: number): AsyncGenerator<Summary> {
  const { policy, moreUsers, signal } = trial;
  const usual = configOf(trial);
  for (let seed = usual.seed; seed < usual.seed + trial.seeds; seed++) {
    const trace = withMoreUsers(trial.trace, moreUsers, seed);
    yield (await simulate({ trace, policy, config: { ...usual, hosts, seed }, signal })).summary;
  }
}

async function meetsTarget(trial: Trial, hosts: number, maxHours = Infinity): Promise<boolean> {
  for await (const summary of runs(trial, hosts))
    if (
      !isMet(trial.target, summary) ||
      Number(summary['rejected']) > 0 ||
      Number(summary['worst_user_waited_hours']) > maxHours
    )
      return false;
  return true;
}

async function size(name: string, trial: Trial): Promise<Sizing> {
  const { replicas, hostTypes } = configOf(trial);
  const allowed = hostTypes.reduce((sum, { maxHosts }) => sum + maxHosts, 0) || Infinity;
  const maximum = Math.min(allowed, MAX_GROWTH * trial.hosts);
  const hosts = await fewest(replicas, trial.hosts, { max: maximum }, (count) =>
    meetsTarget(trial, count),
  );
  const summaries: Summary[] = [];
  for await (const summary of runs(trial, hosts ?? maximum)) summaries.push(summary);
  const worst = (column: string): number =>
    summaries.reduce((max, summary) => Math.max(max, Number(summary[column])), 0);
  const dailyWaitMinutes = Math.max(...summaries.map((each) => delayMinutes(each)));
  const target = {
    ...parseTarget(`delay.p99<${Math.ceil(1.1 * (worst('delay_p99_ms') || 0)) + 1}ms`),
    dailyWaitMinutes: 1.1 * dailyWaitMinutes + 1,
  };
  const isAsGood = (count: number): Promise<boolean> => meetsTarget({ ...trial, target }, count);
  const useful =
    hosts === undefined
      ? await fewest(replicas, trial.hosts, { max: maximum }, isAsGood)
      : undefined;
  return {
    name,
    // Report that more servers do not help only if the delay levels off well below the largest size
    // tried. Otherwise the target may still be missed for lack of servers.
    ...(useful !== undefined && useful <= maximum / 2 && { usefulHosts: useful }),
    isMet: hosts !== undefined,
    hosts: hosts ?? maximum,
    replicas,
    delayP99Ms: worst('delay_p99_ms'),
    dailyWaitMinutes,
    worstUserDailyWaitMinutes: Math.max(
      ...summaries.map((each) => delayMinutes(each, 'worst_user_')),
    ),
    worstUserHours: worst('worst_user_waited_hours'),
    waitedHours: worst('waited_hours'),
    stateLosses: worst('state_losses'),
  };
}
