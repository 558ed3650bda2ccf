import type { SvgFigure } from '../figures/deprecated.ts';
import type { Figure } from '../figures/figure.ts';
import type { Verdict } from './verdict.ts';

export interface Table {
  readonly title: string;
  /** file name without its ending */
  readonly name: string;
  /** its numbers are written for people: it is shown, and no CSV file is made of it */
  readonly isForPeople?: true;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly (string | number)[])[];
}

/** What a study of a user may conclude. */
export interface StudyFindings extends Omit<Findings, 'figures'> {
  readonly figures: readonly (Figure | SvgFigure)[];
}

/** What is made of the results of an experiment, beyond results.csv. */
export interface Findings {
  readonly tables: readonly Table[];
  readonly figures: readonly Figure[];
  /** what to say first of each policy; none where an experiment is not about policies */
  readonly verdicts?: readonly Verdict[];
  /** sentences for the top of the report and for the terminal */
  readonly remarks: readonly string[];
  /** lines for the terminal alone, where the report has a table */
  readonly lines?: readonly string[];
}
