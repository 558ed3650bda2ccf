import { createHash } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { type FieldUnescaper, formulaUnescaperFor } from '../../util/files/csv.ts';
import { combineFileProgress, type OnProgress, readBytes } from '../../util/files/input.ts';
import { readColumnsFile } from '../native/columns-reader.ts';
import { MAX_GPU_MEMORY_MB } from '../native/gpu-memory.ts';
import {
  CELLS_FILE,
  COLUMNS_FILE,
  DEADLINE_COLUMN,
  type FileChecksum,
  GPU_MEMORY_COLUMN,
  HEADER_FILE,
  JOB_COLUMN,
  JOB_LOG_COLUMNS,
  NATIVE_CELL_COLUMNS,
  NATIVE_SESSION_COLUMNS,
  type NativeHeader,
  PARTITION_COLUMN,
  PRIORITY_COLUMN,
  readNativeHeader,
  SESSIONS_FILE,
  tablePath,
} from '../native/header.ts';
import type { ImportNoteList } from '../native/import-notes.ts';
import type { Trace } from '../native/trace.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { readTable } from '../tables/table.ts';
import type { TableRow } from '../tables/table-row.ts';
import { addTableWarnings, rowResources } from './gpu-and-time-fields.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';

const TABLES = [SESSIONS_FILE, CELLS_FILE] as const;
const MAX_INDEX = 0xfffffffe;
const SESSION_COLUMNS = {
  required: NATIVE_SESSION_COLUMNS.slice(0, 3),
  optional: [...NATIVE_SESSION_COLUMNS.slice(3), GPU_MEMORY_COLUMN, PARTITION_COLUMN],
};
const CELL_COLUMNS = {
  required: NATIVE_CELL_COLUMNS.slice(0, 4),
  optional: [
    ...NATIVE_CELL_COLUMNS.slice(4),
    JOB_COLUMN,
    PRIORITY_COLUMN,
    DEADLINE_COLUMN,
    ...Object.values(JOB_LOG_COLUMNS),
  ],
};

/**
 * Reads a trace folder in NotebookOS' own format. Uses the fast binary copy, columns.bin, if it is
 * up to date, and otherwise parses sessions.csv and cells.csv.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const header = readNativeHeader(context.path);
  const seed = header.seed ?? undefined;
  for (const note of header.notes ?? []) context.notes.restore(note);
  const trace = (await readBinary(context, header)) ?? (await readNativeTables(context, header));
  return { trace, seed, ...(header.site && { site: header.site }) };
}

function labels(context: ImportContext, header: NativeHeader) {
  const { name = context.name, source = context.source, licence = context.licence } = header;
  return { name, source, licence };
}

/**
 * Reads the trace from columns.bin. Returns undefined if that file is missing or the CSV files have
 * changed, and also, with a note, if the file is damaged or does not match trace.json.
 */
async function readBinary(
  context: ImportContext,
  header: NativeHeader,
): Promise<Trace | undefined> {
  const path = join(context.path, COLUMNS_FILE);
  if (header.hash === undefined || !existsSync(path)) return undefined;
  if (!(await tablesUnchanged(context.path, header, statSync(path).mtimeMs))) return undefined;
  const unused = (why: string): undefined => {
    const message = `the binary columns were not used, which is slower: ${why}`;
    context.notes.add('columns-file-unused', message, path);
  };
  try {
    const columns = readColumnsFile(path, context.onProgress);
    if (columns.hash !== header.hash) return unused('they are not those of trace.json');
    return { ...labels(context, header), originMs: header.origin_ms ?? 0, ...columns };
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    return unused(error.message);
  }
}

/**
 * Whether sessions.csv and cells.csv still have the sizes and checksums listed in trace.json. A
 * checksum is computed only for a file modified after columns.bin (`writtenMs`), as after an edit
 * or a copy of the folder.
 */
async function tablesUnchanged(
  folder: string,
  header: NativeHeader,
  writtenMs: number,
): Promise<boolean> {
  for (const name of TABLES) {
    const path = join(folder, name);
    const expected = header.files?.[name];
    const stat = statSync(path, { throwIfNoEntry: false });
    if (expected === undefined || stat === undefined || stat.size !== expected.bytes) return false;
    if (stat.mtimeMs > writtenMs && (await fileChecksum(path)).sha256 !== expected.sha256)
      return false;
  }
  return true;
}

/** Size and SHA-256 of an unpacked file. @throws NbosError as `readBytes` */
export async function fileChecksum(path: string, onProgress?: OnProgress): Promise<FileChecksum> {
  const hash = createHash('sha256');
  let bytes = 0;
  for await (const chunk of readBytes(path, onProgress)) {
    hash.update(chunk);
    bytes += chunk.length;
  }
  return { bytes, sha256: hash.digest('hex') };
}

/**
 * Reads a trace from sessions.csv and cells.csv, and verifies it against any row counts and
 * checksums listed in trace.json.
 * @throws NbosError file-corrupt on a mismatch, and the errors of `readTable`
 */
