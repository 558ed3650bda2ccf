import type { PartialConfig } from '../config/options.ts';
import type {
  CellOutcome,
  ClusterView,
  ExecutionView,
  ExecutorView,
  GpuOffer,
  GpuRequest,
  HostView,
  PolicyOptions,
  ProcessView,
  RateView,
  TargetRequest,
} from './views.ts';

export type * from './views.ts';

/**
 * The shapes of policy that exist, each with the values that its traits may have. `Policy` is made
 * from this table, so that the compiler refuses combinations that cannot work; files that were not
 * compiled are checked against it when they are loaded.
 *
 * - `container`: how long a container serves: a session, one execution, or one execution and back
 *   to the pool
 * - `commit`: when GPUs are allocated: when the container is placed, or when an execution starts
 * - `replicated`: whether the replicas of a kernel are kept in step through Raft
 * - `stateRead`: whether state is read before a cell, on the critical path
 * - `stateWrite`: whether state is written after a cell; `critical` holds the GPUs until it is done
 * - `deviceLoad`: whether the model goes onto the device once per session or for each execution
 * - `migrates`: whether an execution that no replica can serve moves one to a host that can
 * - `dynamicRequests`: whether an execution gets its own cell's vector, or the session's
 * - `billing`: who pays: the GPU-hours bound to cells and standbys, or the reserved GPU-hours
 */
export const SHAPES = {
  /** A kernel with replicas, to one of which GPUs are bound while a cell runs. */
  kernel: {
    container: ['session'],
    commit: ['execution'],
    replicated: [true, false],
    stateRead: ['never'],
    stateWrite: ['none', 'background', 'critical'],
    deviceLoad: ['each'],
    migrates: [true, false],
    dynamicRequests: [true, false],
    billing: ['committed'],
  },
  /** A kernel that has its GPUs from its opening to its close, and stays where it is. */
  'reserved-kernel': {
    container: ['session'],
    commit: ['placement'],
    replicated: [false],
    stateRead: ['never'],
    stateWrite: ['none'],
    deviceLoad: ['once', 'each'],
    migrates: [false],
    dynamicRequests: [false],
    billing: ['reserved', 'committed'],
  },
  /** Each cell gets a new container, which reads the kernel's state from the store. */
  'container-per-cell': {
    container: ['execution'],
    commit: ['placement'],
    replicated: [false],
    stateRead: ['always'],
    stateWrite: ['background', 'critical'],
    deviceLoad: ['each'],
    migrates: [false],
    dynamicRequests: [true, false],
    billing: ['committed'],
  },
  /**
   * Each cell borrows a container from a pool that all sessions share, and returns it afterwards.
   */
  pool: {
    container: ['pool'],
    commit: ['placement'],
    replicated: [false],
    stateRead: ['unless-warm', 'always'],
    stateWrite: ['background', 'critical'],
    deviceLoad: ['each'],
    migrates: [false],
    dynamicRequests: [true, false],
    billing: ['committed'],
  },
} as const;

export type Shape = keyof typeof SHAPES;
type Traits = {
  [S in Shape]: {
    readonly [K in keyof (typeof SHAPES)[S]]: (typeof SHAPES)[S][K] extends readonly (infer V)[]
      ? V
      : never;
  };
}[Shape];

/**
 * A scheduling policy: an object with fixed traits (see `SHAPES`), its own defaults for the
 * options, and optional hook functions. The hooks must give the same result for the same arguments.
 */
export type Policy = Traits & PolicyParts;

/**
 * The fields common to all policies: name, defaults and hooks. `SHAPES` defines the other fields.
 */
export interface PolicyParts {
  /** the policy's name, as passed to `--policy`: lower-case words joined by hyphens */
  readonly name: string;
  /** a one-sentence description of the policy, which `nbos policy list` prints */
  readonly summary: string;
  /** Defaults that differ from `OPTIONS`. A configuration file or `--set` overrides them. */
  readonly defaults: PartialConfig;

  /** The policy's own numeric options, which users change with `--set policyOptions.NAME=VALUE`. */
  readonly options?: Readonly<
    Record<string, { readonly default: number; readonly meaning: string }>
  >;

