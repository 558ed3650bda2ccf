import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { REPORTS, type ReportColumn, type ReportName } from '../../core/record/columns.ts';
import { CsvWriter, ESCAPES_FORMULAS_KEY, formulaUnescaperFor } from '../../util/files/csv.ts';
import { type OnProgress, pathKindOf } from '../../util/files/input.ts';
import {
  AtomicOutputFile,
  makeFolder,
  unwritableError,
  writeFileAtomicallySync,
} from '../../util/files/output.ts';
import { readVersionedJsonFile } from '../../util/files/versioned-json.ts';
import { growableFloat64 } from '../../util/growable-array.ts';
import { tablePath } from '../native/header.ts';
import { candidateHeadersIn, readHead } from '../tables/header.ts';
import { readTable, type TableRow } from '../tables/table.ts';
import { COLUMNS_FROM_VERSION_1, RETIRED_COLUMNS, upgradeRunMetadataV1 } from './run-version-1.ts';

/**
 * The metadata file of a run's result folder. It is written last, so it marks the run as finished.
 */
export const RUN_FILE = 'run.json';
/** The answers of the program that decided in a run of `nbos step`. */
export const ANSWERS_FILE = 'answers.ndjson';
export const RUN_FORMAT = 'nbos-run';
/**
 * Format version of run folders. Since version 2, the GPU-hour and cost totals cover the time until
 * all work is done; in version 1 they stop when the trace ends.
 */
export const RUN_VERSION = 2;

/**
 * The content of run.json: the format name and version, plus metadata such as policy and options.
 */
export interface RunMetadata {
  readonly format: typeof RUN_FORMAT;
  readonly version: number;
  readonly [ESCAPES_FORMULAS_KEY]?: boolean;
  readonly [member: string]: unknown;
}

export interface RunFolderOptions {
  /** overwrite a finished run in the folder */
  readonly replace?: boolean;
}

/**
 * Writes the result folder of one simulated or live run. Each CSV report appears when its writer is
 * closed. `finish` writes run.json, which marks the run as complete; without that file, the next
 * `create` clears the folder.
 */
export class RunFolder {
  readonly path: string;
  readonly #open: { abort(): void }[] = [];
  readonly #isNew: boolean;

  private constructor(path: string, isNew: boolean) {
    this.path = path;
    this.#isNew = isNew;
  }

  /**
   * Creates the folder, or clears what an unfinished run left in it.
   * @throws NbosError file-exists for a finished run without `replace`, and for a folder that holds
   * anything else; file-unwritable
   */
  static create(path: string, options: RunFolderOptions = {}): RunFolder {
    const isNew = !existsSync(path);
    makeFolder(path);
    const names = readdirSync(path);
    const foreign = names.find((name) => !isOfRun(name));
    if (foreign !== undefined)
      throw new NbosError(
        'file-exists',
        `${path} holds "${foreign}", which is not part of a run`,
        'Name a folder of its own for the run.',
      );
    if (names.includes(RUN_FILE) && options.replace !== true)
      throw new NbosError(
        'file-exists',
        `${path} holds a finished run`,
        'Name another folder, or overwrite it with --replace.',
      );
    try {
      removeFilesOfRun(path);
    } catch (error) {
      throw unwritableError(path, error);
    }
    return new RunFolder(path, isNew);
  }

  /**
   * Opens the CSV report `name` in the run folder, with its header.
   * @throws NbosError file-unwritable
   */
  csv(name: ReportName): CsvWriter {
    const writer = CsvWriter.open(join(this.path, name), REPORTS[name]);
    this.#open.push(writer);
    return writer;
  }

  /**
   * Writes another file of the run atomically.
   * @throws NbosError file-unwritable
   */
  write(name: string, content: string | Uint8Array): void {
    writeFileAtomicallySync(join(this.path, name), content);
  }

  /** Opens a file in the run folder for incremental writing. @throws NbosError file-unwritable */
  file(name: string): AtomicOutputFile {
    const file = new AtomicOutputFile(join(this.path, name));
    this.#open.push(file);
    return file;
  }

  /** Writes run.json: the run is complete. Close all writers before. */
  finish(run: Readonly<Record<string, unknown>>): void {
    const escapes = this.#open.some((each) => each instanceof CsvWriter && each.hasEscapedFormula);
    const record = {
      format: RUN_FORMAT,
      version: RUN_VERSION,
      ...run,
      ...(escapes ? { [ESCAPES_FORMULAS_KEY]: true } : {}),
    };
    writeFileAtomicallySync(join(this.path, RUN_FILE), `${JSON.stringify(record, null, 2)}\n`);
  }

