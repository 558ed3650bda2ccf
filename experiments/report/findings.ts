import type { Figure } from '../figures/figure.ts';
import type { ResultRow } from '../store/result-row.ts';
import type { Verdict } from './comparison-verdicts.ts';

/** A table of an experiment's results, shown in report.html and usually also written as CSV. */
export interface ResultTable {
  readonly title: string;
  /** name of the table's CSV file, without the extension */
  readonly name: string;
  /** true if the table's values are text formatted for display; such a table gets no CSV file */
  readonly isForPeople?: true;
  readonly columns: readonly string[];
  readonly rows: readonly (readonly (string | number)[])[];
}

/** The analysis of an experiment's results: the tables, figures and sentences of its report. */
export interface Findings {
  /** the main result in words, which opens the report; by default it follows from `verdicts` */
  readonly finding?: string;
  readonly tables: readonly ResultTable[];
  readonly figures: readonly Figure[];
  /** the runs that the detailed figures show; by default those of the first trace and cluster */
  readonly shownRows?: readonly ResultRow[];
  /** the headline result of each policy; absent if the experiment does not compare policies */
  readonly verdicts?: readonly Verdict[];
  /** sentences for the top of the report and for the terminal */
  readonly remarks: readonly string[];
  /** text printed only in the terminal, for results that report.html shows as a table */
  readonly lines?: readonly string[];
}