  /** Id of the host whose replica runs the cell; undefined leaves the choice to the scheduler. */
  readonly executor?: (
    candidates: readonly ExecutorView[],
    cell: ExecutionView,
    view: ClusterView,
    state: PolicyState,
  ) => number | undefined;
  /**
   * Id of the host that a replica is placed on or moved to; undefined lets the scheduler choose.
   */
  readonly target?: (
    hosts: readonly HostView[],
    request: TargetRequest,
    view: ClusterView,
    state: PolicyState,
  ) => number | undefined;
  /**
   * Where a cell with a container of its own runs, among the hosts that have room for it. 'wait'
   * keeps the cell in the queue; undefined leaves the choice to the option `placement`.
   */
  readonly place?: (
    hosts: readonly HostView[],
    cell: ExecutionView,
    view: ClusterView,
    state: PolicyState,
  ) => Place | 'wait' | undefined;
  /**
   * Chooses among the shared GPUs on which a cell could start now, by returning one of the offers.
   * 'wait' keeps the cell in the queue; undefined leaves the choice to the policy `shared`.
   */
  readonly gpu?: (
    offers: readonly GpuOffer[],
    cell: GpuRequest,
    view: ClusterView,
    state: PolicyState,
  ) => GpuChoice;
  /** Comparator for the idle processes on a shared GPU: negative if `a` should give way first. */
  readonly giveWay?: (a: ProcessView, b: ProcessView, state: PolicyState) => number;
  /**
   * Returns the wanted number of hosts, or a minimum and maximum. Used only with predictive
   * scaling, and called at every scaling round and whenever an idle host gets work.
   */
  readonly hosts?: (
    view: ClusterView,
    state: PolicyState,
  ) => number | readonly [min: number, max: number];
  /** Called for each completed cell. */
  readonly onCell?: (cell: CellOutcome, state: PolicyState, options: PolicyOptions) => void;
  /**
   * Comparator for waiting cells: negative if `a` should run first. Used if the option `queueOrder`
   * is 'policy'. Ties are broken by submission time, then by id.
   */
  readonly order?: (a: ExecutionView, b: ExecutionView, state: PolicyState) => number;
  /**
   * Whether users take turns under every `queueOrder`: long cells are suspended for other cells,
   * and a failed GPU allocation waits for memory. Otherwise users take turns only with
   * `queueOrder=fair`.
   */
  readonly takesTurns?: boolean;
  /**
   * Whether a cell may overtake the first waiting cell only if, by `expectedMs`, it does not delay
   * that cell. Only for a policy with a container for each cell.
   */
  readonly backfills?: boolean;
  /**
   * Called before waiting cells are tried, if cells are `entering` the queue, because they have
   * arrived or were suspended, or if GPUs were freed. It may change what `order` reads.
   */
  readonly onQueue?: (
    entering: readonly ExecutionView[],
    view: ClusterView,
    state: PolicyState,
  ) => void;
  /** Called when a new cell has to wait for GPUs; returns what to do, such as whom to suspend. */
  readonly onArrival?: (
    cell: ExecutionView,
    view: ClusterView,
    state: PolicyState,
  ) => readonly PolicyAction[];
  /** Period of `onTimer`, ms. */
  readonly everyMs?: number;
  /** Called every `everyMs` while work runs or waits; returns what to do. */
  readonly onTimer?: (view: ClusterView, state: PolicyState) => readonly PolicyAction[];
  /** Whether `onTimer` is also called while notebooks are open and all idle. */
  readonly whileIdle?: boolean;
  /**
   * Creates the policy's private state: plain data that is passed to every hook, may be changed by
   * the hooks, and is saved in snapshots.
   */
  readonly state?: (options: PolicyOptions) => PolicyState;
  /**
   * Returns the speed of a running cell, as a factor on the speed of its host's type; default 1.
   */
  readonly rate?: (run: RateView, state: PolicyState) => number;
  /** Whether its actions may suspend executions; the live system refuses such a policy. */
  readonly suspends?: boolean;
}

/** The host, and optionally the GPUs, that a policy's `place` hook chooses for a cell. */
export interface Place {
  readonly host: number;
  /**
   * the GPUs to use, as indexes into the host's `freeGpuMillis`; default: the fullest GPUs that fit
   */
  readonly gpus?: readonly number[];
}

/** The result of a policy's `gpu` hook. */
export type GpuChoice = Pick<GpuOffer, 'host' | 'gpu'> | 'wait' | undefined;

/** A policy's private state. It must be plain JSON data, because snapshots include it. */
export type PolicyState = Record<string, unknown>;

/** An action from `onTimer` or `onArrival`. A move, hibernation or drain that is not allowed now is ignored. */
export type PolicyAction =
  | { readonly kind: 'suspend'; readonly execution: number }
  /** the notebook's replica on host `from` moves to host `to` */
  | { readonly kind: 'move'; readonly session: number; readonly from: number; readonly to: number }
  /** the processes of an idle kernel end; its variables come back with its next cell */
  | { readonly kind: 'hibernate'; readonly session: number }
  /** the host gets no new work, its replicas move, and it is released */
  | { readonly kind: 'drain'; readonly host: number };
