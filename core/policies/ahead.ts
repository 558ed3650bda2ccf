// The policy `aheadPolicy` extends `notebookosPolicy` by preparing for cells while notebooks are
// idle. It keeps as many hosts idle as notebooks are likely to need before a new host could boot,
// moves standby replicas to hosts where the next cell will fit, and packs cells onto hosts that
// stay busy anyway. Its forecast uses only past cells, and no information that a user's policy file
// could not get.
import { type IdleNotebookGroup, idleGroupsOf } from './idle-notebook-groups.ts';
import { notebookosPolicy } from './notebookos.ts';
import type {
  ClusterView,
  ExecutorView,
  HostView,
  NotebookView,
  Policy,
  PolicyAction,
  PolicyState,
  TargetRequest,
} from './policy.ts';

const HOUR_MS = 3_600_000;
const EVERY_MS = 15_000;
const TARGET_DELAY_MS = 5_000;
/**
 * Number of buckets into which the forecast sorts notebooks by idle time, each twice as wide as the
 * previous one. Notebooks that have not run a cell yet have a second set of buckets.
 */
const CLASSES = 10;
/**
 * Width of the first idle-time bucket. It exceeds the minute to which published traces are rounded.
 */
const CLASS_MS = 150_000;
/**
 * A cell sent this soon after the previous one reuses its GPUs, and is left out of the forecast.
 */
const AT_ONCE_MS = 2_000;
/** Time for a new host's prewarm pool to start, after which the host serves without delay. */
const WARM_UP_MS = 30_000;
/**
 * The price of an idle host, in late cells avoided per hour. A host is requested if it avoids more
 * than this, and kept if it avoids more than `KEPT_PRICE_SHARE` of this.
 */
const PRICE = 3;
const KEPT_PRICE_SHARE = 1 / 16;
/**
 * Start time of a new host for which the constants `PRICE` and `GAIN` are meant. If hosts start
 * more slowly, both are scaled using `slownessOf`.
 */
const QUICK_LEAD_MS = 60_000;
/**
 * Target share of cells that start late for lack of GPUs. The policy meets it by tuning the
 * price of an idle host: not money, but the late cells an hour that the host must prevent.
 */
const LATE_SHARE = 0.007;
/** Step size by which a completed cell adjusts the logarithm of the price of idle hosts. */
const GAIN = 0.3;
/**
 * Bound, in either direction, on the learnt adjustment to the logarithm of an idle host's price.
 */
const MAX_LOG_PRICE = 4;
/**
 * Standbys are moved in advance only for notebooks whose next cell is expected within this time.
 */
const SOON_MS = 24 * HOUR_MS;
/**
 * Scale-in keeps enough hosts for replicas to fill only this fraction of the subscription limit.
 * The rest is headroom for migrations.
 */
const SUBSCRIBED_SHARE = 0.85;
/** Prewarmed containers per host that proactive migrations must leave for waiting cells. */
const KEPT_PREWARMED = 1;
/** A host with more models in use than idle GPUs delays later cells too: this many in all. */
const CROWDED_SWAPS = 4;
/** A score that sorts a host after every busy host; lower scores are preferred. */
const LAST = 1_000;

interface Learnt extends PolicyState {
  /** for each idle-time bucket: the number of cells that arrived after such an idle time */
  cells: number[];
  /** for each idle-time bucket: the total time that notebooks have spent in the bucket */
  idleMs: number[];
  /**
   * Logarithm of the learnt factor on `PRICE`, the number of late cells per hour that an idle host
   * must avoid. Late cells lower the factor, so that more hosts are kept idle.
   */
  logPrice: number;
  /**
   * a new host's start time as a multiple of `QUICK_LEAD_MS`, at least 1; absent in snapshots of
   * 0.2.0
   */
  slowness?: number;
}

function classOf(idleMs: number, isFirst: boolean): number {
  const doublings = 31 - Math.clz32(1 + Math.floor(idleMs / CLASS_MS));
  return Math.min(CLASSES - 1, doublings) + (isFirst ? CLASSES : 0);
}

/**
 * The notebooks at indexes `from` to `to` (exclusive) of `group`, which have been idle for about
 * equally long and so fall into the same bucket of the forecast.
 */
interface Cohort {
  readonly group: IdleNotebookGroup;
  readonly bucket: number;
  readonly from: number;
  readonly to: number;
}

/**
 * Splits the idle notebooks into buckets by idle time. Binary search avoids reading each notebook.
 */
