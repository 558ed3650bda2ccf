import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { dailyWaitOrLostMinutes } from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { scaleGpuMemory } from '../../traces/native/gpu-memory.ts';
import { totalCellGpuMillisMs } from '../../traces/native/import-notes.ts';
import { sessionsByUser, withMoreUsers } from '../../traces/native/resample-users.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { findFewestHosts } from './plan-hosts.ts';
import { findLargestFittingCount } from './plan-users.ts';
import { type CapacitySearchTask, runSearches, type SearchOptions } from './search-runner.ts';
import {
  isTargetMet,
  type MissedRule,
  missedRuleOf,
  parseTarget,
  type ServiceLevelTarget,
} from './service-level-target.ts';
import {
  type FixedCluster,
  fixedConfig,
  growsInProportion,
  simulateFixedCluster,
  workThatFitsCluster,
} from './simulate-fixed-cluster.ts';
import { notebooksNeverOverlap } from './small-workload-warning.ts';

/** The capacity searches try at most this multiple of the site's current servers and users. */
export const MAX_SITE_GROWTH_FACTOR = 5;
const DAY_MS = 86_400_000;
/**
 * When searching for how many more users fit on a cluster, the longest total wait of any user may
 * grow by two hours per week. This constant is that limit, in hours per ms of trace. A trace counts
 * as at least a day, or a short one would not allow for one slower kernel start.
 */
const EXTRA_HOURS_PER_MS = 2 / (7 * DAY_MS);

/** The input of `planSite`: a site's workload, its current servers and the service-level target. */
export interface SitePlanRequest {
  /** true if starting work takes no time, so that the sizes of models and storage do not matter */
  readonly startsAtOnce?: boolean;
  readonly trace: Trace;
  /** names or files; the first is the one to plan for, and the others are shown as alternatives */
  readonly policies: readonly string[];
  /** number of servers that the site has today */
  readonly hosts: number;
  readonly config: PartialConfig;
  readonly target: ServiceLevelTarget;
  readonly seeds: number;
}

/**
 * The smallest cluster that meets the service-level target. Each measure is the worst over all
 * seeds.
 */
export interface ClusterSizing {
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
export interface PolicySizing extends ClusterSizing {
  /**
   * How many more users fit on the site's current servers; null if today's users miss the target,
   * or if the plan `isApart`.
   */
  readonly moreUsers: number | null;
  /** true if `moreUsers` is the largest number that the search tries, so even more users may fit */
  readonly isAtLimit: boolean;
  /**
   * Minutes waited per user and day on the site's current servers, in the worst seed. Only the
   * first policy has it; null if those servers cannot run some job.
   */
  readonly todayDailyWaitMinutes?: number | null;
  /** the rule that the site's current servers miss, if any; only the first policy has it */
  readonly todayMissedRule?: MissedRule | undefined;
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
  readonly variations: readonly ClusterSizing[];
}

/** One search of a site's plan: for a policy, or for the first policy under a changed assumption. */
interface SiteSearch extends Omit<SitePlanRequest, 'policies'> {
  readonly policy: string;
  readonly isMain?: boolean;
  readonly variation?: Variation;
}

interface Variation {
  readonly name: string;
  readonly moreUsers?: number;
  readonly modelFactor?: number;
  readonly config?: PartialConfig;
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
export async function planSite(
  question: SitePlanRequest,
  options: SearchOptions,
): Promise<SitePlan> {
  const { policies, ...asked } = question;
  const users = sessionsByUser(question.trace).length;
  const isApart = notebooksNeverOverlap(question.trace);
  const { policy } = await resolvePolicy(policies[0]!, { fixed: true });
  const variations = variationsOf(
    fixedConfig({ ...asked, policy }),
    users,
    policy.container === 'session',
  ).filter(({ moreUsers }) => (moreUsers === undefined ? !question.startsAtOnce : !isApart));
  const searches = [
    ...policies.map((each, at) => ({ ...asked, policy: each, isMain: at === 0 })),
    ...variations.map((variation) => ({ ...asked, policy: policies[0]!, variation })),
  ];
  const sizings = await runSearches(SITE_SIZING_SEARCH_TASK, searches, options);
  return {
    users,
    isApart,
    policies: sizings.slice(0, policies.length) as PolicySizing[],
    variations: sizings.slice(policies.length),
  };
}

export const SITE_SIZING_SEARCH_TASK: CapacitySearchTask<SiteSearch, ClusterSizing | PolicySizing> =
  {
    name: 'site',
    async perform(search, signal) {
      const { policy } = await resolvePolicy(search.policy, { fixed: true });
      const trials = new Trials({ ...search, policy }, search, signal);
      if (search.variation !== undefined) return size(search.variation.name, search, trials);
      const room = await roomForUsers(search, trials);
      const today = search.isMain && (await resultsToday(search, trials));
      return { ...(await size(policy.name, search, trials)), ...room, ...today };
    },
  };

function variationsOf(usual: Config, users: number, hasKernels: boolean): Variation[] {
  const models = (name: string, factor: number): Variation => ({
    name,
    modelFactor: factor,
    config: {
      modelSizesFrom: usual.modelSizesFrom,
      stateMedianMb: factor * usual.stateMedianMb,
      modelSizesMb: Object.fromEntries(
        Object.entries(usual.modelSizesMb).map(([model, mb]) => [model, factor * mb]),
      ),
    },
  });
  const slowStore = {
    storeReadMbPerS: usual.storeReadMbPerS / 4,
    storeWriteMbPerS: usual.storeWriteMbPerS / 4,
  };
  return [
    { name: '50 % more users', moreUsers: Math.ceil(users / 2) },
    { name: 'twice as many users', moreUsers: users },
    models('models a quarter as large', 1 / 4),
    models('models four times as large', 4),
    { name: 'storage a quarter as fast', config: slowStore },
    ...(hasKernels
      ? [{ name: 'the driver cannot park idle processes', config: { parking: false } }]
      : []),
    ...(usual.replicas > 1 ? [{ name: 'no standby replicas', config: { replicas: 1 } }] : []),
  ];
}

/** The largest cluster that the searches for a site try. */
export function largestClusterToSearch(today: FixedCluster): FixedCluster {
  const hostTypes = growsInProportion(today.config) ? [] : fixedConfig(today).hostTypes;
  const allowed = hostTypes.reduce((sum, { maxHosts }) => sum + maxHosts, 0) || Infinity;
  return { ...today, hosts: Math.min(allowed, MAX_SITE_GROWTH_FACTOR * today.hosts) };
}

/** The simulations of one search. Each is run once, however often the search asks for it. */
class Trials {
  /** Kernels keep the replicas that today's servers allow them, on any number of servers. */
  readonly replicas: number;
  readonly maxHosts: number;
  readonly #cluster: FixedCluster;
  readonly #trace: Trace;
  readonly #seeds: readonly number[];
  readonly #addedUsers: number;
  readonly #signal: AbortSignal | undefined;
  readonly #summaries = new Map<string, RunSummary | undefined>();

