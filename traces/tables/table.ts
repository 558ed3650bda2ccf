import { Readable } from 'node:stream';
import { CsvError, parse } from 'csv-parse';
import { NbosError } from '../../core/errors.ts';
import { candidateHeadersIn, findColumnIndex, type Header, readHead } from './header.ts';
import { readJsonRows } from './json.ts';
import { isParquet, readParquet } from './parquet.ts';
import { RowErrorList } from './row-errors.ts';
import { TableRow } from './table-row.ts';
import { readText, type TextOptions } from './text.ts';

export { TableRow } from './table-row.ts';

/** Longest line accepted. A file with longer lines is probably not a table. */
export const MAX_LINE_BYTES = 1 << 20;

/** The names of the columns that `readTable` should read. */
export interface TableColumnsToRead {
  readonly required: readonly string[];
  readonly optional?: readonly string[];
  /** overrides header detection, as for a file whose first line is already data */
  readonly header?: Header | undefined;
}

export interface ReadTableOptions extends Omit<TextOptions, 'onEncoding'> {
  /** receives the errors of unreadable rows; by default, the first such row aborts the read */
  readonly faults?: RowErrorList | undefined;
}

/**
 * The result of reading: the number of data rows, and the file's columns that were not requested.
 */
export interface TableReadResult {
  readonly rows: number;
  readonly ignored: readonly string[];
  /** the text encoding that was assumed; set only if the file is neither UTF-8 nor UTF-16 */
  readonly encoding?: string | undefined;
}

/**
 * SEPARATOR, LINE_END, QUOTE and ZERO classify the bytes that are special when splitting CSV lines.
 * Any other byte has class 0 and is part of a field.
 */
const SEPARATOR = 1;
const LINE_END = 2;
const QUOTE = 3;
const ZERO = 4;

const NEWLINE_BYTE = 10;
const RETURN_BYTE = 13;
const QUOTE_BYTE = 34;

/**
 * Reads a table row by row, compressed or not: delimited text, JSON or Parquet. `onRow` receives
 * one reused row object, whose fields are indexed by position in `required` followed by `optional`.
 * Lines are split here, which is several times faster than csv-parse. That library takes over from
 * the first field that contains a quote or a line break.
 * @throws NbosError file-not-found, file-corrupt, trace-bad-header, trace-bad-value
 */
export async function readTable(
  path: string,
  columns: TableColumnsToRead,
  onRow: (row: TableRow) => void,
  options: ReadTableOptions = {},
): Promise<TableReadResult> {
  if (await isParquet(path)) {
    const reader = new TableReader(path, columns, onRow, options.faults);
    await readParquet(path, {
      onColumns: (names) => reader.open({ line: 0, separator: ',', names, mark: '.' }),
      onRow: (texts, line) => reader.texts(texts, line),
      onProgress: options.onProgress,
    });
    return reader.finish();
  }
  const reader = new TableReader(path, columns, onRow, options.faults);
  if (columns.header?.json !== undefined) {
    reader.open(columns.header);
    const onTexts = (texts: readonly string[], line: number): void => reader.texts(texts, line);
    const { faults = new RowErrorList(false), onProgress } = options;
    await readJsonRows(path, columns.header, reader.positions, onTexts, faults, onProgress);
    return reader.finish();
  }
  reader.open(columns.header ?? headerFor(path, columns, await readHead(path)));
  let encoding: string | undefined;
  const onEncoding = (found: string): void => {
    if (found.startsWith('windows')) encoding = found;
  };
  const chunks = readText(path, { ...options, onEncoding });
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    // Copy only the line that spans the chunk boundary.
    const cut = rest.length === 0 ? 0 : chunk.indexOf(NEWLINE_BYTE) + 1 || chunk.length;
    if (cut > 0) rest = reader.plain(Buffer.concat([rest, chunk.subarray(0, cut)]));
    const whole = chunk.subarray(cut);
    if (reader.quoted || rest.length > 0) rest = Buffer.concat([rest, whole]);
    else rest = reader.plain(whole);
    // Pass the rest of the file to csv-parse here, inside the loop: leaving a `for await` loop
    // would close the `chunks` iterator.
    if (reader.quoted) await reader.parseQuoted(prepend(rest, chunks));
    if (reader.quoted) return reader.finish(encoding);
  }
  if (rest.length > 0) rest = reader.plain(Buffer.concat([rest, Buffer.from('\n')]), true);
  if (reader.quoted) await reader.parseQuoted(prepend(rest, chunks));
  return reader.finish(encoding);
}