function cohortsOf(view: ClusterView): Cohort[] {
  const { nowMs } = view;
  const cohorts: Cohort[] = [];
  for (const group of idleGroupsOf(view)) {
    const { idleSinceMs, isNew } = group;
    for (let from = 0; from < idleSinceMs.length;) {
      const bucket = classOf(nowMs - idleSinceMs[from]!, isNew);
      const latestMs = nowMs - CLASS_MS * ((1 << (bucket % CLASSES)) - 1);
      let to = from + 1;
      for (let high = idleSinceMs.length; to < high;) {
        const middle = (to + high) >>> 1;
        if (idleSinceMs[middle]! <= latestMs) to = middle + 1;
        else high = middle;
      }
      cohorts.push({ group, bucket, from, to });
      from = to;
    }
  }
  return cohorts;
}

/** An idle notebook's expected cells per ms, learnt from notebooks that were idle equally long. */
function rateOf({ cells, idleMs }: Learnt, bucket: number): number {
  return cells[bucket]! / idleMs[bucket]!;
}

function isIdle(host: HostView): boolean {
  return host.idleGpuMillis === host.gpuMillis && host.warmGpuMillis === 0;
}

/** Whether the host has this many idle GPUs that no recently used model will soon need again. */
function hasSpareGpus(host: HostView, gpuMillis: number): boolean {
  const left = host.idleGpuMillis - gpuMillis;
  return gpuMillis === 0 || (left >= 0 && left >= host.warmGpuMillis);
}

/**
 * Scores a host for packing cells; lower is better. Busy hosts come before idle ones, above all
 * those with few idle GPUs and long-running cells.
 */
function packingRank(host: HostView, nowMs: number): number {
  if (isIdle(host)) return LAST;
  const minutes = host.busySinceMs === -1 ? 0 : (nowMs - host.busySinceMs) / 60_000;
  return host.idleGpuMillis / 1000 - Math.log2(1 + minutes);
}

/** A request whose list of hosts may be unfiltered. Policy files always get a filtered list. */
interface LazyRequest extends TargetRequest {
  /** whether the host with this id can take the replica; absent if all listed hosts can */
  readonly isAdmitted?: (host: number) => boolean;
}

/** The first host of the lowest rank. Calls `isAdmitted` only for a host that is best so far. */
function best<H extends HostView>(
  hosts: readonly H[],
  rank: (host: H) => number,
  isAdmitted?: (host: number) => boolean,
): H | undefined {
  let found: H | undefined;
  let min = 0;
  for (const host of hosts) {
    const own = rank(host);
    if (found !== undefined && !(own < min)) continue;
    if (isAdmitted?.(host.id) === false) continue;
    found = host;
    min = own;
  }
  return found;
}

/** P(N > k) for a Poisson number N with this mean. */
function above(mean: number, k: number): number {
  let term = Math.exp(-mean);
  let sum = term;
  for (let n = 1; n <= k; n++) sum += term *= mean / n;
  return Math.max(0, 1 - sum);
}

/** Cluster-wide counts of busy hosts and spare GPUs, from which the policy sizes the cluster. */
interface Fleet {
  /** number of hosts that have work and are not draining */
  used: number;
  /**
   * sum over all hosts of `subscriptionRatio`, the ratio of replicas' requests to a host's capacity
   */
  subscribed: number;
  /** idle GPUs on hosts that have work */
  spareGpus: number;
  /** number of hosts that have work, and at least half a host's GPUs idle */
  spareHalves: number;
  /** the hosts, with fractions, that running cells and recently used models would fill */
  filled: number;
}

function fleetOf({ hosts }: ClusterView): Fleet {
  const whole = hosts[0]?.gpuMillis ?? 1;
  const fleet = { used: 0, subscribed: 0, spareGpus: 0, spareHalves: 0, filled: 0 };
  for (const host of hosts) {
    const { state, gpuMillis, subscriptionRatio, warmGpuMillis } = host;
    const idleGpuMillis = Math.max(0, host.idleGpuMillis - warmGpuMillis);
    fleet.subscribed += subscriptionRatio;
    if (idleGpuMillis === gpuMillis || state === 'draining') continue;
    fleet.used++;
    fleet.filled += (gpuMillis - host.idleGpuMillis + warmGpuMillis) / gpuMillis;
    if (idleGpuMillis === 0 || state !== 'up') continue;
    fleet.spareGpus += idleGpuMillis / 1000;
    if (idleGpuMillis * 2 >= whole) fleet.spareHalves++;
  }
  return fleet;
}

/**
 * Expected number of wholly idle hosts needed for the cells that idle notebooks submit within
 * `leadMs`.
 */
