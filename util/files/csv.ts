import { assert } from '../../core/errors.ts';
import { AtomicOutputFile } from './output.ts';

export type CsvValue = string | number | null | undefined;

const BUFFER_BYTES = 1 << 18;
/** Buffer space to keep free for one numeric field: up to 25 bytes of text, plus a separator. */
const NUMBER_BYTES = 32;
const COMMA = 44;
const NEWLINE = 10;
const RETURN = 13;
const QUOTE = 34;
const MINUS = 45;
const DIGIT_0 = 48;
const MAX_INT32 = 0x7fffffff;
const BILLION = 1_000_000_000;

/**
 * Matches text that a spreadsheet would evaluate as a formula, but not a lone dash or a negative
 * number. The writer escapes such text with a leading apostrophe. A formula that already has
 * leading apostrophes matches too and gets one more, so that a reader can always remove exactly
 * one.
 */
const FORMULA = /^'*(?!-\d*\.?\d*$)[=+\-@\t\r]/;
/** Code of '@'. Text that starts with a higher character code cannot match the FORMULA pattern. */
const AT_SIGN = 64;

/**
 * Key in trace.json and run.json. Its value is true if a CSV file of the folder has a field that
 * was prefixed with an apostrophe, to keep spreadsheets from evaluating the field as a formula.
 */
export const ESCAPES_FORMULAS_KEY = 'escapes_formulas';

/** Removes the formula escape from a CSV field. */
export type FieldUnescaper = (field: string) => string;

/**
 * Returns a function that removes the apostrophe which CsvWriter puts before spreadsheet formulas.
 * The function changes nothing unless `header` (trace.json or run.json) says that formulas were
 * escaped.
 */
export function formulaUnescaperFor(
  header: { readonly [ESCAPES_FORMULAS_KEY]?: unknown } | undefined,
): FieldUnescaper {
  if (header?.[ESCAPES_FORMULAS_KEY] !== true) return (field) => field;
  return (field) => (field[0] === "'" && FORMULA.test(field) ? field.slice(1) : field);
}