/** The first line that names all required columns; titles may stand above it. */
function headerFor(path: string, columns: TableColumnsToRead, head: string): Header {
  const candidates = candidateHeadersIn(head);
  const [first] = candidates;
  if (first === undefined)
    throw new NbosError(
      'trace-bad-header',
      `${path} is empty; expected the columns ${columns.required.join(',')}`,
      'Get the file again.',
    );
  const fits = ({ names }: Header): boolean =>
    columns.required.every((name) => findColumnIndex(names, name) >= 0);
  return candidates.find(fits) ?? first;
}

async function* prepend(first: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  yield first;
  yield* rest;
}

/** Splits a table's bytes into rows, and passes each to the callback. */
class TableReader {
  /**
   * True once a field has quoting that the fast line splitter cannot handle. The csv-parse library
   * then reads the rest of the file (`parseQuoted`).
   */
  quoted = false;
  /** for each requested column that the file has, its index among the file's columns */
  positions: readonly number[] = [];
  readonly #path: string;
  readonly #columns: TableColumnsToRead;
  readonly #onRow: (row: TableRow) => void;
  readonly #faults: RowErrorList;
  readonly #row: TableRow;
  readonly #kinds = new Uint8Array(256);
  #header: Header | undefined;
  #ignored: readonly string[] = [];
  #line = 0;
  #rows = 0;

  constructor(
    path: string,
    columns: TableColumnsToRead,
    onRow: (row: TableRow) => void,
    faults = new RowErrorList(false),
  ) {
    this.#path = path;
    this.#columns = columns;
    this.#onRow = onRow;
    this.#faults = faults;
    this.#row = new TableRow(path, [...columns.required, ...(columns.optional ?? [])]);
  }

  /**
   * Matches the requested columns against the header.
   * @throws NbosError trace-bad-header, file-corrupt
   */
  open(header: Header): void {
    const { names, line, separator } = header;
    this.#header = header;
    const { required, optional = [] } = this.#columns;
    const wanted = [...required, ...optional].map((name) => findColumnIndex(names, name));
    const missing = required.filter((_, c) => wanted[c]! < 0);
    const text = names.join(',');
    const shown = text.length > 160 ? `${text.slice(0, 160)}…` : text;
    if (missing.length > 0)
      throw new NbosError(
        'trace-bad-header',
        `${this.#path}:${line}: no column ${missing.join(', ')}; found ${shown}`,
        `Expected a header with ${required.join(',')}.`,
      );
    const twice = wanted.find((at) => at >= 0 && names.indexOf(names[at]!, at + 1) >= 0);
    if (twice !== undefined)
      throw new NbosError(
        'trace-bad-header',
        `${this.#path}:${line}: column "${names[twice]}" appears twice`,
        'Keep one of them.',
      );
    this.#row.open(names, wanted, header);
    this.positions = wanted.filter((at) => at >= 0);
    this.#ignored = names.filter((name, at) => name !== '' && !wanted.includes(at));
    this.#kinds[separator.charCodeAt(0)] = SEPARATOR;
    if (separator === ' ') this.#kinds[9] = SEPARATOR;
    else if (header.rejoin === undefined) this.#kinds[QUOTE_BYTE] = QUOTE;
    this.#kinds[NEWLINE_BYTE] = LINE_END;
    this.#kinds[0] = ZERO;
  }

  /**
   * Fast path: parses the complete lines in `buffer` as rows, but stops at a field whose quoting
   * needs the full CSV parser. Returns the bytes not yet parsed.
   */
  plain(buffer: Buffer, isLast = false): Buffer {
    const row = this.#row;
    const kinds = this.#kinds;
    const { separator, comment: mark = '', names, rejoin } = this.#header!;
    const isSpaced = separator === ' ';
    const comment = mark.charCodeAt(0);
    let lineStart = this.#afterHeader(buffer);
    let fieldStart = lineStart;
    let fields = 0;
    /** offset of the current field's closing quote; -1 if the field is not quoted */
    let quoteEnd = -1;
    row.openBytes(buffer);
    for (let at = lineStart; at < buffer.length; at++) {
      const kind = kinds[buffer[at]!]!;
      if (kind === 0) continue;
      if (kind === SEPARATOR) {
        if (quoteEnd >= 0) row.mark(fields++, fieldStart + 1, quoteEnd);
        else if (!isSpaced || at > fieldStart) row.mark(fields++, fieldStart, at);
        quoteEnd = -1;
        fieldStart = at + 1;
      } else if (kind === LINE_END) {
        const end = at > lineStart && buffer[at - 1] === RETURN_BYTE ? at - 1 : at;
        this.#line++;
        if (end > lineStart && buffer[lineStart] !== comment) {
          this.#limit(end - lineStart);
          if (quoteEnd >= 0) row.mark(fields++, fieldStart + 1, quoteEnd);
          else if (!isSpaced || end > fieldStart) row.mark(fields++, fieldStart, end);
          if (fields > names.length && rejoin !== undefined) {
            this.texts(
              rejoin(buffer.toString('utf8', lineStart, end).split(separator)),
              this.#line,
            );
            row.openBytes(buffer);
          } else if (fields > 0) this.#accept(fields);
        }
        quoteEnd = -1;
        lineStart = fieldStart = at + 1;
        fields = 0;
      } else if (kind === QUOTE) {
        const close = at === fieldStart ? closingQuote(buffer, at) : -1;
        // Stop if the buffer ends in or just after the quoted field: the line is parsed again with
        // the next chunk.
        if (
          !isLast &&
          (close < 0 ? !buffer.includes(NEWLINE_BYTE, at) : close + 2 >= buffer.length)
        )
          break;
        if (close < 0 || !this.#endsField(buffer, close + 1)) {
          this.quoted = true;
          break;
        }
        quoteEnd = at = close;
      } else {
        this.#binary();
      }
    }
    const rest = buffer.subarray(lineStart);
    if (!this.quoted) this.#limit(rest.length);
    return rest;
  }

