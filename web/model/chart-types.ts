import type { PartialConfig } from '../../core/config/options.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import type { CellView, WaitPartView } from './view-types.ts';

/** The layers of the chart of GPU memory, from its bottom to its top. */
export const GPU_MEMORY_CHART_LAYERS = [
  'running',
  'waiting',
  'idle',
  'outside',
  'parked',
  'queued',
] as const;
export type GpuMemoryChartLayer = (typeof GPU_MEMORY_CHART_LAYERS)[number];

/** The series of the time chart, all sampled at `times`. */
export interface ChartData {
  /** end of each chart interval, in seconds since the epoch, ascending */
  readonly times: readonly number[];
  readonly provisioned: readonly number[];
  readonly bound: readonly number[];
  /** GPUs that would be busy had every cell started at once */
  readonly oracle: readonly number[];
  /**
   * mean start delay in seconds of the cells completed in each interval; null if there were none
   */
  readonly delay: readonly (number | null)[];
  /** mean GPU memory in MB; undefined unless cells share GPUs of known sizes */
  readonly memory: Readonly<Record<GpuMemoryChartLayer | 'total', readonly number[]>> | undefined;
  readonly totals: ChartTotals;
  /** the longest waits in the chart's time range, longest first */
  readonly waits: readonly LongWait[];
  /** false if the time range lies around a past moment, and ends before the journal does */
  readonly reachesEnd: boolean;
  /** true while older history is still being fetched, so that the chart is incomplete */
  readonly isLoading: boolean;
}

/** A cell that the cluster has kept waiting. `id`, `path` and `user` are those of its notebook. */
export interface LongWait {
  readonly id: string;
  readonly path: string;
  readonly user: string;
  readonly cell: CellView;
  /** the cell's delay and its suspensions */
  readonly waitedMs: number;
  /** the cause that took most of `waitedMs` */
  readonly largestPart: Pick<WaitPartView, 'cause' | 'ms'>;
  /** the last moment at which the cell waited for that cause, in ms since the epoch */
  readonly at: number;
}

/** How far the chart reaches if the user has not chosen: an hour, or all of a finished run. */
export function defaultChartSpanMs(isOver: boolean): number {
  return isOver ? Number.MAX_SAFE_INTEGER : 3_600_000;
}

/** GPU-hours and cell statistics over the chart's whole time range. */
export interface ChartTotals {
  readonly provisionedGpuHours: number;
  /** GPU-hours allocated to cells and to notebooks that reserve their GPUs */
  readonly heldGpuHours: number;
  /**
   * GPU-hours that the notebooks would have held if each had reserved its GPUs while it was open
   */
  readonly reservedGpuHours: number;
  /** number of completed cells */
  readonly cells: number;
  /** mean start delay of the completed cells, in seconds */
  readonly delay: number;
}

/** A what-if scenario: a changed cluster on which to simulate the recorded work. */
export interface WhatIfScenario {
  readonly policy: string;
  /** maximum number of hosts; 0 keeps that of the real cluster */
  readonly hosts: number;
  /** simulator options that the scenario overrides, by the names that --set uses */
  readonly options: PartialConfig;
}

/** The result of simulating a run again with other settings, and the run to compare it with. */
export type WhatIfAnswer =
  | { readonly kind: 'refused'; readonly trouble: string }
  | {
      readonly kind: 'simulated';
      readonly changed: WhatIfSimulationResult;
      /** simulation of the unchanged cluster, or the reason why that failed */
      readonly unchanged: WhatIfSimulationResult | string;
      /** the stored summary of a finished run */
      readonly recorded: RunSummary | undefined;
    };

/** The result of one simulation of the recorded work. */
export interface WhatIfSimulationResult {
  readonly policy: string;
  /** the most hosts that the simulated cluster could have */
  readonly hosts: number;
  /** end of each interval of the simulated series, in seconds since the epoch */
  readonly times: readonly number[];
  readonly provisioned: readonly number[];
  readonly bound: readonly number[];
  /** the row of summary.csv, as `nbos simulate` writes it */
  readonly summary: RunSummary;
  /** what `nbos simulate` would warn of, such as work that no host can hold */
  readonly warnings: readonly string[];
}