/** A text as one CSV field: quoted where it holds a separator, a quote or a line break. */
export function escapeCsv(text: string): string {
  return /[",\n\r]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/**
 * Writes a CSV file that appears only when it is whole. Lines end in "\n"; numbers have the
 * shortest text that reads back to the same double; null, undefined and '' are empty fields. A
 * text such as `=1+1` gets an apostrophe in front, so that a spreadsheet does not evaluate it.
 */
export class CsvWriter {
  readonly path: string;
  rows = 0;
  hasEscapedFormula = false;
  readonly #file: AtomicOutputFile;
  readonly #buffer = Buffer.allocUnsafe(BUFFER_BYTES);
  #used = 0;
  readonly #columns: number;
  readonly #onBytes: ((bytes: Uint8Array) => void) | undefined;

  private constructor(
    path: string,
    columns: readonly string[],
    onBytes: ((bytes: Uint8Array) => void) | undefined,
  ) {
    this.path = path;
    this.#columns = columns.length;
    this.#onBytes = onBytes;
    this.#file = new AtomicOutputFile(path);
    this.row(columns);
    this.rows = 0;
  }

  /**
   * Opens a temporary beside `path` and writes the header. `onBytes` sees all bytes in order, for a
   * checksum.
   * @throws NbosError file-unwritable
   */
  static open(
    path: string,
    columns: readonly (string | { readonly name: string })[],
    onBytes?: (bytes: Uint8Array) => void,
  ): CsvWriter {
    const names = columns.map((column) => (typeof column === 'string' ? column : column.name));
    return new CsvWriter(path, names, onBytes);
  }

  /**
   * Appends a row. The caller may reuse the `values` array afterwards.
   * @throws NbosError file-unwritable, after removing the temporary file
   */
  row(values: readonly CsvValue[]): void {
    // Call `assert` only on failure, so that its message string is not built for every row.
    if (values.length !== this.#columns)
      assert(false, `${this.path}: ${values.length} values in a row`);
    const buffer = this.#buffer;
    let used = this.#used;
    for (let i = 0; i < values.length; i++) {
      if (i > 0) buffer[used++] = COMMA;
      const value = values[i];
      // The buffer must have room for a numeric field and the comma or newline after it.
      const hasRoom = used + NUMBER_BYTES <= BUFFER_BYTES;
      // Fast path: most CSV fields are integers from 0 to 7, which are written as one digit.
      if (hasRoom && typeof value === 'number' && value === (value & 7)) {
        buffer[used++] = DIGIT_0 + value;
        continue;
      }
      this.#used = used;
      if (!hasRoom) this.#flush();
      if (typeof value === 'number') this.#number(value);
      else if (value) this.#text(value);
      else if (values.length === 1) this.#emptyLine();
      used = this.#used;
    }
    buffer[used] = NEWLINE;
    this.#used = used + 1;
    this.rows++;
  }

  /**
   * Flushes, and renames the file to its final name.
   * @throws NbosError file-unwritable
   */
  close(): void {
    this.#flush();
    this.#file.close();
  }

  /** Discards the temporary file. */
  abort(): void {
    this.#file.abort();
  }

  #number(value: number): void {
    if (value >= 0 && value <= MAX_INT32 && value === (value | 0)) {
      this.#integer(value | 0);
    } else if (Number.isSafeInteger(value)) {
      this.#longInteger(value);
    } else {
      if (!Number.isFinite(value)) assert(false, `${this.path}: a field is ${value}`);
      const text = String(value);
      for (let i = 0; i < text.length; i++) this.#buffer[this.#used + i] = text.charCodeAt(i);
      this.#used += text.length;
    }
  }

  #integer(value: number): void {
    let digits = 1;
    for (let bound = 10; value >= bound && digits < 10; bound *= 10) digits++;
    this.#digits(value, digits);
  }

  #digits(value: number, digits: number): void {
    let rest = value;
    for (let at = this.#used + digits - 1; at >= this.#used; at--) {
      const tenth = (rest / 10) | 0;
      this.#buffer[at] = DIGIT_0 + rest - tenth * 10;
      rest = tenth;
    }
    this.#used += digits;
  }

  #longInteger(value: number): void {
    let rest = value;
    if (rest < 0) {
      this.#buffer[this.#used++] = MINUS;
      rest = -rest;
    }
    if (rest < BILLION) {
      this.#integer(rest);
      return;
    }
    const high = Math.floor(rest / BILLION);
    this.#integer(high);
    this.#digits(rest - high * BILLION, 9);
  }

  /** Writes "" for a row whose only field is empty, because readers would skip a blank line. */
  #emptyLine(): void {
    this.#buffer[this.#used++] = QUOTE;
    this.#buffer[this.#used++] = QUOTE;
  }

  #text(given: string): void {
    const isFormula = given.charCodeAt(0) <= AT_SIGN && FORMULA.test(given);
    if (isFormula) this.hasEscapedFormula = true;
    const text = isFormula ? `'${given}` : given;
    if (text.length * 3 + NUMBER_BYTES > BUFFER_BYTES - this.#used) this.#flush();
    if (text.length * 3 + NUMBER_BYTES > BUFFER_BYTES) {
      this.#flushed(Buffer.from(escapeCsv(text)));
      return;
    }
    let at = this.#used;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code === QUOTE || code === COMMA || code === NEWLINE || code === RETURN || code > 127) {
        this.#used += this.#buffer.write(escapeCsv(text), this.#used, 'utf8');
        return;
      }
      this.#buffer[at++] = code;
    }
    this.#used = at;
  }

  #flush(): void {
    const bytes = this.#buffer.subarray(0, this.#used);
    this.#used = 0;
    if (bytes.length > 0) this.#flushed(bytes);
  }

  #flushed(bytes: Uint8Array): void {
    this.#file.write(bytes);
    this.#onBytes?.(bytes);
  }
}