function expectedHosts(view: ClusterView, fleet: Fleet, learnt: Learnt, leadMs: number): number {
  const whole = view.hosts[0]?.gpuMillis ?? 1;
  let large = 0;
  let half = 0;
  let small = 0;
  for (const { group, bucket, from, to } of cohortsOf(view)) {
    const { gpuMillis } = group;
    const cells = rateOf(learnt, bucket) * leadMs;
    const senders = ((to - from) * cells) / (1 + cells / 2);
    if (gpuMillis * 2 > whole) large += senders;
    else if (gpuMillis * 4 > whole) half += senders;
    else small += (senders * gpuMillis) / 1000;
  }
  const { spareGpus: gpus, spareHalves: halves } = fleet;
  let hosts = large + (gpus < 20 ? above(small, gpus) : 0);
  for (let k = halves; k < halves + 8 + 2 * half; k += 2) hosts += above(half, k);
  return hosts;
}

/**
 * The number of idle hosts to keep: adds hosts while each avoids more than `price` late cells an
 * hour.
 */
function sparesFor(expected: number, leadMs: number, price: number): number {
  // Assumes that hosts are freed and taken at the same rate. This is the Chernoff bound on the
  // chance that k more are taken than freed.
  const chance = (k: number): number => {
    const x = k / (2 * expected);
    return Math.exp(2 * expected * (Math.sqrt(1 + x * x) - 1) - k * Math.asinh(x));
  };
  let spares = 0;
  while (((expected * HOUR_MS) / leadMs) * chance(spares) > price) spares++;
  return spares;
}

/** Time from requesting a host until it serves without delay, estimated from the newest host. */
function leadMsOf({ hosts }: ClusterView): number {
  let latest = hosts[0];
  for (const host of hosts) if (host.upAtMs > latest!.upAtMs) latest = host;
  const bootMs =
    latest === undefined || latest.upAtMs === -1 ? 0 : latest.upAtMs - latest.requestedAtMs;
  return bootMs + WARM_UP_MS;
}

/**
 * How many times slower than a quick host a new host is, at least 1. A slow host is paid for while
 * it boots, and often arrives after the need has passed. So the price of requesting a host grows
 * with this factor, and the price of keeping one only with its square root.
 */
function slownessOf(leadMs: number): number {
  return Math.max(1, leadMs / QUICK_LEAD_MS);
}

/** The hosts that could run a cell with a given GPU need. */
interface Destinations {
  /** the hosts that are up and have enough idle GPUs for the cell, keyed by host id */
  readonly fitting: ReadonlyMap<number, HostView>;
  /**
   * the hosts with enough idle GPUs that could also take another replica, best for packing first
   */
  readonly all: HostView[];
  /** the candidate hosts in `all` on which some GPUs are already in use */
  readonly busy: HostView[];
}

function destinationsFor(
  { nowMs, config }: ClusterView,
  hosts: readonly HostView[],
  gpuMillis: number,
): Destinations {
  const added = gpuMillis / config.replicas;
  const fitting = new Map<number, HostView>();
  const ranked: { host: HostView; rank: number }[] = [];
  for (const host of hosts) {
    if (host.state !== 'up' || !hasSpareGpus(host, gpuMillis)) continue;
    fitting.set(host.id, host);
    const ratio = host.subscriptionRatio + added / host.gpuMillis;
    if (host.prewarmed > KEPT_PREWARMED && ratio <= config.maxSubscriptionRatio)
      ranked.push({ host, rank: packingRank(host, nowMs) });
  }
  const all = ranked.sort((a, b) => a.rank - b.rank).map(({ host }) => host);
  return { fitting, all, busy: all.filter((host) => !isIdle(host)) };
}

const NO_HOSTS: HostView[] = [];

/**
 * The hosts that would suit the notebook's next cell better than its own. If the cell already fits
 * on a replica's host, a move helps only if that host is idle and the destination is busy, which
 * packs cells more tightly.
 */
function betterHosts({ hosts }: NotebookView, destinations: Destinations): HostView[] {
  let open = hosts.length < 2 ? NO_HOSTS : destinations.all;
  for (let at = 0; at < hosts.length && open.length > 0; at++) {
    const host = destinations.fitting.get(hosts[at]!);
    if (host !== undefined) open = isIdle(host) ? destinations.busy : NO_HOSTS;
  }
  return open;
}

