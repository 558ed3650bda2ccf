import type { Matrix } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result.ts';
import type { StudyFindings } from './findings.ts';

/** An experiment: one or more matrices of runs, and the analysis of their results. */
export interface Study {
  readonly name: string;
  readonly title: string;
  readonly matrices: readonly Matrix[];
  /** the shell command that runs this study again, without --out and --jobs */
  readonly command: string;
  /** whether `command` accepts `--only` to repeat a single run; default true */
  readonly takesOnly?: boolean;
  /** turns the results into tables and figures; by default, compares the policies of each matrix */
  readonly conclude?: (rows: readonly ResultRow[]) => Promise<StudyFindings>;
}

export function studyOf(matrix: Matrix, file: string): Study {
  return {
    name: matrix.name,
    title: `Experiment ${matrix.name}`,
    matrices: [matrix],
    command: `nbos experiment run ${file}`,
  };
}
