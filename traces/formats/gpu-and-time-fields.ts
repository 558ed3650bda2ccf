import {
  defaultResourcesForGpus,
  type ResourceVector,
  resourceVector,
} from '../../core/state/resources.ts';
import type { ImportNoteList } from '../native/import-notes.ts';
import { RowError } from '../tables/row-errors.ts';
import type { TableReadResult } from '../tables/table.ts';
import type { TableRow } from '../tables/table-row.ts';

export const MS_PER_S = 1_000;
const MILLIS = 1_000;
/** Tolerance for the floating-point error of multiplying a decimal GPU count by 1,000. */
const EPSILON = 1e-6;
export const MAX_GPUS = 1_000_000;

/**
 * Converts a GPU count to thousandths of a GPU. A count below 1 is rounded up to a thousandth, and
 * a count above 1 to whole GPUs. Any rounding adds a warning to `notes`.
 */
export function gpuMillisOf(gpus: number, notes: ImportNoteList, where: () => string): number {
  const exact = gpus * MILLIS;
  const millis = Math.abs(exact - Math.round(exact)) < EPSILON ? Math.round(exact) : exact;
  const whole = millis > MILLIS ? Math.ceil(millis / MILLIS) * MILLIS : Math.ceil(millis);
  if (whole !== millis)
    notes.add(
      'gpu-fraction-rounded-up',
      'rounded up: GPU counts above 1 are whole devices, below it thousandths',
      where(),
    );
  if (whole - millis >= 1) notes.changesDemand('gpu-fraction-rounded-up');
  return whole;
}

/** Reads the GPU count in column `c` of the row, in thousandths of a GPU. The count may be 0. */
export function rowGpuMillis(row: TableRow, c: number, notes: ImportNoteList): number {
  const gpus = row.number(c, 0, MAX_GPUS);
  if (gpus === Math.floor(gpus)) return gpus * MILLIS;
  return gpuMillisOf(gpus, notes, () => row.where(c));
}

/**
 * Reads a resource request from the columns `cpu_millis,memory_mb,gpus,vram_mb`, starting at column
 * `first`. Empty CPU, memory and VRAM fields get the defaults for the row's GPU count.
 */
export function rowResources(row: TableRow, first: number, notes: ImportNoteList): ResourceVector {
  const gpuMillis = rowGpuMillis(row, first + 2, notes);
  const cpu = row.isEmpty(first);
  const memory = row.isEmpty(first + 1);
  const vram = row.isEmpty(first + 3);
  if (!cpu && !memory && !vram)
    return resourceVector(
      row.integer(first),
      row.integer(first + 1),
      gpuMillis,
      row.integer(first + 3),
    );
  const missing = defaultResourcesForGpus(gpuMillis);
  return resourceVector(
    cpu ? missing.cpuMillis : row.integer(first),
    memory ? missing.memoryMb : row.integer(first + 1),
    gpuMillis,
    vram ? missing.vramMb : row.integer(first + 3),
  );
}

export function warnOfGuessedEncoding({ encoding }: TableReadResult, notes: ImportNoteList): void {
  if (encoding !== undefined)
    notes.assume('encoding-assumed', `the text is not UTF-8: taken as ${encoding}`);
}

/**
 * Adds import warnings if a table's text encoding was guessed, or if unknown columns were ignored.
 */
export function addTableWarnings(
  table: TableReadResult,
  notes: ImportNoteList,
  path: string,
): void {
  warnOfGuessedEncoding(table, notes);
  const { ignored } = table;
  if (ignored.length > 0)
    notes.add(
      'columns-ignored',
      `columns that the format does not know: ${ignored.join(', ')}`,
      path,
      ignored.length,
    );
}

/** Throws a RowError for an invalid field of a JSON file. */
export function throwInvalidField(where: string, found: unknown, expected: string): never {
  const text = JSON.stringify(found) ?? 'nothing';
  const shown = text.length > 60 ? `${text.slice(0, 60)}…` : text;
  throw new RowError(
    'trace-bad-value',
    where,
    `found ${shown}; expected ${expected}`,
    `expected ${expected}`,
  );
}
