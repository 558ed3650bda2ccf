import type { Matrix } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result.ts';
import type { StudyFindings } from './findings.ts';

/** An experiment: one or more matrices of runs, and the analysis of their results. */
export interface Study {
  readonly name: string;
  readonly title: string;
  readonly matrices: readonly Matrix[];
  /** the command that repeats it, without --out and --jobs */
  readonly command: string;
  /** whether that command can repeat a single run with `--only`; default true */
  readonly takesOnly?: boolean;
  /** default: compare the policies of each part */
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
