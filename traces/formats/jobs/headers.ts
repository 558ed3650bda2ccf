import { NbosError } from '../../../core/errors.ts';
import {
  candidateHeadersIn,
  findColumnIndex,
  type Header,
  inferDecimalMark,
  readHead,
  separatorOf,
} from '../../tables/header.ts';
import { inferJsonTableHeader, type JsonTableSearchOptions } from '../../tables/json.ts';
import { isParquet, parquetColumns } from '../../tables/parquet.ts';
import { type ColumnMapping, type FieldColumns, findColumns, type JobField } from './columns.ts';
import type { JobFormat } from './known-formats.ts';
import { adaptHeaderForSacct } from './slurm.ts';

/** The start of a file, from which its format is detected: candidate header lines and raw text. */
export interface FileHead {
  readonly headers: readonly Header[];
  /** the first characters of the file; '' for Parquet and JSON tables */
  readonly text: string;
}

/** Matches a pretty-printed table by the rule under its header. Such tables truncate fields. */
const CUT_TO_FIT = /^[^\n|,;\t]+\n *-{2,}( +-{2,})+ *\r?\n/;

/**
 * Reads the start of a table file and finds the lines that may be its header.
 * @throws NbosError as `readText`; trace-bad-header for a pretty-printed table
 */
export async function readFileHead(
  path: string,
  search: JsonTableSearchOptions = {},
): Promise<FileHead> {
  if (await isParquet(path)) {
    const names = await parquetColumns(path);
    return { headers: [{ line: 0, separator: ',', names, mark: '.' }], text: '' };
  }
  const text = await readHead(path);
  if (CUT_TO_FIT.test(text))
    throw new NbosError(
      'trace-bad-header',
      `${path}:2: a fixed-width table, whose fields are cut off to fit its columns`,
      "Export whole fields: Slurm's sacct does with --parsable2.",
    );
  const json = await inferJsonTableHeader(path, text, search);
  if (json !== undefined) return { headers: [json], text: '' };
  const lines = text.split('\n');
  const headers = candidateHeadersIn(text).map((header) =>
    adaptHeaderForSacct(header, lines[header.line - 1]!),
  );
  return { headers, text };
}

/**
 * Finds the file's header line that has the columns of a known job log format. A headerless format
 * supplies its own column names. Undefined if the file is not in that format.
 */
export function findHeaderForFormat(
  format: JobFormat,
  { headers, text }: FileHead,
): Header | undefined {
  const bare = bareHeader(format, text);
  if (bare !== undefined) return bare;
  const { columns, telling = [] } = format;
  return headers.find(
    ({ names }) =>
      missingColumns(format, findColumns(columns, names)).length === 0 &&
      telling.every((name) => findColumnIndex(names, name) >= 0),
  );
}

function bareHeader({ bare }: JobFormat, text: string): Header | undefined {
  if (bare === undefined) return undefined;
  const { row, names, comment } = bare;
  const lines = text.split('\n');
  const first = lines.find((line) => line.trim() !== '' && !(comment && line.startsWith(comment)));
  if (first === undefined || !row.test(first.trimEnd())) return undefined;
  const separator = separatorOf(first);
  const mark = inferDecimalMark(lines, separator);
  const header = { line: 0, separator, names: names.split(/[ ,]/), mark };
  return comment === undefined ? header : { ...header, comment };
}

/** The columns that a format needs and a file does not have. */
export function missingColumns({ columns, gpuHours }: JobFormat, found: FieldColumns): string[] {
  const isTimed = found.duration !== undefined || gpuHours !== undefined;
  const ends: readonly JobField[] = columns.end === undefined ? ['duration'] : ['start', 'end'];
  const submit = columns.submit === undefined ? 'start' : 'submit';
  const needed: readonly JobField[] = ['id', submit, ...(isTimed ? [] : ends), 'gpus'];
  return needed.flatMap((field) =>
    columns[field] === undefined || found[field] !== undefined
      ? []
      : [[columns[field]].flat()[0]!.replace(/:\w+$/, '')],
  );
}

/**
 * Finds the header line that has the columns named in --columns. For a file without a header, the
 * user gives column numbers, from 1, instead of names.
 */
export function findHeaderWithColumns(
  columns: ColumnMapping,
  { headers }: FileHead,
): Header | undefined {
  const sources = Object.values(columns).flat();
  const fits = ({ names }: Header): boolean =>
    Object.keys(findColumns(columns, names)).length === sources.length;
  const named = headers.find(fits);
  if (named !== undefined) return named;
  const [first] = headers;
  if (first === undefined || first.json !== undefined) return first;
  const names = first.names.map((_, at) => String(at + 1));
  const counted = { ...first, line: first.line - 1, names };
  return fits(counted) ? counted : widestHeader(headers);
}

/** Picks the candidate header line with the most fields, since title lines have fewer. */
export function widestHeader(headers: readonly Header[]): Header | undefined {
  return headers.reduce<Header | undefined>(
    (best, each) => (each.names.length > (best?.names.length ?? 0) ? each : best),
    undefined,
  );
}
