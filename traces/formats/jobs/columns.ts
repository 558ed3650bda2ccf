import { shellQuote } from '../../../core/config/shell-quote.ts';
import { NbosError } from '../../../core/errors.ts';
import { nearestWord } from '../../../util/text/suggest.ts';
import { findColumnIndex, normalizeColumnName } from '../../tables/header.ts';

/** The length in milliseconds of each time unit that a column of a job table may use. */
export const TIME_UNITS = {
  ns: 1e-6,
  us: 1e-3,
  ms: 1,
  s: 1_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
} as const;
const DATE_ORDERS = { dmy: 0, mdy: 0 } as const;
const COUNT_UNITS = { '%': 0.01, milli: 0.001, tres: 0 } as const;
const MEMORY_UNITS = { MB: 1, GB: 1_000, TB: 1e6, MiB: 1.048576, GiB: 1073.741824 } as const;

type Units = Readonly<Record<string, number>>;

/**
 * The job properties that --columns can map to a table's columns. Each lists the units that may
 * follow the column's name, as in `duration=runtime:s`.
 */
export const JOB_FIELDS = {
  submit: { units: { ...TIME_UNITS, ...DATE_ORDERS }, meaning: 'when the job was submitted' },
  start: { units: { ...TIME_UNITS, ...DATE_ORDERS }, meaning: 'when it started' },
  end: { units: { ...TIME_UNITS, ...DATE_ORDERS }, meaning: 'when it ended' },
  duration: { units: TIME_UNITS, meaning: 'how long it ran' },
  gpus: { units: COUNT_UNITS, meaning: 'GPUs it needs' },
  user: { units: {}, meaning: 'whose it is' },
  id: { units: {}, meaning: 'its name' },
  session: { units: {}, meaning: 'the notebook session that it belongs to' },
  cpus: { units: COUNT_UNITS, meaning: 'CPU cores it needs' },
  memory: { units: { ...MEMORY_UNITS, tres: 0 }, meaning: 'memory it needs' },
  gpu_memory: {
    units: { ...MEMORY_UNITS, B: 1e-6 },
    meaning: 'the most memory that it used on one GPU',
  },
  gpu_load: { units: { '%': 1, share: 100 }, meaning: 'how busy it kept its GPUs' },
  gpu_type: { units: {}, meaning: 'the type of GPU it asks for' },
  nodes: { units: { tres: 0 }, meaning: 'the number of hosts that it ran on' },
  partition: { units: {}, meaning: 'the partition that it ran in' },
  time_limit: { units: TIME_UNITS, meaning: 'how long it was allowed to run' },
  model: { units: {}, meaning: 'the model that it trains' },
  priority: { units: {}, meaning: 'a number that policies may order jobs by' },
  deadline: { units: { ...TIME_UNITS, ...DATE_ORDERS }, meaning: 'when it should be done' },
} as const satisfies Record<string, { units: Units; meaning: string }>;

export type JobField = keyof typeof JOB_FIELDS;
/**
 * Maps each job property, such as `duration`, to the table column that holds it. A column is
 * written as `column`, `column:unit`, or `a*b` for the product of two columns.
 */
export type ColumnMapping = { readonly [F in JobField]?: string | readonly string[] };

/**
 * A table column from which a job property is read, with its unit. A property may be the product of
 * several columns, such as GPUs per worker times workers.
 */
export interface ColumnWithUnit {
  readonly column: string;
  /**
   * The column's unit, such as 's' or 'GB' (see FIELDS); '' if it must be inferred from the values.
   */
  readonly unit: string;
}
export type FieldColumns = { readonly [F in JobField]?: readonly ColumnWithUnit[] };

const NAMES = Object.keys(JOB_FIELDS) as JobField[];
const EXAMPLE = '--columns submit=submit_time,duration=runtime:s,gpus=gpu_num,user=user,id=job_id';

/**
 * Parses `--columns`. A comma separates entries only if a field name and `=` follow it, so column
 * names may contain commas.
 * @throws NbosError usage
 */
export function parseColumns(text: string): ColumnMapping {
  const columns: Partial<Record<JobField, string>> = {};
  for (const part of text.split(/,(?=\s*\w+\s*=)/)) {
    const at = part.indexOf('=');
    const field = part.slice(0, Math.max(0, at)).trim();
    const column = part.slice(at + 1).trim();
    if (at < 0 || column === '')
      throw new NbosError('usage', `--columns: expected field=column, found "${part}"`, EXAMPLE);
    if (!NAMES.includes(field as JobField)) {
      const near = nearestWord(field, NAMES);
      throw new NbosError(
        'usage',
        `--columns: unknown field "${field}"`,
        near ? `Did you mean ${near}?` : `There are: ${NAMES.join(', ')}.`,
      );
    }
    if (columns[field as JobField] !== undefined)
      throw new NbosError('usage', `--columns: ${field} is given twice`, EXAMPLE);
    columns[field as JobField] = column;
  }
  return columns;
}