/** The cohorts that expect a cell soon, grouped by their rate of cells, highest rate first. */
function cohortsByRate(cohorts: readonly Cohort[], learnt: Learnt): [number, Cohort[]][] {
  const byRate = new Map<number, Cohort[]>();
  for (const cohort of cohorts) {
    const rate = rateOf(learnt, cohort.bucket);
    if (1 / rate > SOON_MS) continue;
    if (!byRate.has(rate)) byRate.set(rate, []);
    byRate.get(rate)!.push(cohort);
  }
  return [...byRate].sort((a, b) => b[0] - a[0]);
}

/**
 * The host of the standby replica that is least useful to the notebook. `ids` has the id of each
 * host in `all`, whose order breaks ties.
 */
function hostToLeave(notebook: NotebookView, all: readonly HostView[], ids: readonly number[]) {
  const { gpuMillis, executor, hosts } = notebook;
  let found = -1;
  let min = Number.POSITIVE_INFINITY;
  for (const id of hosts) {
    const at = id === executor ? -1 : ids.indexOf(id);
    if (at === -1 || all[at]!.state !== 'up') continue;
    const rank = all[at]!.idleGpuMillis >= gpuMillis ? LAST : -all[at]!.subscriptionRatio;
    if (rank > min || (rank === min && at > found)) continue;
    found = at;
    min = rank;
  }
  return ids[found];
}

/**
 * Builds the actions that move standby replicas of idle notebooks to better hosts, starting with
 * the notebooks whose next cell is expected soonest. Each move takes a prewarmed container. Those
 * usually run out early, and the remaining notebooks are then skipped without being read.
 */
function moves(view: ClusterView, cohorts: readonly Cohort[], learnt: Learnt): PolicyAction[] {
  const { config, hosts } = view;
  // Filter out full hosts once: most hosts are full, and can take only notebooks that need no GPUs.
  const roomy = hosts.filter((host) => host.idleGpuMillis > 0);
  const ids = hosts.map(({ id }) => id);
  const bySize = new Map<number, Destinations>();
  const taken = new Map<HostView, number>();
  const hasSpare = (host: HostView) => host.prewarmed - (taken.get(host) ?? 0) > KEPT_PREWARMED;
  // Also drops leading hosts without a spare container from `open`, which later notebooks share.
  const isUsedUp = (open: HostView[]): boolean => {
    while (open.length > 0 && !hasSpare(open[0]!)) open.shift();
    return open.length === 0;
  };
  const actions: PolicyAction[] = [];
  for (const [rate, peers] of cohortsByRate(cohorts, learnt)) {
    const misplaced: { notebook: NotebookView; open: HostView[] }[] = [];
    for (const { group, from, to } of peers) {
      const { gpuMillis, notebooks } = group;
      if (!bySize.has(gpuMillis))
        bySize.set(gpuMillis, destinationsFor(view, gpuMillis > 0 ? roomy : hosts, gpuMillis));
      const destinations = bySize.get(gpuMillis)!;
      if (isUsedUp(destinations.all)) continue;
      for (let at = from; at < to; at++) {
        const open = betterHosts(notebooks[at]!, destinations);
        if (open.length > 0) misplaced.push({ notebook: notebooks[at]!, open });
      }
    }
    misplaced.sort((a, b) => a.notebook.session - b.notebook.session);
    for (const { notebook, open } of misplaced) {
      if (isUsedUp(open) || notebook.state !== 'idle' || notebook.isMoving) continue;
      // A migration takes as long as transferring the model, and should end before the next cell.
      const moveMs = (1000 * notebook.modelMb) / config.storeReadMbPerS;
      if (1 / rate < 2 * moveMs) continue;
      const to = open.find((host) => !notebook.hosts.includes(host.id) && hasSpare(host));
      const from = hostToLeave(notebook, hosts, ids);
      if (to === undefined || from === undefined) continue;
      taken.set(to, (taken.get(to) ?? 0) + 1);
      actions.push({ kind: 'move', session: notebook.session, from, to: to.id });
    }
  }
  return actions;
}

/**
 * A variant of the policy `notebookosPolicy` that forecasts cells, and prepares hosts and replicas
 * for them.
 */