  /** Discards unclosed writers' temporary files, and the folder if it is new and empty. */
  abort(): void {
    for (const writer of this.#open) writer.abort();
    if (!this.#isNew) return;
    try {
      rmdirSync(this.path);
    } catch {
      // `rmdirSync` fails if some reports were already completed. Leaving them is harmless, because
      // a folder without run.json is never taken for a finished run.
    }
  }
}

const OTHER_FILES = new Set([RUN_FILE, ANSWERS_FILE, 'report.html', 'journal.ndjson', 'figures']);

function isOfRun(name: string): boolean {
  const base = name.replace(/\.tmp-\d+-\d+$/, '');
  return base in REPORTS || OTHER_FILES.has(base);
}

/** The files in figures/ that the report of a run, or of a folder of runs, may have written. */
const RUN_FIGURE =
  /^(overview|gpus|gpu-memory|gpu-hours|delay-cdf|tct-cdf|steps|subscription(-ratio)?|cost)(-\d)?\.(svg|pdf)$/;

/** Removes the figures of a run's report, and no other file in figures/. */
export function removeRunFigures(path: string): void {
  const figures = join(path, 'figures');
  if (!existsSync(figures)) return;
  for (const name of readdirSync(figures)) if (RUN_FIGURE.test(name)) rmSync(join(figures, name));
  removeIfEmpty(figures);
}

function removeFilesOfRun(path: string): void {
  // Remove run.json first, so that a partly deleted folder never looks like a finished run.
  rmSync(join(path, RUN_FILE), { force: true });
  removeRunFigures(path);
  for (const name of readdirSync(path))
    if (isOfRun(name) && name !== 'figures') rmSync(join(path, name), { force: true });
}

/** Removes a run. Files that the user put into its folder stay, and the folder with them. */
export function removeRun(path: string): void {
  if (!existsSync(path)) return;
  removeFilesOfRun(path);
  removeIfEmpty(path);
}

function removeIfEmpty(folder: string): void {
  if (readdirSync(folder).length === 0) rmdirSync(folder);
}

/**
 * Reads a run folder's run.json, and converts the fields of older format versions to the current
 * layout. `version` and `config` stay as stored, so `config` lacks options added after the run.
 * @throws NbosError file-not-found, run-incomplete, file-corrupt, format-version
 */
export function readRun(path: string): RunMetadata {
  if (pathKindOf(path) !== 'folder')
    throw new NbosError('file-not-found', `${path} is not a folder`, 'Name a run folder.');
  const file = join(path, RUN_FILE);
  if (!existsSync(file))
    throw new NbosError(
      'run-incomplete',
      `${path} has no ${RUN_FILE}: the run did not finish`,
      'Run it again.',
    );
  const expected = { format: RUN_FORMAT, version: RUN_VERSION };
  const run = readVersionedJsonFile(file, expected, { hint: 'Check the path, or run it again.' });
  return (run.version === 1 ? upgradeRunMetadataV1(run) : run) as RunMetadata;
}

/** One of a run's CSV reports, such as cells.csv, loaded into memory as one array per column. */
export class ReportTable {
  readonly rows: number;
  readonly #numbers: ReadonlyMap<string, Float64Array>;
  readonly #texts: ReadonlyMap<string, readonly string[]>;

  constructor(
    rows: number,
    numbers: ReadonlyMap<string, Float64Array>,
    texts: ReadonlyMap<string, readonly string[]>,
  ) {
    this.rows = rows;
    this.#numbers = numbers;
    this.#texts = texts;
  }

  /** A column of numbers; NaN where the field is empty. */
  numbers(column: string): Float64Array {
    const values = this.#numbers.get(column);
    if (values === undefined) throw new RangeError(`column ${column} was not read as numbers`);
    return values;
  }

  texts(column: string): readonly string[] {
    const values = this.#texts.get(column);
    if (values === undefined) throw new RangeError(`column ${column} was not read as text`);
    return values;
  }
}

/**
 * Loads one CSV report of a run folder, compressed or not, in any format version. `only` names the
 * columns to load. By default these are all current columns, plus any retired ones in the file.
 * @throws NbosError file-not-found, file-corrupt, format-version, trace-bad-header, trace-bad-value
 */
export async function readReport(
  folder: string,
  name: ReportName,
  only?: readonly string[],
  onProgress?: OnProgress,
): Promise<ReportTable> {
  const path = tablePath(folder, name);
  const run = existsSync(join(folder, RUN_FILE)) ? readRun(folder) : undefined;
  const plain = formulaUnescaperFor(run);
  const migrated = run?.version === 1 ? COLUMNS_FROM_VERSION_1[name] : {};
  const inFile = candidateHeadersIn(await readHead(path))[0]?.names ?? [];
  const retired = (RETIRED_COLUMNS[name] ?? [])
    .filter((column) => inFile.includes(column))
    .map((column): ReportColumn => ({ name: column, kind: 'number', meaning: '' }));
  const columns = [...REPORTS[name], ...retired].filter(
    (column) => only?.includes(column.name) ?? true,
  );
  const sources = columns.map((column) =>
    column.isNew && !inFile.includes(column.name) ? [] : (migrated[column.name] ?? [column.name]),
  );
  const required = [...new Set(sources.flat())];
  const fields = sources.map((names) => names.map((source) => required.indexOf(source)));
  const numbers = columns.map((column) => (column.kind === 'text' ? undefined : growableFloat64()));
  const texts = columns.map((column) => (column.kind === 'text' ? ([] as string[]) : undefined));
  // Intern the text fields to save memory: a report repeats a few distinct values many times.
  const interned = new Map<string, string>();
  const { rows } = await readTable(
    path,
    { required },
    (row) => {
      for (let c = 0; c < columns.length; c++) {
        const list = texts[c];
        if (list === undefined) {
          numbers[c]!.push(largestIn(row, fields[c]!));
          continue;
        }
        const field = fields[c]![0];
        const text = field === undefined ? '' : plain(row.text(field));
        const known = interned.get(text);
        if (known === undefined) interned.set(text, text);
        list.push(known ?? text);
      }
    },
    { onProgress },
  );
  const numberColumns = new Map<string, Float64Array>();
  const textColumns = new Map<string, readonly string[]>();
  columns.forEach((column, c) => {
    if (texts[c] === undefined) numberColumns.set(column.name, numbers[c]!.take());
    else textColumns.set(column.name, texts[c]!);
  });
  return new ReportTable(rows, numberColumns, textColumns);
}

/** The largest number in these fields of a row; NaN when all are empty. */
function largestIn(row: TableRow, fields: readonly number[]): number {
  let largest = Number.NaN;
  for (const field of fields) {
    if (row.isEmpty(field)) continue;
    const value = row.number(field);
    if (Number.isNaN(largest) || value > largest) largest = value;
  }
  return largest;
}
