import { type HostCountBounds, hostCountBoundsOf, hostTypesOf } from '../config/config.ts';
import type { Config, HostType } from '../config/options.ts';
import type { ReportFactKind, SchedulerEffect } from '../effects.ts';
import type { LiveSiteInfo } from '../events.ts';
import { NO_JOB_METADATA } from '../job-metadata.ts';
import type { ExecutionView, Policy, PolicyOptions, PolicyState } from '../policies/policy.ts';
import { type ClusterTotals, newTotals } from './cluster-totals.ts';
import type { Container } from './container.ts';
import { ContendingUsers } from './contending-users.ts';
import { type DirtyMarks, newDirtyMarks } from './dirty-marks.ts';
import {
  activeRunMs,
  type Execution,
  type ExecutionTable,
  newExecutionTable,
} from './execution.ts';
import type { HostCrowding } from './gpu.ts';
import type { Host } from './host.ts';
import { HostIndex } from './host-index.ts';
import { HOST_ORDERS, type HostOrder } from './host-sort-orders.ts';
import type { MemoryBookingRules } from './memory-booking-rules.ts';
import { partitionOverlapOf } from './partitions.ts';
import { PlacementQueue } from './placement-queue.ts';
import type { PlacementStrategy } from './placement-request.ts';
import { RunningCellsByHost } from './running-cells-by-host.ts';
import type { Session } from './session.ts';
import type { UserShare } from './user-fair-share.ts';
import {
  byExpectedTime,
  byFairShare,
  byPrecedence,
  bySubmission,
  type ExecutionComparator,
  WaitQueue,
} from './wait-queue.ts';

/** The autoscaler's state between scaling rounds. Plain data. */
export interface AutoscalerState {
  /**
   * the ratio of GPUs that open sessions ask for to GPUs in use, at recent scaling rounds; newest
   * last
   */
  samples: number[];
  /**
   * Limit on how far replicas may oversubscribe a host. It is the recent mean ratio of the GPUs
   * that open sessions ask for to the GPUs in use, clamped between 1 and `maxSubscriptionRatio`.
   */
  limit: number;
  /** since when the cluster has had more hosts than the load needs; -1 if it has no excess */
  excessSince: number;
  /** whether the timer for the next scaling round is set */
  armed: boolean;
  /** number of hosts being released; they count toward the cluster's maximum until they are gone */
  releasing: number;
  /** no host is asked for before this moment, because the last request failed */
  backOffUntil: number;
  /** true if some host has been empty for `emptyHostHoldMs` and still awaits its release */
  keptEmpty: boolean;
  /** the range of host counts that the policy last asked for; null if it has no preference */
  wanted: readonly [min: number, max: number] | null;
}

/**
 * Counts cell arrivals and the time that cells held containers, to size the prewarm pool by
 * Little's law. Covers the current and the previous half of `prewarmWindowMs`. Plain data.
 */
export interface PrewarmPoolStatistics {
  windowStart: number;
  arrivals: number;
  heldMs: number;
  completed: number;
  previousArrivals: number;
  previousHeldMs: number;
  previousCompleted: number;
}

/**
 * The scheduler's whole state. Records are plain data; the index and queues are rebuilt from them.
 */
export interface SchedulerState {
  readonly config: Config;
  readonly policy: Policy;
  readonly policyState: PolicyState;
  readonly policyOptions: PolicyOptions;
  readonly placement: PlacementStrategy;
  readonly memory: MemoryBookingRules<SchedulerState>;
  /** the configured types, and then those that hosts have described, which are never requested */
  hostTypes: readonly HostType[];
  bounds: HostCountBounds;
  /** set on a live site */
  site: LiveSiteInfo | undefined;
  /** whether to emit `fact` effects, which describe the scheduler's decisions for reports */
  readonly facts: boolean;
  /** the cell for which to report why each host refused it; null for none */
  readonly explain: { readonly session: number; readonly cell: number } | null;
  /** true if a kernel's containers last for the session, false if each cell gets a container */
  readonly keepsKernels: boolean;
  /** true if a kernel holds its GPUs even between cells */
  readonly reserves: boolean;
  /** whether the scheduler tracks the GPU memory that idle processes keep */
  readonly keepsGpus: boolean;
  /** whether cells may share a GPU; see the option `gpuSharing` */
  readonly sharesGpus: boolean;
  /** whether a job with more GPUs than a host has is spread over several */
  readonly spreads: boolean;
  /**
   * whether waiting cells may suspend running cells, and failed GPU allocations may wait in the
   * queue
   */
  readonly takesTurns: boolean;

  now: number;
  effects: SchedulerEffect[];

