import { parse } from 'csv-parse/sync';
import { type DecimalMark, decimalMarkIn } from './numbers.ts';
import { readText } from './text.ts';

/** What separates the fields of a table; ' ' stands for any number of spaces and tabs. */
export type Separator = ',' | ';' | '\t' | '|' | ' ';

/** A line that may name the columns of a table. */
export interface Header {
  /** line number of the header in its file, from 1; 0 if the file has no header line */
  readonly line: number;
  readonly separator: Separator;
  readonly names: readonly string[];
  /** the decimal separator of the table's numbers */
  readonly mark: DecimalMark;
  /** lines that begin with this character are comments */
  readonly comment?: string;
  /** for a JSON table: whether it has one object per line, or one array of objects */
  readonly json?: 'lines' | 'array';
  /** dotted path of the JSON array of rows, if the array is nested in an object */
  readonly list?: string;
  /** turns a line of another syntax than JSON into an object, or skips it; lines count from 1 */
  readonly parseLine?: (line: string, number: number) => Record<string, unknown> | undefined;
  /** extracts a column's value from a JSON row */
  readonly member?: (object: Record<string, unknown>, column: number) => unknown;
  /**
   * Repairs a row that has too many fields because a text field contains the separator. Set only
   * for formats that never quote fields, such as Slurm's sacct output.
   */
  readonly rejoin?: (fields: readonly string[]) => readonly string[];
}

const SEPARATORS = [',', ';', '\t', '|'] as const;
const MAX_SAMPLED_ROWS = 200;
const HEAD_CHARACTERS = 65_536;
/** The header must be within this many lines; titles and blank lines may precede it. */
const MAX_LINES_ABOVE = 20;

/** Reads the start of a file, about HEAD_CHARACTERS long. The last line may be cut off. */
export async function readHead(path: string): Promise<string> {
  let head = '';
  for await (const chunk of readText(path)) {
    head += chunk.toString('utf8', 0, HEAD_CHARACTERS);
    if (head.length >= HEAD_CHARACTERS) break;
  }
  return head;
}

/** Parses each of a file's first lines as a candidate for the table's header line. */
export function candidateHeadersIn(head: string): Header[] {
  const headers: Header[] = [];
  const lines = head.split('\n');
  for (const [at, text] of lines.slice(0, MAX_LINES_ABOVE).entries()) {
    const line = text.trimEnd();
    if (line === '' || /^sep=.$/i.test(line)) continue;
    const separator = separatorOf(line);
    const names = splitLine(line, separator);
    let mark: DecimalMark | undefined;
    headers.push({
      line: at + 1,
      separator,
      names,
      // Inferring the decimal separator reads many rows, so do it only for the header that is used.
      get mark() {
        return (mark ??= inferDecimalMark(lines.slice(at + 1), separator));
      },
    });
  }
  return headers;
}

/** Infers the decimal separator. If the numbers are ambiguous, assumes '.' except in ';' files. */
export function inferDecimalMark(lines: readonly string[], separator: Separator): DecimalMark {
  const rows = lines.slice(0, MAX_SAMPLED_ROWS);
  const fields = rows.flatMap((line) => splitLine(line.trimEnd(), separator));
  const mark = decimalMarkIn(fields);
  return mark === 'unclear' && separator !== ';' ? '.' : mark;
}

/** The separator that a line holds most often outside quotes. */
export function separatorOf(line: string): Separator {
  const bare = line.replaceAll(/"[^"]*"/g, '');
  const counts = SEPARATORS.map((separator) => bare.split(separator).length - 1);
  const max = Math.max(...counts);
  if (max > 0) return SEPARATORS[counts.indexOf(max)]!;
  return /\S\s+\S/.test(bare) ? ' ' : ',';
}

export function splitLine(line: string, separator: Separator): string[] {
  if (separator === ' ') return line.trim().split(/\s+/);
  if (!line.includes('"')) return line.split(separator).map((name) => name.trim());
  try {
    const [fields] = parse(line, { delimiter: separator, trim: true }) as string[][];
    return fields ?? [''];
  } catch {
    return line.split(separator);
  }
}

/** Finds a column, ignoring case, spaces, dashes and underscores. -1 if it is absent. */
export function findColumnIndex(names: readonly string[], wanted: string): number {
  const exact = names.indexOf(wanted);
  if (exact >= 0) return exact;
  const key = normalizeColumnName(wanted);
  return key === '' ? -1 : names.findIndex((name) => normalizeColumnName(name) === key);
}

/** Normalizes a column name, so that `GPU Num`, `gpu-num` and `gpu_num` compare equal. */
export function normalizeColumnName(name: string): string {
  return name.toLowerCase().replaceAll(/[\s_-]+/g, '');
}
