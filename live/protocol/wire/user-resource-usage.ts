/** The most that all of one user's processes may take of a host; 0 for no limit. */
export interface UserLimits {
  readonly memoryMb: number;
  readonly cpus: number;
}

/** What one user's processes take of a host. */
export interface UserResourceUsage {
  readonly user: string;
  /** Without cached files and parked GPU memory. */
  readonly memoryMb: number;
  /** The average since the last report. */
  readonly cpus: number;
  /** Processes that Linux has killed for lack of memory since the last report. */
  readonly oomKills: number;
  /** The limits that the host applies. The gateway answers outdated ones with `user-limits`. */
  readonly limits: UserLimits;
}
