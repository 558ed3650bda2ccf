import { isAscii } from 'node:buffer';
import type { ErrorCode } from '../../core/errors.ts';
import type { NameInterner } from '../native/interning.ts';
import { type DecimalMark, isAmbiguousNumber, parseDecimal } from './numbers.ts';
import { RowError } from './row-errors.ts';
import { type DateOrder, parseInstant, parseTimestampBytes } from './times.ts';

const SPACE = 32;
const MINUS = 45;
const DOT = 46;
const DIGIT_0 = 48;
/**
 * Longest field, in bytes, to slice from the decoded chunk of the file. A longer slice would refer
 * to the chunk's string, and so keep the whole chunk in memory.
 */
const SHORT = 12;
/** Numbers with at most this many digits can be parsed exactly with plain double arithmetic. */
const EXACT_DIGITS = 15;
const GROUP_DIGITS = 3;
const POWERS_OF_10 = Array.from({ length: EXACT_DIGITS + 1 }, (_, i) => 10 ** i);

/**
 * One row of a table, valid only during the callback that receives it. `c` is a column's index in
 * the list of requested columns. Every error names file:line:column.
 */
export class TableRow {
  readonly path: string;
  readonly names: readonly string[];
  /** this row's line number in the file, from 1; for a multi-line row, that of its last line */
  line = 0;
  #buffer: Buffer = Buffer.alloc(0);
  #isAscii: boolean | undefined;
  /** the buffer as a string if it is ASCII; slicing short fields from it is faster than decoding */
  #text: string | undefined;
  #starts = new Uint32Array(64);
  #ends = new Uint32Array(64);
  #texts: readonly string[] | undefined;
  #fields = 0;
  /** for each column that the caller requested, its index among the file's columns; -1 if absent */
  #positions: readonly number[] = [];
  #fileColumns: readonly string[] = [];
  /**
   * The table's header, kept for its decimal separator, `mark`. That property is inferred on first
   * access, so a table of integers never pays for the inference.
   */
  #header: { readonly mark: DecimalMark } = { mark: '.' };

  constructor(path: string, names: readonly string[]) {
    this.path = path;
    this.names = names;
  }

  /** Whether the file has this column. */
  hasColumn(c: number): boolean {
    return this.#positions[c]! >= 0;
  }