  readonly hosts: Host[];
  /** ids of the hosts that are up and not draining, in the order in which they entered service */
  readonly up: number[];
  /** ids of the hosts that were requested and are not up yet */
  readonly pending: number[];
  readonly draining: number[];
  readonly hostsOfType: number[];
  readonly containers: Map<number, Container>;
  nextContainer: number;
  readonly sessions: (Session | undefined)[];
  /**
   * sessions that opened, closed, or became busy or idle since the policy last read a list of
   * notebooks; undefined until it first does
   */
  changedSessions: Set<Session> | undefined;
  readonly executions: ExecutionTable;
  readonly totals: ClusterTotals;
  readonly scaling: AutoscalerState;
  readonly pool: PrewarmPoolStatistics;
  readonly placementQueue: PlacementQueue;
  policyTimerArmed: boolean;
  /** each user's fair-share weight and GPU usage, by user id; only while users take turns */
  readonly shares: Map<number, UserShare>;
  /** when all waiting cells are ranked again; -1 if no timer is set, so that every pass does it */
  rankingAt: number;
  /**
   * true once a per-user GPU limit has been set for any session; until then, limits are not checked
   */
  hasQuotas: boolean;
  readonly marks: DirtyMarks;
  /** true in the middle of a batch of events; `settle` runs only after the last one */
  inBatch: boolean;

  readonly index: HostIndex;
  readonly orders: Readonly<Record<HostOrder, number>>;
  readonly queue: WaitQueue;
  /**
   * the cells in progress on each host; only with fair sharing, shared GPUs or a policy that
   * inspects the cluster
   */
  readonly runs: RunningCellsByHost | undefined;
  /** the users and cells that compete for GPUs; only while users take turns */
  readonly contenders: ContendingUsers | undefined;
  /** a cache for one pass over the waiting cells; a host's entry is dropped when a cell starts there */
  readonly crowds: Map<Host, HostCrowding | undefined>;
  /** number of hosts that are reserved for waiting executions */
  reservations: number;
  /** the waiting executions for which those hosts are reserved */
  readonly reservers: Set<Execution>;
  /** the waiting cells that have reserved GPUs (`Execution.nomination`), sorted by id */
  readonly nominees: Execution[];
}

/** Settings that the simulator or gateway gives the scheduler, besides the user's configuration. */
export interface SchedulerOptions {
  readonly facts?: boolean;
  /**
   * true if the scheduler's caller can run one cell across several hosts, as only the simulator can
   */
  readonly spreads?: boolean;
  readonly explain?: { readonly session: number; readonly cell: number } | null;
}

/** Creates the state of a scheduler that has no hosts or sessions yet. */
export function newState(
  config: Config,
  policy: Policy,
  placement: PlacementStrategy,
  memory: MemoryBookingRules<SchedulerState>,
  options: SchedulerOptions,
): SchedulerState {
  const policyOptions = policyOptionsOf(policy, config.policyOptions);
  const policyState = policy.state?.(policyOptions) ?? {};
  const used = ordersUsed(policy, placement);
  const orders = Object.fromEntries(
    Object.keys(HOST_ORDERS).map((name) => [name, used.indexOf(name as HostOrder)]),
  ) as Record<HostOrder, number>;
  const hostTypes = hostTypesOf(config);
  const takesTurns = usersTakeTurns(policy, config);
  const shares = new Map<number, UserShare>();
  const keepsGpus =
    policy.commit === 'execution' && config.gpuMemory === 'kept' && config.deviceIds;
  const sharesGpus = keepsGpus && config.gpuSharing !== 'none';
  return {
    config,
    policy,
    policyState,
    policyOptions,
    placement,
    memory,
    hostTypes,
    bounds: hostCountBoundsOf(config),
    site: undefined,
    facts: options.facts ?? false,
    explain: options.explain ?? null,
    keepsKernels: policy.container === 'session',
    reserves: policy.container === 'session' && policy.commit === 'placement',
    keepsGpus,
    sharesGpus,
    spreads: policy.container !== 'session' && options.spreads === true,
    takesTurns,
    now: 0,
    effects: [],
    hosts: [],
    up: [],
    pending: [],
    draining: [],
    hostsOfType: hostTypes.map(() => 0),
    containers: new Map(),
    nextContainer: 0,
    sessions: [],
    changedSessions: undefined,
    executions: newExecutionTable(),
    totals: newTotals(),
    scaling: {
      samples: [],
      limit: config.maxSubscriptionRatio,
      excessSince: -1,
      armed: false,
      releasing: 0,
      backOffUntil: 0,
      keptEmpty: false,
      wanted: null,
    },
    pool: {
      windowStart: 0,
      arrivals: 0,
      heldMs: 0,
      completed: 0,
      previousArrivals: 0,
      previousHeldMs: 0,
      previousCompleted: 0,
    },
    placementQueue: new PlacementQueue(),
    policyTimerArmed: false,
    shares,
    rankingAt: -1,
    hasQuotas: false,
    marks: newDirtyMarks(),
    inBatch: false,
    index: new HostIndex(used.map((name) => HOST_ORDERS[name])),
    orders,
    queue: new WaitQueue(
      queueComparator(config, policy, policyState),
      partitionOverlapOf(config.hostTypes),
    ),
    runs:
      takesTurns || sharesGpus || policyReadsCluster(policy) ? new RunningCellsByHost() : undefined,
    contenders: takesTurns ? new ContendingUsers(shares) : undefined,
    crowds: new Map(),
    reservations: 0,
    reservers: new Set(),
    nominees: [],
  };
}

