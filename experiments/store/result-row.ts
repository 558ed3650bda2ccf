import type { Config } from '../../core/config/options.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { formatOptionSet, type MatrixPoint } from '../matrix/matrix.ts';

/** What one simulation of an experiment returns: its summary metrics, warnings and timings. */
export interface RunOutcome {
  readonly summary: RunSummary;
  /** warnings from importing the trace, and about cells dropped or shrunk to fit the hosts */
  readonly notes: readonly string[];
  /** the code of each of `notes`, and its share of the GPU-hours; absent up to release 0.8.0 */
  readonly noteFacts?: readonly { readonly code: string; readonly share?: number }[] | undefined;
  readonly warnings: readonly string[];
  /** how long the simulator itself took; not reproducible, so never part of the result tables */
  readonly timings: Readonly<Record<string, number>>;
}

/** The result of one run of an experiment, with its trace, policy, cluster, options and seed. */
export interface ResultRow extends MatrixPoint, RunOutcome {
  readonly key: string;
  /** the run's configuration, with all defaults filled in */
  readonly config: Config;
  /** path of the folder with this run's CSV reports; '' if the experiment writes no files */
  readonly folder: string;
}

/** The columns of results.csv that give each run's parameters, as opposed to its results. */
export const PARAMETER_COLUMNS = [
  'part',
  'trace_label',
  'policy_label',
  'cluster',
  'options',
  'seed',
  'resample',
] as const;

export function parameterValuesOf(point: MatrixPoint): (string | number)[] {
  return [
    point.matrix,
    point.trace.label,
    point.policy.label,
    point.cluster.label,
    point.options.label || formatOptionSet(point.options.config),
    point.seed,
    point.resample ? 1 : 0,
  ];
}
