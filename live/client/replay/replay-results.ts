/** The results of replaying a workload on a real cluster, and where to write them. */
export interface ReplayResults {
  /** directory to which the run's journal and reports are written */
  folder: string;
  /** whether to overwrite a finished run in the output directory */
  replace: boolean;
  /** the gateway's journal of scheduling events, as newline-delimited JSON */
  journal: string;
  /** name of the workload */
  name: string;
  /** warnings from playing the workload, to be stored with the results */
  warnings: readonly string[];
  /** the ids of the kernels that were played */
  kernels: ReadonlySet<string>;
  /** fields to add to run.json that describe how to repeat the run */
  provenance: Readonly<Record<string, unknown>>;
}

/**
 * Writes a live run's event journal and reports, in the same format as the simulator's. The
 * function is injected, because the reporting code is in a higher layer that `live` may not import.
 */
export type ReplayResultsWriter = (run: ReplayResults) => Promise<{
  /** the run's summary metrics by column name, as written to summary.csv */
  summary: Readonly<Record<string, string | number>>;
  warnings: readonly string[];
}>;
