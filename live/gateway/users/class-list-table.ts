import { CsvError, parse } from 'csv-parse/sync';
import { NbosError } from '../../../core/errors.ts';
import { candidateHeadersIn, type Separator, splitLine } from '../../../traces/tables/header.ts';

/** Finds the column of user names in a class list, as a spreadsheet or a course system saves it. */

const MAX_BYTES = 32 * 2 ** 20;
const COLUMNS_SHOWN = 12;
/** The comma comes last, because lists with another separator have names such as "Miller, Ann". */
const SEPARATORS = ['\t', ';', '|', ','] as const;
/** Headings of the column with the users' names, best first, as `wordOf` spells them. */
const ACCOUNT_HEADINGS = [
  /^(user(name|id)|(sis)?login(name|id)?|account(name)?|netid|uid|((be)?nutzer|anmelde)name|((be)?nutzer)?kennung|nomdutilisateur|nombredeusuario)$/,
  /^(student|matriculation|matrikel)(id|no|nr|number|nummer)$/,
];
/** Headings that mark user names only in the first column (FIRST) or the only column (ONLY). */
const FIRST_HEADING = /^(user|email)$/;
const ONLY_HEADING = /^(name|id)$/;
/** Headings of other columns. They show that a row is a header, and not a user. */
const OTHER_HEADING =
  /^((sur|first|last|full|given|family|vor|nach|familien)?name|email(add?resse?)?|(pré)?nom|nombre|apellidos?)$/;

/** Values that begin with # and are no comment: a group such as #1, and a spreadsheet's errors. */
const VALUE_WITH_HASH = /^#(\d+\w?|N\/[AD]|N[VB]|[\p{Lu}¡¿/0]+[!?]|##+(?=[,;\t|]))? *([,;\t|]|$)/u;

export interface ClassTableRow {
  line: number;
  /** differs from `line` if a quoted field has a line break */
  lastLine: number;
  fields: string[];
}

export interface ClassTable {
  /** empty if the list has no header */
  headings: readonly string[];
  column: number;
  rows: ClassTableRow[];
  /** the lines that have text and are no row, and what they were taken for */
  skipped: { line: number; as: 'title' | 'comment' }[];
}

/** The list does not show which column has the user names. The caller says how to choose one. */
export class AmbiguousColumnError extends NbosError {}

/**
 * `chunks` is the file's text in UTF-8. `wanted` is a heading, or a column's number from 1.
 * @throws AmbiguousColumnError; NbosError usage, file-corrupt, and what `chunks` throws
 */
export async function readClassTable(
  file: string,
  chunks: AsyncIterable<Buffer>,
  wanted?: string,
): Promise<ClassTable> {
  const text = await wholeText(file, chunks);
  const lines = text.split('\n');
  const starts = candidateHeadersIn(text).filter(({ line }) => !isComment(lines[line - 1]!));
  const tableOf = (table: Omit<ClassTable, 'skipped'>, titles: number): ClassTable => {
    const inRows = new Set(table.rows.flatMap(linesOf));
    const isTitle = (line: number): boolean =>
      starts.slice(0, titles).some((each) => each.line === line);
    const skipped = lines.flatMap((text, at): ClassTable['skipped'] => {
      if (isTitle(at + 1) && /[\p{L}\p{N}]/u.test(text)) return [{ line: at + 1, as: 'title' }];
      return isComment(text) && !inRows.has(at + 1) ? [{ line: at + 1, as: 'comment' }] : [];
    });
    return { ...table, skipped };
  };
  const heads = starts.map(({ line }) => lines[line - 1]!);
  for (const [at, head] of heads.entries())
    for (const separator of separatorsIn([head])) {
      const headings = splitLine(head, separator);
      const columns = columnsIn(headings, wanted);
      const above = heads.slice(0, at).map((each) => splitLine(each, separator));
      if (columns.length === 0 || !above.every((each) => isTitle(each, headings))) continue;
      const rows = rowsOf(file, lines, separator, starts[at]!.line);
      if (columns.length === 1) return tableOf({ headings, column: columns[0]!, rows }, at);
      throw unclear(file, 'several columns may have the user names', [
        headings,
        rows[0]?.fields ?? [],
      ]);
    }
  const first = (starts[0]?.line ?? 1) - 1;
  const rows = rowsOf(file, lines, separatorsIn(heads)[0]!, first);
  return tableOf(withoutHeader(file, rows, wanted), 0);
}

function isComment(line: string): boolean {
  return (
    line.trim() === '#' || (line.trimStart().startsWith('#') && !VALUE_WITH_HASH.test(line.trim()))
  );
}

function linesOf({ line, lastLine }: ClassTableRow): number[] {
  return Array.from({ length: lastLine - line + 1 }, (_, at) => line + at);
}

