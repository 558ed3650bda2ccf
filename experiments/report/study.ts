import { quote } from 'shlex';
import type { Matrix } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result-row.ts';
import type { Findings } from './findings.ts';

/** An experiment for `runExperiment`: the simulations to run, and how to analyse their results. */
export interface Study {
  readonly name: string;
  readonly title: string;
  readonly matrices: readonly Matrix[];
  /** the shell command that runs this study again, without --out and --jobs */
  readonly command: string;
  /** whether `command` accepts `--only` to repeat a single run; default true */
  readonly takesOnly?: boolean;
  /** turns the results of all runs into tables and figures; by default, compares the policies */
  readonly conclude?: (rows: readonly ResultRow[]) => Promise<Findings>;
}

/** Wraps the runs defined in the experiment file `file` as a `Study` for `runExperiment`. */
export function studyOf(matrix: Matrix, file: string): Study {
  return {
    name: matrix.name,
    title: `Experiment ${matrix.name}`,
    matrices: [matrix],
    command: `nbos experiment run ${quote(file)}`,
  };
}
