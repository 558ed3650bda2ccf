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

export interface ForkAnswer {
  kernel: string;
  path: string;
  /** which state the fork has, such as "after [12]" */
  when: string;
  /** what the fork lacks, or shares with the original */
  notes: readonly string[];
}