  constructor(today: FixedCluster, { trace, seeds, variation }: SiteSearch, signal?: AbortSignal) {
    const config = { ...today.config, ...variation?.config };
    const { replicas, seed } = fixedConfig({ ...today, config });
    this.replicas = replicas;
    this.#cluster = largestClusterToSearch({ ...today, config: { ...config, replicas } });
    this.maxHosts = this.#cluster.hosts;
    const factor = variation?.modelFactor;
    const scaled = factor === undefined ? trace : scaleGpuMemory(trace, factor);
    this.#trace = workThatFitsCluster(scaled, this.#cluster).trace;
    this.#seeds = Array.from({ length: seeds }, (_, at) => seed + at);
    this.#addedUsers = variation?.moreUsers ?? 0;
    this.#signal = signal;
  }

  /** The hosts that the work would keep busy if it were spread evenly, on whole GPUs. */
  hostsForMeanLoad(): number {
    const gpus = Math.max(1, ...hostTypesOf(fixedConfig(this.#cluster)).map((type) => type.gpus));
    const growth = 1 + this.#addedUsers / sessionsByUser(this.#trace).length;
    return Math.ceil(
      (growth * totalCellGpuMillisMs(this.#trace)) / 1000 / Math.max(1, this.#trace.endMs) / gpus,
    );
  }

  /** Whether every seed's run is good. Stops at the first that is not. */
  async every(
    hosts: number,
    isGood: (run: RunSummary) => boolean,
    moreUsers = 0,
  ): Promise<boolean> {
    for (const seed of this.#seeds) {
      const summary = await this.#run(hosts, seed, moreUsers);
      if (summary === undefined || Number(summary['rejected']) > 0 || !isGood(summary))
        return false;
    }
    return true;
  }

  /** The runs of all seeds; none if the hosts are too few for some job. */
  async all(hosts: number): Promise<RunSummary[]> {
    const summaries: (RunSummary | undefined)[] = [];
    for (const seed of this.#seeds) summaries.push(await this.#run(hosts, seed, 0));
    return summaries.filter((summary) => summary !== undefined);
  }

  async #run(hosts: number, seed: number, moreUsers: number): Promise<RunSummary | undefined> {
    const key = `${hosts} ${seed} ${moreUsers}`;
    if (!this.#summaries.has(key)) {
      const trace = withMoreUsers(this.#trace, this.#addedUsers + moreUsers, seed);
      const cluster = { ...this.#cluster, config: { ...this.#cluster.config, seed }, hosts };
      this.#summaries.set(key, (await simulateFixedCluster(trace, cluster, this.#signal))?.summary);
    }
    return this.#summaries.get(key);
  }
}

function worstOf(summaries: readonly RunSummary[], column: string): number {
  return summaries.reduce((max, summary) => Math.max(max, Number(summary[column])), 0);
}

async function resultsToday(
  { hosts, target }: SiteSearch,
  trials: Trials,
): Promise<Pick<PolicySizing, 'todayDailyWaitMinutes' | 'todayMissedRule'>> {
  const summaries = await trials.all(hosts);
  const minutes = summaries.map((each) => dailyWaitOrLostMinutes(each));
  return {
    todayDailyWaitMinutes: minutes.length === 0 ? null : Math.max(...minutes),
    todayMissedRule: summaries.map((each) => missedRuleOf(target, each)).find(Boolean),
  };
}

async function roomForUsers(
  { trace, hosts, target }: SiteSearch,
  trials: Trials,
): Promise<Pick<PolicySizing, 'moreUsers' | 'isAtLimit'>> {
  if (
    notebooksNeverOverlap(trace) ||
    !(await trials.every(hosts, (run) => isTargetMet(target, run)))
  )
    return { moreUsers: null, isAtLimit: false };
  // Also limit the longest total wait of any user. A user who never gets GPUs is stuck on one
  // cell, and one slow cell hardly changes a delay percentile over all cells.
  const worstHours = worstOf(await trials.all(hosts), 'worst_user_waited_hours');
  const maxHours = worstHours + EXTRA_HOURS_PER_MS * Math.max(DAY_MS, trace.endMs);
  const isGood = (run: RunSummary): boolean =>
    isTargetMet(target, run) && Number(run['worst_user_waited_hours']) <= maxHours;
  const users = sessionsByUser(trace).length;
  const limit = (MAX_SITE_GROWTH_FACTOR - 1) * users;
  const moreUsers = await findLargestFittingCount(users, limit, (more) =>
    trials.every(hosts, isGood, more),
  );
  return { moreUsers, isAtLimit: moreUsers === limit };
}

async function size(name: string, search: SiteSearch, trials: Trials): Promise<ClusterSizing> {
  const { replicas, maxHosts } = trials;
  const fewestFor = async (target: ServiceLevelTarget): Promise<number | undefined> => {
    const isEnough = (count: number) => trials.every(count, (run) => isTargetMet(target, run));
    // Overloaded clusters take longest to simulate, so try them only if the next larger will do.
    const min = Math.min(maxHosts, Math.max(replicas, trials.hostsForMeanLoad()));
    const found = await findFewestHosts(min, search.hosts, { max: maxHosts }, isEnough);
    return found === min ? findFewestHosts(replicas, min, { max: min }, isEnough) : found;
  };
  const hosts = await fewestFor(search.target);
  const summaries = await trials.all(hosts ?? maxHosts);
  const worst = (column: string): number => worstOf(summaries, column);
  const dailyWaitMinutes = Math.max(...summaries.map((each) => dailyWaitOrLostMinutes(each)));
  const nearlyAsGood = {
    ...parseTarget(`delay.p99<${Math.ceil(1.1 * (worst('delay_p99_ms') || 0)) + 1}ms`),
    dailyWaitMinutes: 1.1 * dailyWaitMinutes + 1,
  };
  const useful = hosts === undefined ? await fewestFor(nearlyAsGood) : undefined;
  const hasRoom = summaries.every(
    (each) => Number(each['queue_mean_ms']) <= 0.01 * Number(each['delay_mean_ms']),
  );
  return {
    name,
    // Report that more servers do not help only if the delay levels off well below the largest size
    // tried, or if hardly any of it is queueing there. Otherwise servers may still be lacking.
    ...(useful !== undefined && (useful <= maxHosts / 2 || hasRoom) && { usefulHosts: useful }),
    isMet: hosts !== undefined,
    hosts: hosts ?? maxHosts,
    replicas,
    delayP99Ms: worst('delay_p99_ms'),
    dailyWaitMinutes,
    worstUserDailyWaitMinutes: Math.max(
      ...summaries.map((each) => dailyWaitOrLostMinutes(each, 'worst_user_')),
    ),
    worstUserHours: worst('worst_user_waited_hours'),
    waitedHours: worst('waited_hours'),
    stateLosses: worst('state_losses'),
  };
}
