import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { parseJson } from '../../util/files/json.ts';
import { isRecordedSite, type RecordedSite } from './recorded-site.ts';
import type { ImportNote } from './trace.ts';

export const NATIVE_FORMAT = 'nbos-trace';
/**
 * Version 2 added GPU_MEMORY_COLUMN, and version 3 added PARTITION_COLUMN and JOB_LOG_COLUMNS. A
 * trace gets the lowest version that has its columns, so that earlier releases can read it.
 */
export const NATIVE_VERSION = 3;
export const HEADER_FILE = 'trace.json';
export const SESSIONS_FILE = 'sessions.csv';
export const CELLS_FILE = 'cells.csv';
export const COLUMNS_FILE = 'columns.bin';

export const NATIVE_SESSION_COLUMNS = [
  'session_id',
  'start_ms',
  'end_ms',
  'cpu_millis',
  'memory_mb',
  'gpus',
  'vram_mb',
  'gpu_type',
  'user_id',
] as const;

export const NATIVE_CELL_COLUMNS = [
  'session_id',
  'cell_index',
  'submit_ms',
  'duration_ms',
  'cpu_millis',
  'memory_mb',
  'gpus',
  'vram_mb',
  'gpu_utilization_pct',
  'model',
  'dataset',
  'state_bytes',
] as const;

/** An optional column of sessions.csv: the most memory that the session uses on one GPU. */
export const GPU_MEMORY_COLUMN = 'gpu_memory_mb';
/** An optional column of cells.csv, present only if jobs have their own names. */
export const JOB_COLUMN = 'job_id';
/** An optional column of cells.csv, present only if some cell has a priority. */
export const PRIORITY_COLUMN = 'priority';
/** An optional column of cells.csv: the time from a cell's submission to its deadline. */
export const DEADLINE_COLUMN = 'due_in_ms';
/** An optional column of sessions.csv: the partition to which the session is confined. */
export const PARTITION_COLUMN = 'partition';
/** Optional columns of cells.csv, by their names in `CellColumns`. */
export const JOB_LOG_COLUMNS = {
  hostCount: 'host_count',
  estimateMs: 'estimate_ms',
  recordedWaitMs: 'recorded_wait_ms',
} as const;

export interface FileChecksum {
  readonly bytes: number;
  readonly sha256: string;
}

/** The content of trace.json. Optional fields may be missing from a hand-written file. */
export interface NativeHeader {
  readonly format: typeof NATIVE_FORMAT;
  readonly version: number;
  readonly name?: string;
  readonly source?: string;
  readonly licence?: string;
  readonly time_unit?: 'ms';
  readonly seed?: number | null;
  readonly end_ms?: number;
  /** ms subtracted from the original file's timestamps on import; add it to restore them */
  readonly origin_ms?: number;
  readonly escapes_formulas?: boolean;
  readonly counts?: { readonly sessions: number; readonly cells: number };
  /** SHA-256 of the trace's sessions and cells, used to detect damaged or edited files */
  readonly hash?: string;
  readonly files?: Partial<
    Readonly<Record<typeof SESSIONS_FILE | typeof CELLS_FILE, FileChecksum>>
  >;
  /** notes on the GPU work that the original import left out, clipped or estimated */
  readonly notes?: readonly ImportNote[];
  /** what the original files say about their servers, models and sampling */
  readonly site?: RecordedSite;
}

/** The path of a table in the folder, or of its .gz variant if only that exists. */
export function tablePath(folder: string, name: string): string {
  const plain = join(folder, name);
  const packed = `${plain}.gz`;
  return !existsSync(plain) && existsSync(packed) ? packed : plain;
}

/**
 * Reads and checks trace.json of a folder.
 * @throws NbosError file-not-found, file-corrupt, format-version, trace-bad-value
 */
export function readNativeHeader(folder: string): NativeHeader {
  const path = join(folder, HEADER_FILE);
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    throw new NbosError(
      'file-not-found',
      `${path} cannot be read`,
      'A trace folder holds trace.json, sessions.csv and cells.csv.',
    );
  }
  const header = parseHeader(path, text);
  if (header['format'] !== NATIVE_FORMAT)
    refuse(path, 'format', header['format'], `"${NATIVE_FORMAT}"`);
  const version = header['version'];
  if (typeof version !== 'number' || version < 1) refuse(path, 'version', version, 'a version');
  if (version > NATIVE_VERSION)
    throw new NbosError(
      'format-version',
      `${path}: version ${version}; this program reads up to ${NATIVE_VERSION}`,
      'Update NotebookOS.',
    );
  for (const name of ['name', 'source', 'licence', 'hash']) {
    if (header[name] !== undefined && typeof header[name] !== 'string')
      refuse(path, name, header[name], 'a text');
  }
  if ((header['time_unit'] ?? 'ms') !== 'ms')
    refuse(path, 'time_unit', header['time_unit'], '"ms"');
  const end = header['end_ms'] ?? 0;
  if (!Number.isSafeInteger(end) || (end as number) < 0)
    refuse(path, 'end_ms', end, 'whole milliseconds from 0 on');
  const seed = header['seed'] ?? 0;
  if (typeof seed !== 'number') refuse(path, 'seed', seed, 'a number or null');
  for (const name of ['counts', 'files']) {
    const value = header[name] ?? {};
    if (typeof value !== 'object') refuse(path, name, value, 'an object');
  }
  const notes = header['notes'] ?? [];
  if (!Array.isArray(notes) || !notes.every(isNote))
    refuse(path, 'notes', notes, 'a list of notes');
  const { site } = header;
  if (site !== undefined && !isRecordedSite(site))
    refuse(path, 'site', site, 'what trace import wrote');
  const origin = header['origin_ms'] ?? 0;
  if (typeof origin !== 'number') refuse(path, 'origin_ms', origin, 'a number');
  return header as unknown as NativeHeader;
}

function isNote(note: Partial<ImportNote> | null): boolean {
  const texts = [note?.code, note?.message, note?.first];
  return texts.every((text) => typeof text === 'string') && typeof note?.count === 'number';
}

function parseHeader(path: string, text: string): Record<string, unknown> {
  let header: unknown;
  try {
    header = parseJson(text);
  } catch (error) {
    throw new NbosError(
      'file-corrupt',
      `${path} is not JSON: ${(error as Error).message}`,
      'Get the folder again, or import the trace again.',
    );
  }
  if (typeof header !== 'object' || header === null)
    throw new NbosError('file-corrupt', `${path} is not an object`, 'Import the trace again.');
  return header as Record<string, unknown>;
}

function refuse(path: string, member: string, found: unknown, expected: string): never {
  throw new NbosError(
    'trace-bad-value',
    `${path}: "${member}" is ${JSON.stringify(found) ?? 'missing'}; expected ${expected}`,
    'Correct trace.json, or import the trace again.',
  );
}
