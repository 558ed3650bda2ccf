/** The results of a live run, from which its run folder is written. */
export interface LiveRun {
  /** directory to which the run's journal and reports are written */
  folder: string;
  /** whether to overwrite a finished run in the output directory */
  replace: boolean;
  /** the exported journal, NDJSON */
  journal: string;
  /** name of the workload */
  name: string;
  /** fields to add to run.json that describe how to repeat the run */
  provenance: Readonly<Record<string, unknown>>;
}

/**
 * Writes journal.ndjson and the reports of a live run, with the simulator's columns. Injected,
 * because the code that makes reports from a journal is in a layer above live and sim.
 */
export type WriteRun = (run: LiveRun) => Promise<{
  /** the row of summary.csv */
  summary: Readonly<Record<string, string | number>>;
  warnings: readonly string[];
}>;