  /** Returns the offset in `buffer` of the first data row, after any title and header lines. */
  #afterHeader(buffer: Buffer): number {
    let start = 0;
    while (this.#line < this.#header!.line) {
      const end = buffer.indexOf(NEWLINE_BYTE, start);
      this.#line++;
      if (end < 0) return buffer.length;
      start = end + 1;
    }
    return start;
  }

  #endsField(buffer: Buffer, at: number): boolean {
    const byte = buffer[at];
    if (byte === RETURN_BYTE) return buffer[at + 1] === NEWLINE_BYTE;
    return byte !== undefined && (this.#kinds[byte] === SEPARATOR || byte === NEWLINE_BYTE);
  }

  async parseQuoted(chunks: AsyncIterable<Buffer>): Promise<void> {
    const before = this.#line;
    const parser = parse({
      info: true,
      delimiter: this.#header!.separator,
      relax_column_count: true,
      skip_empty_lines: true,
      max_record_size: MAX_LINE_BYTES,
    });
    const source = Readable.from(chunks);
    source.on('error', (error) => parser.destroy(error));
    try {
      for await (const { record, info } of source.pipe(parser))
        this.texts(record, before + info.lines);
    } catch (error) {
      if (!(error instanceof CsvError)) throw error;
      const lines = (error as unknown as { lines?: number }).lines ?? 0;
      if (error.code === 'CSV_MAX_RECORD_SIZE') this.#tooLong(before + lines);
      throw new NbosError(
        'trace-bad-value',
        `${this.#path}:${before + lines}: a quote is missing or out of place`,
        'Correct the quotes: a quoted field opens and closes with ", and holds "" for a quote.',
      );
    } finally {
      source.destroy();
    }
  }

  texts(fields: readonly string[], line: number): void {
    this.#line = line;
    this.#row.openTexts(fields);
    this.#accept(fields.length);
  }

  finish(encoding?: string): TableReadResult {
    const table = { rows: this.#rows, ignored: this.#ignored };
    return encoding === undefined ? table : { ...table, encoding };
  }

  #accept(fields: number): void {
    this.#row.line = this.#line;
    this.#rows++;
    try {
      this.#row.expectFields(fields);
      this.#onRow(this.#row);
    } catch (error) {
      // Ignore the error if all fields are blank: spreadsheets write empty rows as bare separators.
      if (!this.#row.isBlank(fields)) this.#faults.take(error);
    }
  }

  #limit(bytes: number): void {
    if (bytes > MAX_LINE_BYTES) this.#tooLong(this.#line + 1);
  }

  #tooLong(line: number): never {
    throw new NbosError(
      'trace-bad-value',
      `${this.#path}:${line}: a line is longer than ${MAX_LINE_BYTES} bytes`,
      'This does not look like a table: check the file.',
    );
  }

  #binary(): never {
    throw new NbosError(
      'file-corrupt',
      `${this.#path}:${this.#line + 1}: binary data; expected a table of text`,
      'Check that the right file was named.',
    );
  }
}

/** Offset of the quote that closes the quote at offset `open`; -1 if the line has none. */
function closingQuote(buffer: Buffer, open: number): number {
  for (let at = open + 1; at < buffer.length; at++) {
    const byte = buffer[at];
    if (byte === QUOTE_BYTE) return at;
    if (byte === NEWLINE_BYTE) return -1;
  }
  return -1;
}
