import type { PartialConfig } from '../../core/config/options.ts';

/** Lines over the same moments, for the chart of time. */
export interface Chart {
  /** s since the epoch, ascending; each value holds from the moment before it to its own */
  readonly times: readonly number[];
  readonly provisioned: readonly number[];
  readonly bound: readonly number[];
  /** GPUs that would be busy had every cell started at once */
  readonly oracle: readonly number[];
  /** mean delay of the cells that were answered, as ClusterDelays counts it, s; null for none */
  readonly delay: readonly (number | null)[];
  readonly totals: ChartTotals;
  /** earlier parts of the journal are still on their way */
  readonly isLoading: boolean;
}

/** Sums over the whole chart. */
export interface ChartTotals {
  readonly provisionedGpuHours: number;
  /** what cells held, and notebooks that reserve their GPUs */
  readonly heldGpuHours: number;
  /** what the open notebooks would have held, had each kept its GPUs */
  readonly reservedGpuHours: number;
  /** cells that were answered, and their mean delay, s */
  readonly cells: number;
  readonly delay: number;
}

/** A change to try: the same work on another cluster. */
export interface WhatIf {
  readonly policy: string;
  /** at most so many; 0: as many as there could be */
  readonly hosts: number;
  /** further options by name, as for --set */
  readonly options: PartialConfig;
}

export interface WhatIfAnswer extends Simulated {
  /** what was tried */
  readonly wanted: WhatIf;
  /** why it could not be, in a sentence; '' when it could */
  readonly trouble: string;
  /** the cluster as it was, in the same simulator; or a sentence on why that cannot be simulated */
  readonly unchanged: Simulated | string;
}

/** What one simulation of the recorded work gave. */
export interface Simulated {
  /** as in the chart that it was tried beside */
  readonly times: readonly number[];
  readonly provisioned: readonly number[];
  readonly bound: readonly number[];
  readonly provisionedGpuHours: number;
  /** cells that were answered, and their mean delay, s */
  readonly cells: number;
  readonly delay: number;
}
