import { NbosError } from '../../../core/errors.ts';
import type { ImportNoteList } from '../../native/import-notes.ts';
import type { TableRow } from '../../tables/table-row.ts';
import type { ColumnWithUnit } from './columns.ts';
import type { RequestedColumns } from './field-readers.ts';
import { TimeColumnParser } from './time-column-parser.ts';

/** Slurm's backfilling expects a job without a time limit to run for a year. */
const NO_LIMIT_MS = 365 * 86_400_000;
/** What sacct prints for a job without a limit of its own. */
const NO_LIMIT_WORDS = /^(UNLIMITED|INFINITE|Partition_Limit|INVALID)$/i;

/** Reads the time limits of a table of jobs. */
export class TimeLimitReader {
  readonly #column: TimeColumnParser;

  constructor(columns: RequestedColumns, column: ColumnWithUnit) {
    const kind = { isLength: true, mayLack: true };
    this.#column = new TimeColumnParser(columns.positionOf(column), column, kind);
  }

  /**
   * The job's time limit in ms, or NaN if it has none. Slurm's JSON has 0 for that, and its database
   * the largest 32-bit number of minutes.
   * @throws RowError trace-bad-value; NbosError usage for numbers without a unit
   */
  read(row: TableRow): number {
    const column = this.#column;
    if (NO_LIMIT_WORDS.test(row.text(column.c).trim())) return Number.NaN;
    const ms = column.read(row);
    if (column.isOpen)
      throw new NbosError(
        'usage',
        `${row.where(column.c)}: found the time limit ${row.text(column.c)} without a unit`,
        `Name its unit, as in --columns time_limit=${column.name}:min.`,
      );
    return ms > 0 && ms <= NO_LIMIT_MS ? Math.round(ms) : Number.NaN;
  }

  /** The run time that a scheduler expects of the job from its time limit. */
  estimateMs(row: TableRow, notes: ImportNoteList): number {
    const ms = this.read(row);
    if (!Number.isNaN(ms)) return ms;
    const message = 'jobs without a time limit are expected to run for a year, as in Slurm';
    notes.at('time-limit-missing', message, row, this.#column.c);
    return NO_LIMIT_MS;
  }
}