/** The host orders that the index must maintain. Each costs time whenever a host changes. */
function ordersUsed(policy: Policy, placement: PlacementStrategy): readonly HostOrder[] {
  const commits = policy.commit === 'placement';
  const own = commits ? placement.commitOrder : placement.claimOrder;
  const used = new Set<HostOrder>(own === undefined ? [] : [own]);
  // Draining a host needs this order, because its replicas move to the least subscribed hosts.
  if (policy.container === 'session') used.add('least-subscribed');
  return [...used];
}

function queueComparator(
  config: Config,
  policy: Policy,
  policyState: PolicyState,
): ExecutionComparator {
  const { order } = policy;
  if (config.queueOrder === 'fair') return byFairShare;
  let compare = config.queueOrder === 'sjf' ? byExpectedTime : bySubmission;
  if (config.queueOrder === 'policy' && order !== undefined)
    compare = (a, b) =>
      order(executionViewOf(a), executionViewOf(b), policyState) || bySubmission(a, b);
  return usersTakeTurns(policy, config) ? (a, b) => byPrecedence(a, b) || compare(a, b) : compare;
}

/**
 * Whether cells can be suspended for other cells, and can wait for GPU memory. `strictOrder` keeps
 * a policy from enabling this, because a suspended cell at the head of the queue would block all
 * hosts.
 */
export function usersTakeTurns({ takesTurns }: Policy, config: Config): boolean {
  if (config.queueOrder === 'fair') return true;
  return takesTurns === true && !config.strictOrder && config.gpuSharing !== 'plain';
}

/**
 * Builds a policy's view of an execution. If `now` is given, `servedMs` includes the current run.
 */
export function executionViewOf(execution: Execution, now = -1): ExecutionView {
  const { job, model, user, priority, deadlineMs, expectedPeakMb } =
    execution.job ?? NO_JOB_METADATA;
  const running = execution.state === 'running' && now >= 0;
  // For a suspended cell, count the run time up to the start of its pause.
  const until = running ? now : execution.turn?.pause?.since;
  return {
    id: execution.id,
    session: execution.session,
    cell: execution.cell,
    submittedAtMs: execution.submittedAt,
    expectedMs: execution.expectedMs,
    gpuMillis: execution.need.gpuMillis,
    cpuMillis: execution.need.cpuMillis,
    memoryMb: execution.need.memoryMb,
    vramMb: execution.need.vramMb,
    gpuType: execution.gpuType,
    partition: execution.partition,
    hostCount: execution.hostCount,
    servedMs:
      execution.servedMs + (until === undefined ? 0 : activeRunMs({ now: until }, execution)),
    // Queue comparators pass no `now`, so they see host -1 even after allocation. That keeps the
    // cell's sort position stable, which the queue needs in order to find and remove the cell.
    host: running ? execution.host : -1,
    job,
    model,
    user,
    priority,
    deadlineMs,
    expectedPeakMb,
  };
}

/** The policy's own options: their defaults, and the values that a user has given. */
export function policyOptionsOf({ options = {} }: Policy, given: PolicyOptions): PolicyOptions {
  const entries = Object.entries(options);
  return Object.fromEntries(entries.map(([name, option]) => [name, given[name] ?? option.default]));
}

/** Whether the policy defines any hook that sees the cluster's hosts or notebooks. */
export function policyReadsCluster({
  onTimer,
  onQueue,
  onArrival,
  executor,
  target,
  place,
  hosts,
  gpu,
  giveWay,
}: Policy): boolean {
  const choice = executor ?? target ?? place ?? hosts ?? gpu ?? giveWay;
  return (onTimer ?? onQueue ?? onArrival ?? choice) !== undefined;
}

/** Whether waiting cells can suspend running ones. */
export function mayPreempt({
  takesTurns,
  config,
  keepsKernels,
  reserves,
}: SchedulerState): boolean {
  return takesTurns && config.deviceIds && keepsKernels && !reserves;
}

/** Whether a decision could depend on which sessions belong to one user. */
export function schedulingDependsOnUsers({ takesTurns, policy }: SchedulerState): boolean {
  return takesTurns || policyReadsCluster(policy);
}

/**
 * Adds a session, new or taken over from an earlier scheduler, to the state and the cluster's
 * totals.
 */
export function addSession(state: SchedulerState, session: Session): void {
  const { totals } = state;
  state.sessions[session.id] = session;
  totals.sessionsOpen++;
  totals.demandedGpuMillis += session.need.gpuMillis;
  state.changedSessions?.add(session);
}

/** Emits a `fact` effect, an entry for reports, if the option `facts` is on. */
export function emitFact(
  state: SchedulerState,
  kind: ReportFactKind,
  host: number,
  session: number,
  cell: number,
  gpuMillis: number,
  detail: string,
): void {
  if (!state.facts) return;
  state.effects.push({ kind: 'fact', fact: kind, host, session, cell, gpuMillis, detail });
}

/** Takes `value` out of a small list, keeping the order of the rest. */
export function removeFrom(list: number[], value: number): boolean {
  const at = list.indexOf(value);
  if (at === -1) return false;
  list.splice(at, 1);
  return true;
}