export async function readNativeTables(
  context: ImportContext,
  header: NativeHeader,
): Promise<Trace> {
  const { faults } = context;
  const builder = new TraceBuilder();
  const plain = formulaUnescaperFor(header);
  const paths = TABLES.map((name) => tablePath(context.path, name));
  const progress = combineFileProgress(paths, context.onProgress);
  const [sessionsPath, cellsPath] = paths as [string, string];
  const sums = [createHash('sha256'), createHash('sha256')] as const;
  const sessions = await readTable(
    sessionsPath,
    SESSION_COLUMNS,
    (row) => readSession(row, builder, context.notes, plain),
    { onProgress: progress(sessionsPath), onBytes: (bytes) => sums[0].update(bytes), faults },
  );
  const readCell = createCellRowReader(builder, context.notes, plain);
  const cells = await readTable(cellsPath, CELL_COLUMNS, readCell, {
    onProgress: progress(cellsPath),
    onBytes: (bytes) => sums[1].update(bytes),
    faults,
  });
  addTableWarnings(sessions, context.notes, sessionsPath);
  addTableWarnings(cells, context.notes, cellsPath);
  TABLES.forEach((name, i) => {
    const expected = header.files?.[name]?.sha256;
    if (expected !== undefined && sums[i]!.digest('hex') !== expected)
      differs(paths[i]!, 'its checksum');
  });
  const { counts } = header;
  if (counts && counts.sessions !== builder.sessionCount) differs(sessionsPath, 'its row count');
  if (counts && counts.cells !== builder.cellCount) differs(cellsPath, 'its row count');
  const endMs = header.end_ms ?? 0;
  const originMs = header.origin_ms ?? 0;
  const trace = builder.build({ ...labels(context, header), endMs, originMs });
  if (header.hash !== undefined && header.hash !== trace.hash)
    differs(join(context.path, HEADER_FILE), 'the hash of the columns');
  return trace;
}

function differs(path: string, what: string): never {
  throw new NbosError(
    'file-corrupt',
    `${path}: ${what} is not that of ${HEADER_FILE}`,
    `Get the folder again; if the edit was meant, remove "hash", "files" and "counts" from ${HEADER_FILE}.`,
  );
}

function readSession(
  row: TableRow,
  builder: TraceBuilder,
  notes: ImportNoteList,
  plain: FieldUnescaper,
): void {
  const id = plain(row.text(0));
  if (id === '') row.fail(0, 'an id');
  if (builder.sessionOf(id) !== undefined)
    throw new NbosError(
      'trace-duplicate',
      `${row.where(0)}: session "${id}" exists twice`,
      'Keep one of the two rows.',
    );
  const startMs = row.integer(1);
  const endMs = row.integer(2);
  if (endMs < startMs) row.fail(2, `a time not before start_ms (${startMs})`);
  // If the `gpus` field is empty, the builder derives the session's resource request as the maximum
  // over the session's cells.
  const shape = row.isEmpty(5) ? undefined : rowResources(row, 3, notes);
  const gpuType = plain(row.text(7));
  const user = plain(row.text(8));
  const gpuMemoryMb = isGiven(row, 9) ? row.integer(9, 0, MAX_GPU_MEMORY_MB) : undefined;
  builder.addSession({
    id,
    startMs,
    endMs,
    gpuType,
    user,
    gpuMemoryMb,
    partition: plain(row.text(10)),
    ...(shape ? { shape } : {}),
  });
}

/**
 * Returns a function that adds one row of cells.csv to `builder` as a cell. The row's columns must
 * be in the order of NATIVE_CELL_COLUMNS; those after `vram_mb` are optional.
 */
export function createCellRowReader(
  builder: TraceBuilder,
  notes: ImportNoteList,
  plain: FieldUnescaper,
): (row: TableRow) => void {
  const lastIndex = new Map<number, number>();
  const lastSubmit = new Map<number, number>();
  return (row: TableRow) => {
    const id = plain(row.text(0));
    const session = builder.sessionOf(id);
    if (session === undefined) row.fail(0, 'a session of sessions.csv');
    const index = row.integer(1, 0, MAX_INDEX);
    const submitMs = row.integer(2);
    const before = lastIndex.get(session) ?? -1;
    const previous = lastSubmit.get(session) ?? builder.sessionStart(session);
    if (index === before)
      throw new NbosError(
        'trace-duplicate',
        `${row.where(1)}: cell ${index} of session "${id}" exists twice`,
        'Keep one of the two rows.',
      );
    if (index > before && submitMs < previous)
      throw new NbosError(
        'trace-order',
        `${row.where(2)}: cell ${index} of session "${id}" is submitted at ${submitMs} ms, before ${
          before < 0 ? 'the session opens' : `cell ${before}`
        } at ${previous} ms`,
        'Correct the times or the cell indexes.',
      );
    if (index > before) {
      lastIndex.set(session, index);
      lastSubmit.set(session, submitMs);
    }
    const model = row.isEmpty(9) ? '' : plain(row.text(9));
    const dataset = row.isEmpty(10) ? '' : plain(row.text(10));
    builder.addCell({
      session,
      index,
      submitMs,
      durationMs: row.integer(3),
      shape: rowResources(row, 4, notes),
      utilizationPct: row.isEmpty(8) ? 255 : row.integer(8, 0, 100),
      model,
      dataset,
      stateBytes: row.isEmpty(11) ? -1 : row.integer(11),
      job: plain(row.text(12)),
      priority: isGiven(row, 13) ? row.number(13) : undefined,
      dueInMs: isGiven(row, 14) ? row.integer(14) : undefined,
      hostCount: isGiven(row, 15) ? row.integer(15, 1) : undefined,
      estimateMs: isGiven(row, 16) ? row.integer(16) : undefined,
      recordedWaitMs: isGiven(row, 17) ? row.integer(17) : undefined,
    });
  };
}

function isGiven(row: TableRow, c: number): boolean {
  return c < row.names.length && !row.isEmpty(c);
}

/** The importer for NotebookOS' own trace folders, which `writeNativeTrace` writes. */
export const nativeImporter: Importer = {
  format: 'native',
  title: 'a folder with trace.json, sessions.csv and cells.csv',
  markerFile: HEADER_FILE,
  read,
};
