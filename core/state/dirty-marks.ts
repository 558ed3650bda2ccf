/**
 * The work list that event handlers leave for `settle`: kernels, cells and hosts to examine. A mark
 * is only a hint, so `settle` checks the state again before it acts. Plain data.
 */
export interface DirtyMarks {
  /**
   * true if work was flagged during the current iteration of `settle`, so that another must follow
   */
  any: boolean;
  /** ids of the sessions whose kernels lack replicas and need hosts for them */
  readonly kernels: number[];
  /** slots of executions that may be able to start, or whose reason for waiting has changed */
  readonly cells: number[];
  /** the users whose waiting cells must be ranked again */
  readonly users: number[];
  /** ids of the hosts on which GPUs may have become free */
  readonly hosts: number[];
  /** bit set of the GPUs on which memory may have become free, on any of those hosts */
  freedGpus: number;
  /** ids of the hosts on whose shared GPUs something has changed */
  readonly sharedGpus: number[];
  /** hosts whose pool of prewarmed containers may be too small */
  readonly pools: number[];
  /**
   * true if hosts may have room for more replicas now, so that kernels that found no host are
   * retried
   */
  claims: boolean;
  /**
   * true if waiting cells must be retried on all hosts, because a replica may now be able to
   * migrate
   */
  moves: boolean;
  /**
   * true if the set of hosts changed, so that waiting work must again be assigned to booting hosts
   * or request new ones
   */
  fleet: boolean;
  /** true if the autoscaler's periodic check of the number of hosts is due */
  round: boolean;
  /** true if an idle host has just got work, so that the policy may want to add a spare host */
  load: boolean;
}

interface Marked {
  readonly marks: DirtyMarks;
}

export function newDirtyMarks(): DirtyMarks {
  return {
    any: false,
    kernels: [],
    cells: [],
    users: [],
    hosts: [],
    freedGpus: 0,
    sharedGpus: [],
    pools: [],
    claims: false,
    moves: false,
    fleet: false,
    round: false,
    load: false,
  };
}

export function markKernelDirty({ marks }: Marked, session: number): void {
  marks.any = true;
  marks.kernels.push(session);
}

export function markCellDirty({ marks }: Marked, execution: number): void {
  marks.any = true;
  marks.cells.push(execution);
}

/** The next round ranks the user's cells. A new rank alone does not cause such a round. */
export function markUserDirty({ marks }: Marked, user: number): void {
  if (!marks.users.includes(user)) marks.users.push(user);
}

/**
 * Tells `settle` that GPUs may have become free on the host, so that it retries waiting cells.
 * `gpus` is a bit set that limits this to some GPUs; cells that wait for others are then skipped.
 */
export function markHostDirty({ marks }: Marked, host: number, gpus = -1): void {
  marks.any = true;
  marks.freedGpus |= gpus;
  if (!marks.hosts.includes(host)) marks.hosts.push(host);
}

export function markSharedGpusDirty({ marks }: Marked, host: number): void {
  if (!marks.sharedGpus.includes(host)) marks.sharedGpus.push(host);
}

export function markPoolDirty({ marks }: Marked, host: number): void {
  marks.any = true;
  if (!marks.pools.includes(host)) marks.pools.push(host);
}

export function markPlacementQueueDirty({ marks }: Marked): void {
  marks.any = true;
  marks.claims = true;
  marks.moves = true;
}

export function markFleetDirty({ marks }: Marked): void {
  marks.any = true;
  marks.fleet = true;
}

export function markScalingRoundDue({ marks }: Marked): void {
  marks.any = true;
  marks.round = true;
}

/** Returns and clears a list of kernels, cells or hosts that the scheduler must examine again. */
export function takeDirtyMarks(list: number[]): readonly number[] {
  return list.length === 0 ? NONE : list.splice(0);
}

const NONE: readonly number[] = [];