export const aheadPolicy = {
  ...notebookosPolicy,
  name: 'ahead',
  summary: 'as notebookos, with packed cells, idle hosts by forecast, and standbys moved ahead',
  defaults: {
    ...notebookosPolicy.defaults,
    prewarmPerHost: 4,
    minHosts: 3,
    bufferHosts: 2,
    scaleIntervalMs: EVERY_MS,
    scaleInHoldMs: 30_000,
    // Keep the subscription limit fixed. A tightly packed cluster would exceed a limit that follows
    // the ratio of demanded to busy GPUs.
    subscriptionSamples: 0,
  },
  options: {
    targetDelayMs: {
      default: TARGET_DELAY_MS,
      meaning: 'the delay that 99 % of the cells shall stay under',
    },
  },

  state: (): Learnt => {
    const classes = Array.from({ length: 2 * CLASSES }, (_, at) => at % CLASSES);
    // The prior: the longer a notebook has been idle, the longer it will stay idle.
    const idleMs = classes.map((at) => 2 * CLASS_MS * 3 ** at);
    return { cells: classes.map(() => 1), idleMs, logPrice: 0 };
  },

  onCell: ({ delayMs, ownDelayMs, idleMs, isFirst, reason }, state, { targetDelayMs }) => {
    const learnt = state as Learnt;
    if (idleMs > AT_ONCE_MS) learnt.cells[classOf(idleMs, isFirst)]!++;
    // A cell that was late for lack of GPUs lowers the price of idle hosts, and any other cell
    // raises it. More hosts would not shorten the time to load or move a model.
    const lackedGpus = [
      'scaled-out',
      'waited-for-gpus',
      'waited-for-cores',
      'waited-for-ram',
    ].includes(reason);
    const isLate = lackedGpus && delayMs - ownDelayMs > targetDelayMs!;
    // While a slow host boots, one GPU shortage delays many cells. So with slow hosts, a single
    // late cell counts less in learning how many spare hosts to keep (`logPrice`).
    const gain = GAIN / Math.sqrt(learnt.slowness ?? 1);
    const moved = learnt.logPrice + gain * (LATE_SHARE - Number(isLate));
    // Clamp the price of idle hosts, because more hosts cannot prevent every late cell.
    learnt.logPrice = Math.max(-MAX_LOG_PRICE, Math.min(MAX_LOG_PRICE, moved));
  },

  executor: (candidates, _cell, { nowMs, options }) => {
    // Trade start time against packing: a start time of half of `targetDelayMs` costs a host as
    // much as two more idle GPUs. Hosts with longer start times rank last.
    const rank = (host: ExecutorView): number => {
      const swaps = host.warmGpuMillis > host.idleGpuMillis ? CROWDED_SWAPS : 1;
      const spent = (swaps * host.startMs) / Math.max(1, options['targetDelayMs']! / 2);
      return spent > 1 ? 2 * LAST + spent : packingRank(host, nowMs) + 2 * spent;
    };
    return best(candidates, rank)?.id;
  },

  target: (hosts, { notebook, purpose, isAdmitted }: LazyRequest, { nowMs }) => {
    // Put standby replicas on hosts that are in use, so that idle hosts stay easy to release.
    if (purpose === 'drain' || (purpose === 'kernel' && notebook.hosts.length > 0))
      return best(hosts, (host) => host.subscriptionRatio + (isIdle(host) ? 3 : 0), isAdmitted)?.id;
    const fitting = hosts.filter((host) => hasSpareGpus(host, notebook.gpuMillis));
    const rank = (host: HostView) => packingRank(host, nowMs) + (host.prewarmed > 0 ? 0 : 2 * LAST);
    return best(fitting, rank, isAdmitted)?.id;
  },

  hosts: (view, state) => {
    const learnt = state as Learnt;
    const leadMs = leadMsOf(view);
    const fleet = fleetOf(view);
    const expected = expectedHosts(view, fleet, learnt, leadMs);
    const slowness = slownessOf(leadMs);
    // A `targetDelayMs` below the default lowers the price of idle hosts, so that more are kept.
    const delayTolerance = Math.max(
      0.1,
      Math.min(1, view.options['targetDelayMs']! / TARGET_DELAY_MS),
    );
    const price = PRICE * Math.exp(learnt.logPrice) * slowness * delayTolerance;
    const keptPrice = (price * KEPT_PRICE_SHARE) / Math.sqrt(slowness);
    const { subscribed } = fleet;
    const used = Math.max(fleet.used, Math.ceil(fleet.filled));
    const forStandbys = subscribed / (SUBSCRIBED_SHARE * view.config.maxSubscriptionRatio);
    const kept = used + sparesFor(expected, leadMs, keptPrice);
    return [used + sparesFor(expected, leadMs, price), Math.max(kept, Math.ceil(forStandbys))];
  },

  everyMs: EVERY_MS,
  whileIdle: true,
  onTimer: (view, state) => {
    const learnt = state as Learnt;
    const cohorts = cohortsOf(view);
    for (const { bucket, from, to } of cohorts) learnt.idleMs[bucket]! += (to - from) * EVERY_MS;
    learnt.slowness = slownessOf(leadMsOf(view));
    return moves(view, cohorts, learnt);
  },
} satisfies Policy;