  /** Whether the column is absent or its field empty. */
  isEmpty(c: number): boolean {
    const position = this.#positions[c]!;
    if (position < 0) return true;
    if (this.#texts !== undefined) return this.#texts[position]! === '';
    return this.#starts[position] === this.#ends[position];
  }

  /** The field as text; '' when the column is absent. */
  text(c: number): string {
    const position = this.#positions[c]!;
    return position < 0 ? '' : this.#raw(position);
  }

  /**
   * Reads the field in column `c` as a finite number from `min` to `max`.
   * @throws RowError trace-bad-value, also for an empty field
   */
  number(c: number, min = Number.NEGATIVE_INFINITY, max = Number.POSITIVE_INFINITY): number {
    const value = this.#parse(c);
    if (!(value >= min && value <= max)) this.fail(c, range('a number', min, max));
    return value;
  }

  /**
   * Reads the field in column `c` as an integer from `min` to `max`; "3.0" counts as an integer.
   * @throws RowError trace-bad-value, also for an empty field
   */
  integer(c: number, min = 0, max = Number.MAX_SAFE_INTEGER): number {
    const value = this.#parse(c);
    if (!(value >= min && value <= max && value === Math.floor(value)))
      this.fail(c, range('a whole number', min, max));
    return value;
  }

  /** The field as a number, without a range check; NaN if it is not numeric. */
  numberOrNaN(c: number): number {
    return this.#parse(c);
  }

  /**
   * Returns the index in the name list `list` of column `c`'s trimmed text, adding it if it is new.
   */
  numberIn(c: number, list: NameInterner): number {
    const position = this.#positions[c]!;
    if (position < 0) return 0;
    if (this.#texts !== undefined) return list.numberOf(this.#texts[position]!.trim());
    let start = this.#starts[position]!;
    let end = this.#ends[position]!;
    while (start < end && this.#buffer[start] === SPACE) start++;
    while (start < end && this.#buffer[end - 1] === SPACE) end--;
    return list.numberOfBytes(this.#buffer, start, end);
  }

  /** The field as a date in ms since 1970; NaN for anything else. */
  instant(c: number, order?: DateOrder): number {
    const position = this.#positions[c]!;
    if (this.#texts === undefined && position >= 0) {
      const ms = parseTimestampBytes(this.#buffer, this.#starts[position]!, this.#ends[position]!);
      if (ms >= 0) return ms;
    }
    return parseInstant(this.text(c).trim(), order);
  }

  /** The row's first field that is not blank, whether or not its column was requested. */
  firstText(): string {
    for (let position = 0; position < this.#fields; position++) {
      const text = this.#raw(position).trim();
      if (text !== '') return text;
    }
    return '';
  }

  /** The location of field `c` for error messages, as file:line:column. */
  where(c: number): string {
    return `${this.path}:${this.line}:${this.names[c]!}`;
  }

  /**
   * Rejects the row because column `c` is invalid. `expected` describes a valid value.
   * @throws RowError trace-bad-value
   */
  fail(c: number, expected: string): never {
    const text = this.text(c);
    const shown = JSON.stringify(text.length > 40 ? `${text.slice(0, 40)}…` : text);
    if (isAmbiguousNumber(text, this.#header.mark))
      this.refuse(
        'trace-bad-value',
        c,
        `found ${shown}, and no other number shows whether it has a decimal or a thousands separator`,
        'a number that means two',
      );
    const found = text === '' ? 'nothing' : shown;
    const sort = `${text === '' ? 'nothing' : 'something'}; expected ${expected}`;
    this.refuse('trace-bad-value', c, `found ${found}; expected ${expected}`, sort);
  }

  /**
   * Throws a RowError with the message `what` for column `c`. Errors in that column with the same
   * `code` and `sort` text are counted together.
   */
  refuse(code: ErrorCode, c: number, what: string, sort: string): never {
    throw new RowError(code, this.where(c), what, sort);
  }

  // The methods below are for TableReader (table.ts), which loads each line into this row.

  /**
   * Sets the file's column names and decimal separator, before the first row is read.
   * @param positions each requested column's index in `fileColumns`; -1 if the file lacks it
   */
  open(
    fileColumns: readonly string[],
    positions: readonly number[],
    header: { readonly mark: DecimalMark },
  ): void {
    this.#fileColumns = fileColumns;
    this.#positions = positions;
    this.#header = header;
  }

  openBytes(buffer: Buffer): void {
    this.#buffer = buffer;
    this.#isAscii = undefined;
    this.#text = undefined;
    this.#texts = undefined;
  }

  openTexts(texts: readonly string[]): void {
    this.#texts = texts;
  }

  mark(position: number, start: number, end: number): void {
    if (position >= this.#starts.length) this.#grow();
    this.#starts[position] = start;
    this.#ends[position] = end;
  }

  isBlank(fields: number): boolean {
    for (let position = 0; position < fields; position++)
      if (this.#raw(position).trim() !== '') return false;
    return true;
  }

  /** Checks the number of fields. Trailing empty fields, which spreadsheets leave, are allowed. */
  expectFields(count: number): void {
    this.#fields = count;
    const expected = this.#fileColumns.length;
    if (count === expected) return;
    let needed = count;
    while (needed > expected && this.#raw(needed - 1) === '') needed--;
    if (needed === expected) return;
    const at = count < expected ? this.#fileColumns[count]! : 'after the last column';
    const what = `the row has ${count} fields; expected ${expected}`;
    throw new RowError('trace-bad-value', `${this.path}:${this.line}:${at}`, what);
  }

  #grow(): void {
    const starts = new Uint32Array(this.#starts.length * 2);
    const ends = new Uint32Array(this.#ends.length * 2);
    starts.set(this.#starts);
    ends.set(this.#ends);
    this.#starts = starts;
    this.#ends = ends;
  }

  #raw(position: number): string {
    if (this.#texts !== undefined) return this.#texts[position]!;
    const start = this.#starts[position]!;
    const end = this.#ends[position]!;
    if (end - start > SHORT) return this.#buffer.toString('utf8', start, end);
    this.#isAscii ??= isAscii(this.#buffer);
    if (!this.#isAscii) return this.#buffer.toString('utf8', start, end);
    this.#text ??= this.#buffer.toString('latin1');
    return this.#text.slice(start, end);
  }

  #parse(c: number): number {
    const position = this.#positions[c]!;
    if (position < 0) return Number.NaN;
    if (this.#texts !== undefined) return parseDecimal(this.#texts[position]!, this.#header.mark);
    const buffer = this.#buffer;
    const end = this.#ends[position]!;
    let at = this.#starts[position]!;
    while (at < end && buffer[at] === SPACE) at++;
    const negative = at < end && buffer[at] === MINUS;
    if (negative) at++;
    let value = 0;
    let digits = 0;
    let decimals = -1;
    for (; at < end; at++) {
      const byte = buffer[at]!;
      const digit = byte - DIGIT_0;
      if (digit >= 0 && digit <= 9) {
        value = value * 10 + digit;
        digits++;
        if (decimals >= 0) decimals++;
      } else if (byte === DOT && decimals < 0) {
        decimals = 0;
      } else {
        return parseDecimal(this.#raw(position), this.#header.mark);
      }
    }
    // A number such as 1.234 may mean 1234, unless the file's decimal separator is a point.
    const isPlain = decimals !== GROUP_DIGITS || this.#header.mark === '.';
    if (digits === 0 || digits > EXACT_DIGITS || !isPlain)
      return parseDecimal(this.#raw(position), this.#header.mark);
    if (decimals > 0) value /= POWERS_OF_10[decimals]!;
    return negative ? 0 - value : value;
  }
}

function range(what: string, min: number, max: number): string {
  const low = min > -Number.MAX_SAFE_INTEGER;
  const high = max < Number.MAX_SAFE_INTEGER;
  if (low && high) return `${what} from ${min} to ${max}`;
  if (low) return `${what} of at least ${min}`;
  return high ? `${what} of at most ${max}` : what;
}
