import type { SvgFigure } from '../figures/deprecated.ts';
import type { Figure } from '../figures/figure.ts';
import type { Verdict } from './verdict.ts';

export interface Table {
  readonly title: string;
  /** file name without the extension */
  readonly name: string;
  /** the values are formatted for display, so no CSV file is written */
  readonly isForPeople?: true;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly (string | number)[])[];
}

/** Findings as a user's study may return them, including the deprecated form of figures. */
export interface StudyFindings extends Omit<Findings, 'figures'> {
  readonly figures: readonly (Figure | SvgFigure)[];
}

/** The analysis of an experiment's results: all that its report has beyond results.csv. */
export interface Findings {
  readonly tables: readonly Table[];
  readonly figures: readonly Figure[];
  /** the headline result of each policy; absent if the experiment does not compare policies */
  readonly verdicts?: readonly Verdict[];
  /** sentences for the top of the report and for the terminal */
  readonly remarks: readonly string[];
  /** text printed only in the terminal, for results that report.html shows as a table */
  readonly lines?: readonly string[];
}
