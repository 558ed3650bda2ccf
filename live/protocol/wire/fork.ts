/** A request to fork a kernel: to give a copy of its notebook a new kernel with its variables. */
export interface ForkRequest {
  /** file name of a copy of the notebook, in the same directory */
  name: string;
  /**
   * the state to fork: a cell's number or a name given with `%keep`; by default the current state
   */
  at?: string;
  /** fork even if values would be missing, or both kernels would write to one file */
  force?: boolean;
}

/** The result of forking a kernel: the new kernel's id and its notebook's path. */
export interface ForkAnswer {
  kernel: string;
  path: string;
  /** the point in the original kernel's history that was copied, such as "after [12]" (cell 12) */
  when: string;
  /** the execution count of the last cell whose changes the fork includes; absent up to 0.7.0 */
  lastCell?: number | undefined;
  /** messages for the user on what the forked kernel lacks, or shares with the original kernel */
  notes: readonly string[];
}
