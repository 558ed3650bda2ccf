import type { JobFacts } from '../books/execution-book.ts';
import type { PartialConfig } from '../config/options.ts';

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
  /** A container for each cell, which brings its state along. */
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
  /** Containers that belong to nobody: each cell takes one and gives it back. */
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
 * A scheduling policy: a literal of traits, defaults of its own for the options, and up to five
 * optional functions. Everything in it is pure: the same arguments give the same answer.
 */
export type Policy = Traits & PolicyParts;

/** What every policy has beside the traits of its shape. */
export interface PolicyParts {
  /** lower-case words joined by hyphens; what `--policy` takes */
  readonly name: string;
  /** one sentence for `nbos policy list` */
  readonly summary: string;
  /**
   * Options whose default differs from `OPTIONS`; a configuration file or `--set` overrides them.
   */
  readonly defaults: PartialConfig;

  /** Order of waiting executions (with `queueOrder` 'policy'); ties fall to (submission, id). */
  readonly order?: (a: ExecutionView, b: ExecutionView, state: PolicyState) => number;
  /** Period of `onTimer`, ms. */
  readonly everyMs?: number;
  /** Called every `everyMs` while work runs or waits; returns what to do. */
  readonly onTimer?: (view: ClusterView, state: PolicyState) => readonly PolicyAction[];
  /** Plain data that the policy owns: inside snapshots, handed to every function, mutable there. */
  readonly state?: () => PolicyState;
  /** Work done per unit of wall time, multiplied with the host type's speed; default 1. */
  readonly rate?: (run: RateView, state: PolicyState) => number;
  /** Whether `onTimer` may suspend executions; the live system refuses such a policy. */
  readonly suspends?: boolean;
}

/** Plain JSON data. */
export type PolicyState = Record<string, unknown>;

export type PolicyAction = { readonly kind: 'suspend'; readonly execution: number };

/** What a policy sees of an execution that waits or runs. */
export interface ExecutionView extends JobFacts {
  /** unique, grows with submission order */
  readonly id: number;
  readonly session: number;
  readonly cell: number;
  readonly submittedAtMs: number;
  /** run time that the client expects; -1 when it is not known (always so in the live system) */
  readonly expectedMs: number;
  readonly gpuMillis: number;
  /** run time received so far, ms of wall time on its devices */
  readonly servedMs: number;
  /** host it runs on, -1 while it waits */
  readonly host: number;
}

export interface ClusterView {
  readonly nowMs: number;
  /** in submission order */
  readonly running: readonly ExecutionView[];
  /** in queue order */
  readonly waiting: readonly ExecutionView[];
  /** GPUs of all hosts that are up, thousandths */
  readonly gpuMillis: number;
  readonly idleGpuMillis: number;
}

export interface RateView extends JobFacts {
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  /** hosts that it runs on: more than 1 for a job that is spread */
  readonly hosts: number;
  /** of a job that is spread: the type of its first host */
  readonly hostType: string;
  /** other executions that run on the same host; of a job that is spread, on its fullest one */
  readonly coRunners: number;
}