/** Formats pairs of job property and column name as a `--columns` flag, quoted for a shell. */
export function formatColumnsFlag(
  sources: readonly (readonly [field: string, source: string])[],
): string {
  const text = sources.map((pair) => pair.join('=')).join(',');
  return `--columns ${shellQuote(text)}`;
}

/**
 * Looks up the column of each job property in a table's header. Properties whose column is missing
 * are left out of the result.
 */
export function findColumns(columns: ColumnMapping, header: readonly string[]): FieldColumns {
  const found: Partial<Record<JobField, readonly ColumnWithUnit[]>> = {};
  for (const field of NAMES) {
    for (const source of [columns[field] ?? []].flat()) {
      const factors = factorsOf(field, source, header);
      if (factors === undefined) continue;
      found[field] = factors;
      break;
    }
  }
  return found;
}

function factorsOf(
  field: JobField,
  source: string,
  header: readonly string[],
): ColumnWithUnit[] | undefined {
  const whole = factorOf(field, source, header);
  if (whole !== undefined) return [whole];
  const factors = source.split('*').map((part) => factorOf(field, part.trim(), header));
  return factors.includes(undefined) ? undefined : (factors as ColumnWithUnit[]);
}

function factorOf(
  field: JobField,
  source: string,
  header: readonly string[],
): ColumnWithUnit | undefined {
  const at = findColumnIndex(header, source);
  if (at >= 0) return { column: header[at]!, unit: unitInName(field, source) };
  const colon = source.lastIndexOf(':');
  const name = findColumnIndex(header, source.slice(0, Math.max(0, colon)));
  const unit = source.slice(colon + 1);
  return name >= 0 && Object.hasOwn(JOB_FIELDS[field].units, unit)
    ? { column: header[name]!, unit }
    : undefined;
}

const UNIT_WORDS: readonly (readonly [string, RegExp])[] = [
  ['ms', /(^|[^a-z])(ms|msecs?|millis|milliseconds?)$/],
  ['s', /(^|[^a-z])(s|secs?|seconds?)$/],
  ['min', /(^|[^a-z])(mins?|minutes?)$/],
  ['h', /(^|[^a-z])(h|hrs?|hours?)$/],
  ['d', /(^|[^a-z])(days?)$/],
  ['GB', /(^|[^a-z])gb$/],
  ['GiB', /(^|[^a-z])gib$/],
  ['MiB', /(^|[^a-z])mib$/],
  ['B', /(^|[^a-z])bytes$/],
  ['milli', /(^|[^a-z])(milli|millis)$/],
  ['%', /(%|(^|[^a-z])(pct|percent))$/],
];

/** The unit at the end of a column's name, as in `runtime_s` or `Duration (min)`; '' if none. */
function unitInName(field: JobField, name: string): string {
  const text = name.toLowerCase().replace(/\W+$/, (end) => (end.startsWith('%') ? '%' : ''));
  // A timestamp column named just "s" means "submit" or "start", not the unit seconds.
  if (text === 's' && field !== 'duration') return '';
  const { units } = JOB_FIELDS[field];
  return UNIT_WORDS.find(([unit, word]) => unit in units && word.test(text))?.[0] ?? '';
}

/**
 * Checks that the user's columns are in the header and that they say when jobs ran.
 * @throws NbosError usage, with the columns that are there
 */
export function checkColumns(
  columns: ColumnMapping,
  header: readonly string[],
  where: string,
): void {
  const found = findColumns(columns, header);
  for (const field of Object.keys(columns) as JobField[]) {
    if (found[field] !== undefined) continue;
    const source = String(columns[field]);
    const colon = source.lastIndexOf(':');
    if (colon > 0 && findColumnIndex(header, source.slice(0, colon)) >= 0)
      throw new NbosError(
        'usage',
        `--columns: unknown unit "${source.slice(colon + 1)}" of ${field}`,
        unitsOf(field),
      );
    const near = nearestWord(normalizeColumnName(source), header.map(normalizeColumnName));
    const name = header.find((each) => normalizeColumnName(each) === near);
    throw new NbosError(
      'usage',
      `--columns: ${where} has no column "${source}"`,
      near ? `Did you mean ${name}?` : `It has: ${header.join(', ')}.`,
    );
  }
  const missing = missingTimeColumnsText(found);
  if (missing !== undefined)
    throw new NbosError('usage', `--columns: ${missing}`, `For example: ${EXAMPLE}`);
}

/** An error message if the columns do not give jobs' start and length; otherwise undefined. */
export function missingTimeColumnsText(found: FieldColumns): string | undefined {
  if (!found.submit && !found.start) return 'expected submit=… or start=…, found neither';
  if (!found.duration && !found.end) return 'expected duration=… or end=…, found neither';
  return undefined;
}

function unitsOf(field: JobField): string {
  const units = Object.keys(JOB_FIELDS[field].units);
  return units.length === 0 ? `${field} takes no unit.` : `There are: ${units.join(', ')}.`;
}
