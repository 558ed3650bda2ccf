import type { TableRow } from '../../tables/table-row.ts';

/** What spreadsheets and people write into the first cell of a row of sums or means. */
const LABEL =
  /^((.+ )?(sub-?)?totals?|sums?|summe|gesamt(ergebnis|summe)?|ergebnis|totale|totaal|average|mean|[合总總][计計]):?$/i;
/** Spreadsheets round what they save, so a sum may differ from ours by this share. */
const TOLERANCE = 0.001;
/** Without a label, a row counts as a total only below this many jobs: 1, 1, 2 can be chance. */
const MIN_JOBS_WITHOUT_LABEL = 3;

/** The numbers of a table's row, in the table's own units. */
export interface JobRowNumbers {
  readonly submit: number;
  readonly duration: number;
  readonly gpuMillis: number;
}

/** Whether the first filled cell of the row is a word such as "Total". */
export function hasTotalLabel(row: TableRow): boolean {
  return LABEL.test(row.firstText());
}

/** Sums the jobs of a table, to recognise a row of totals whose numbers would pass for a job. */
export class TotalsRowDetector {
  #jobs = 0;
  #submit = 0;
  #duration = 0;
  #gpuMillis = 0;

  add({ submit, duration, gpuMillis }: JobRowNumbers): void {
    this.#jobs++;
    this.#submit += submit;
    this.#duration += duration || 0;
    this.#gpuMillis += gpuMillis;
  }

  /** Whether the row sums or averages the jobs above it. */
  isTotal(row: TableRow, { submit, duration, gpuMillis }: JobRowNumbers): boolean {
    const jobs = this.#jobs;
    if (jobs === 0) return false;
    if (isNear(duration, this.#duration)) {
      const sumsAll = isNear(submit, this.#submit) && gpuMillis === this.#gpuMillis;
      return (sumsAll && jobs >= MIN_JOBS_WITHOUT_LABEL) || hasTotalLabel(row);
    }
    return isNear(duration, this.#duration / jobs) && hasTotalLabel(row);
  }
}

function isNear(value: number, sum: number): boolean {
  return sum > 0 && Math.abs(value - sum) <= TOLERANCE * sum;
}