function withoutHeader(
  file: string,
  rows: ClassTableRow[],
  wanted: string | undefined,
): Omit<ClassTable, 'skipped'> {
  const all = rows.map(({ fields }) => fields);
  if (numberIn(wanted) >= 0) return { headings: [], column: numberIn(wanted), rows };
  if (wanted !== undefined) throw unclear(file, `no column has the heading "${wanted}"`, all);
  const used = new Set(all.flatMap((fields) => fields.flatMap((each, at) => (each ? [at] : []))));
  if (used.size > 1) throw unclear(file, 'no heading says which column has the user names', all);
  const [column = 0] = used;
  const [top = '', ...rest] = all.map((fields) => fields[column]!);
  const isCapitalized = (name: string): boolean => /^\p{Lu}\p{Ll}/u.test(name);
  const standsOut = isCapitalized(top) && rest.length > 1 && !rest.some(isCapitalized);
  if (standsOut || OTHER_HEADING.test(wordOf(top)))
    throw unclear(file, `"${top}" may be a heading or a user`, all);
  return { headings: [], column, rows };
}

/** The columns that fit best if this row is the header; none if it is not known to be one. */
function columnsIn(row: readonly string[], wanted: string | undefined): number[] {
  const words = row.map(wordOf);
  const where = (fits: (word: string) => boolean): number[] =>
    words.flatMap((word, at) => (fits(word) ? [at] : []));
  if (numberIn(wanted) >= 0) {
    const isHeader =
      columnsIn(row, undefined).length > 0 || words.some((word) => OTHER_HEADING.test(word));
    return isHeader ? [numberIn(wanted)] : [];
  }
  if (wanted !== undefined) return where((word) => word === wordOf(wanted));
  for (const heading of ACCOUNT_HEADINGS) {
    const found = where((word) => heading.test(word));
    if (found.length > 0) return found;
  }
  const all = words.filter(Boolean).join();
  if (ONLY_HEADING.test(all)) return where(Boolean);
  // A list that `nbos users add` printed (name,link,until) has the user names first.
  return FIRST_HEADING.test(words[0]!) || all === 'name,link,until' ? [0] : [];
}

/** Whether a row above a possible header can be skipped, because it names no person. */
function isTitle(row: readonly string[], headings: readonly string[]): boolean {
  const filled = row.filter(Boolean);
  return (
    filled.length < headings.filter(Boolean).length ||
    (filled.length === 1 && /[\s:]/.test(filled[0]!)) ||
    filled[0]!.endsWith(':')
  );
}

function numberIn(wanted = ''): number {
  return /^\d+$/.test(wanted) ? Number(wanted) - 1 : -1;
}

function wordOf(heading: string): string {
  return heading
    .normalize()
    .toLowerCase()
    .replace(/[\s._'’*:-]/g, '');
}

/** The separators that these lines have outside quotes, the most likely first. */
function separatorsIn(lines: readonly string[]): Separator[] {
  const bare = lines.map((line) => line.replaceAll(/"[^"]*"/g, ''));
  const count = (separator: string) => bare.filter((line) => line.includes(separator)).length;
  const found = SEPARATORS.filter(count).sort((a, b) => count(b) - count(a));
  return found.length > 0 ? found : [','];
}

/** Unlike a trace, a list that people type may have comments, and rows that lack the last fields. */
function rowsOf(
  file: string,
  lines: string[],
  delimiter: Separator,
  skipped: number,
): ClassTableRow[] {
  const text = lines.map((line, at) => (at < skipped || isComment(line) ? '' : line)).join('\n');
  const rows: ClassTableRow[] = [];
  const unclosed = (line: number): NbosError =>
    new NbosError(
      'file-corrupt',
      `${file}, line ${line}: a quote is opened and not closed, so the next lines would give no users`,
      'Close or remove that quote. Nothing was changed.',
    );
  const addRow = (record: string[], { lines: lastLine }: { lines: number }): undefined => {
    const line = lastLine - record.join().split('\n').length + 1;
    // The parser keeps the opening quote of a field that does not end with its closing one.
    if (record.some((each) => each.startsWith('"') && each.includes('\n'))) throw unclosed(line);
    rows.push({ line, lastLine, fields: record.map((each) => each.trim()) });
  };
  try {
    parse(text, {
      delimiter,
      ltrim: delimiter !== '\t',
      on_record: addRow,
      relax_column_count: true,
      relax_quotes: true,
      skip_records_with_empty_values: true,
    });
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    const after = rows.at(-1)?.lastLine ?? skipped;
    if (error.code === 'CSV_QUOTE_NOT_CLOSED')
      throw unclosed(
        text.split('\n').findIndex((line, at) => at >= after && line.includes('"')) + 1,
      );
    throw new NbosError('file-corrupt', `${file}: ${error.message}`, 'Correct the quotes.');
  }
  return rows;
}

async function wholeText(file: string, source: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of source) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > MAX_BYTES)
      throw new NbosError('usage', `${file} is too large for a list of users`, 'Check the path.');
  }
  // macOS may write a letter and its accent as two characters, which no user name has.
  return Buffer.concat(chunks).toString().normalize().replaceAll(/\r\n?/g, '\n');
}

function unclear(file: string, why: string, rows: readonly string[][]): NbosError {
  const sample = rows.slice(0, 3);
  const width = Math.min(COLUMNS_SHOWN, Math.max(0, ...sample.map(({ length }) => length)));
  const columns = Array.from({ length: width }, (_, at) => {
    const values = sample.map((fields) => JSON.stringify((fields[at] ?? '').slice(0, 30)));
    return `\n  column ${at + 1}: ${values.join(', ')}`;
  });
  return new AmbiguousColumnError('usage', `${file}: ${why}${columns.join('')}`);
}
