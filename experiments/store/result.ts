import type { Config } from '../../core/config/options.ts';
import type { Summary } from '../../sim/record/summary.ts';
import { describe, type MatrixPoint } from '../matrix/matrix.ts';

export interface RunOutcome {
  readonly summary: Summary;
  /** how the trace was read, and what was left out or changed so that its cells fit the hosts */
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
  /** how long the simulator itself took; not reproducible, so never part of the result tables */
  readonly timings: Readonly<Record<string, number>>;
}

/** The result of a run, with its position in the matrix. */
export interface ResultRow extends MatrixPoint {
  readonly key: string;
  /** the run's configuration, with all defaults filled in */
  readonly config: Config;
  readonly summary: Summary;
  /** how the trace was read, and what was left out or changed so that its cells fit the hosts */
  readonly notes: readonly string[];
  readonly warnings: readonly string[];
  readonly timings: Readonly<Record<string, number>>;
  /** run folder with the reports it kept; '' where nothing was written */
  readonly folder: string;
}

/** Parameters by which points of a matrix differ, as columns of results.csv. */
export const PARAMETER_COLUMNS = [
  'part',
  'trace_label',
  'policy_label',
  'cluster',
  'options',
  'seed',
  'resample',
] as const;

export function parametersOf(point: MatrixPoint): (string | number)[] {
  return [
    point.matrix,
    point.trace.label,
    point.policy.label,
    point.cluster.label,
    point.options.label || describe(point.options.config),
    point.seed,
    point.resample ? 1 : 0,
  ];
}
