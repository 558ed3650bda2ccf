import type { TableRow } from '../../tables/table-row.ts';
import {
  ambiguousDateParts,
  type DateOrder,
  hasTimeZone,
  parseClockDuration,
} from '../../tables/times.ts';
import { type ColumnWithUnit, JOB_FIELDS } from './columns.ts';

const MISSING = new Set([
  '',
  '-',
  'none',
  '<none>',
  'nan',
  'null',
  'nil',
  'n/a',
  'na',
  'nat',
  'unknown',
  '\\n',
  '-1',
]);
const MAX = 1e19;

const UNIT_NAMES = new Map([
  [1e-6, 'nanoseconds'],
  [1e-3, 'microseconds'],
  [1, 'milliseconds'],
  [1_000, 'seconds'],
  [60_000, 'minutes'],
  [3_600_000, 'hours'],
  [86_400_000, 'days'],
]);

/** Whether a table field is empty or holds a placeholder such as "None", "n/a" or "-1". */
export function isMissing(text: string): boolean {
  return MISSING.has(text.trim().toLowerCase());
}

/**
 * A column of timestamps or durations. Its first value decides whether it holds dates, clock times
 * or plain numbers.
 */
export class TimeColumnParser {
  readonly name: string;
  /** the column's index in a TableRow */
  readonly c: number;
  readonly #isLength: boolean;
  readonly #mayLack: boolean;
  readonly #order: DateOrder | undefined;
  /** factor that converts this column's numbers to ms; undefined if their unit is not stated */
  readonly #unitMs: number | undefined;
  /**
   * True if the column holds dates or clock times, false for numbers; undefined before any value.
   */
  #isText: boolean | undefined;
  /** true if this time column holds dates without a time zone, judged by its first value */
  #isZoneless = false;

  constructor(
    c: number,
    { column, unit }: ColumnWithUnit,
    { isLength, mayLack }: { readonly isLength: boolean; readonly mayLack: boolean },
  ) {
    this.name = column;
    this.c = c;
    this.#isLength = isLength;
    this.#mayLack = mayLack;
    const isOrder = unit === 'dmy' || unit === 'mdy';
    this.#order = isOrder ? unit : undefined;
    const units: Readonly<Record<string, number>> = JOB_FIELDS.duration.units;
    this.#unitMs = isOrder ? undefined : units[unit];
  }

  /** Whether this time column holds plain numbers whose unit must still be inferred. */
  get isOpen(): boolean {
    return this.#isText === false && this.#unitMs === undefined;
  }

  /** Whether this time column holds dates without a time zone. */
  get isLocalTime(): boolean {
    return this.#isZoneless;
  }

  /** Factor that converts this column's numbers to ms; undefined for text or an unstated unit. */
  get namedUnitMs(): number | undefined {
    return this.#isText === false ? this.#unitMs : undefined;
  }

  /**
   * Describes the column's unit or time zone for an import note, such as "is taken as seconds".
   * Returns '' if the values need no explanation.
   */
  meaning(openUnitMs: number): string {
    if (this.isOpen) return `is taken as ${UNIT_NAMES.get(openUnitMs)}`;
    if (this.#isText === false) return `is in ${UNIT_NAMES.get(this.#unitMs!)}`;
    return this.#isZoneless ? 'is taken as UTC (without a time zone)' : '';
  }

  /**
   * Reads this column's time from `row`, in ms. A number of unknown unit is returned unconverted.
   * Returns NaN if the value is missing and the column allows that.
   * @throws RowError trace-bad-value
   */
  read(row: TableRow): number {
    const { c } = this;
    if (this.#isText !== true) {
      const value = row.numberOrNaN(c);
      if (value >= 0 && value < MAX) {
        this.#isText = false;
        return value * (this.#unitMs ?? 1);
      }
    }
    if (this.#isText !== false) {
      const ms = this.#isLength
        ? parseClockDuration(row.text(c).trim())
        : row.instant(c, this.#order);
      if (!Number.isNaN(ms)) {
        if (this.#isText === undefined && !this.#isLength)
          this.#isZoneless = !hasTimeZone(row.text(c).trim());
        this.#isText = true;
        return ms;
      }
    }
    if (this.#mayLack && isMissing(row.text(c))) return Number.NaN;
    row.fail(c, this.#expected(row.text(c)));
  }

  #expected(text: string): string {
    if (this.#isText === false) return 'a number of at least 0';
    if (this.#isLength) return 'a number of at least 0, or a time such as 01:30:00';
    if (ambiguousDateParts(text.trim()))
      return `an unambiguous date: add :dmy or :mdy to ${this.name} in --columns`;
    return 'a time such as 2017-10-09 07:01:55, or a number of at least 0';
  }
}
