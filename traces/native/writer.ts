import { createHash } from 'node:crypto';
import { existsSync, readdirSync, renameSync, rmSync, type Stats, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { CsvWriter, ESCAPES_FORMULAS_KEY } from '../../util/files/csv.ts';
import {
  AtomicOutputFile,
  makeFolder,
  temporaryName,
  unwritableError,
  writeFileAtomicallySync,
} from '../../util/files/output.ts';
import { columnsFileParts } from './columns-file-format.ts';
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
  NATIVE_FORMAT,
  NATIVE_SESSION_COLUMNS,
  NATIVE_VERSION,
  type NativeHeader,
  PARTITION_COLUMN,
  PRIORITY_COLUMN,
  SESSIONS_FILE,
} from './header.ts';
import type { RecordedSite } from './recorded-site.ts';
import { sortByTime } from './sort-by-time.ts';
import { type ImportNote, type Trace, UNKNOWN_MB } from './trace.ts';

const MILLIS_PER_GPU = 1_000;
const NO_UTILIZATION = 255;
/** The import's notes that explain why simulated waits may differ from the log's. */
const LASTING_NOTES = ['eligible-missing', 'partitions-ignored'];

/** Options of `writeNativeTrace`, which saves a trace as a folder. */
export interface NativeWriteOptions {
  /** seed that the trace was made with */
  readonly seed?: number | undefined;
  /** overwrite an existing trace in the folder */
  readonly replace?: boolean;
  /** the import's notes; without `site`, only LASTING_NOTES and those with a share of the GPU-hours are saved */
  readonly notes?: readonly ImportNote[];
  readonly site?: RecordedSite | undefined;
}

/**
 * Writes a trace as a native folder: trace.json, sessions.csv, cells.csv, and the same columns in
 * binary for fast loading. The folder appears whole or not at all. Equal traces give equal bytes.
 * @throws NbosError file-exists, file-unwritable
 */
export function writeNativeTrace(
  trace: Trace,
  path: string,
  options: NativeWriteOptions = {},
): void {
  const target = resolve(path);
  refuseOccupied(path, target, options.replace === true);
  const folder = temporaryName(target);
  try {
    makeFolder(folder);
    const { gpuMemoryMb, partition } = trace.sessions;
    const ofSessions = [gpuMemoryMb && GPU_MEMORY_COLUMN, partition && PARTITION_COLUMN];
    const [sessions, inSessions] = writeTable(
      folder,
      SESSIONS_FILE,
      [...NATIVE_SESSION_COLUMNS, ...ofSessions.filter((name) => name !== undefined)],
      (csv) => writeSessions(trace, csv),
    );
    const { jobs, priority, dueInMs } = trace.cells;
    const rare = [jobs && JOB_COLUMN, priority && PRIORITY_COLUMN, dueInMs && DEADLINE_COLUMN];
    const cellColumns = [
      ...NATIVE_CELL_COLUMNS,
      ...rare.filter((name) => name !== undefined),
      ...jobLogColumnsOf(trace).map(({ name }) => name),
    ];
    const notes =
      options.notes?.filter(
        ({ share, code }) => options.site || share !== undefined || LASTING_NOTES.includes(code),
      ) ?? [];
    const [cells, inCells] = writeTable(folder, CELLS_FILE, cellColumns, (csv) =>
      writeCells(trace, csv),
    );
    writeColumns(trace, join(folder, COLUMNS_FILE));
    const header: NativeHeader = {
      format: NATIVE_FORMAT,
      version: lowestVersionFor(trace),
      name: trace.name,
      source: trace.source,
      licence: trace.licence,
      time_unit: 'ms',
      seed: options.seed ?? null,
      end_ms: trace.endMs,
      origin_ms: trace.originMs,
      ...(inSessions || inCells ? { [ESCAPES_FORMULAS_KEY]: true } : {}),
      counts: { sessions: trace.sessions.count, cells: trace.cells.count },
      hash: trace.hash,
      files: { [SESSIONS_FILE]: sessions, [CELLS_FILE]: cells },
      ...(notes.length > 0 && { notes }),
      ...(options.site && { site: options.site }),
    };
    writeFileAtomicallySync(join(folder, HEADER_FILE), `${JSON.stringify(header, null, 2)}\n`);
    moveIntoPlace(folder, target);
  } catch (error) {
    rmSync(folder, { recursive: true, force: true });
    throw unwritableError(path, error);
  }
}

function lowestVersionFor(trace: Trace): number {
  const { partition, gpuMemoryMb } = trace.sessions;
  if (partition !== undefined || jobLogColumnsOf(trace).length > 0) return NATIVE_VERSION;
  return gpuMemoryMb === undefined ? 1 : 2;
}

/** Those of JOB_LOG_COLUMNS that the trace has. */
function jobLogColumnsOf({ cells }: Trace): { name: string; values: readonly number[] }[] {
  return Object.entries(JOB_LOG_COLUMNS).flatMap(([member, name]) => {
    const values = cells[member as keyof typeof JOB_LOG_COLUMNS];
    return values === undefined ? [] : { name, values };
  });
}

function refuseOccupied(path: string, target: string, replace: boolean): void {
  let stat: Stats | undefined;
  try {
    stat = statSync(target, { throwIfNoEntry: false });
  } catch (error) {
    throw unwritableError(path, error);
  }
  if (stat === undefined) return;
  if (!stat.isDirectory())
    throw new NbosError(
      'file-exists',
      `${path} is a file`,
      'Name a folder that does not exist yet.',
    );
  if (readdirSync(target).length === 0) return;
  const isTrace = existsSync(join(target, HEADER_FILE));
  if (!isTrace || !replace)
    throw new NbosError(
      'file-exists',
      `${path} exists and ${isTrace ? 'holds a trace' : 'is not a trace folder'}`,
      `Name another folder, or ${isTrace ? 'overwrite it with --replace' : 'remove this one first'}.`,
    );
}

const FILES_OF_TRACE = [HEADER_FILE, COLUMNS_FILE].concat(
  [SESSIONS_FILE, CELLS_FILE].flatMap((table) => [table, `${table}.gz`]),
);

/**
 * Replaces an existing trace. The old folder is renamed first, so that two traces are never mixed.
 * The user's other files in it move to the new folder.
 */
function moveIntoPlace(folder: string, target: string): void {
  const old = temporaryName(target);
  const existed = existsSync(target);
  if (existed) renameSync(target, old);
  try {
    renameSync(folder, target);
  } catch (error) {
    if (existed) renameSync(old, target);
    throw error;
  }
  if (!existed) return;
  for (const name of readdirSync(old))
    if (!FILES_OF_TRACE.includes(name)) renameSync(join(old, name), join(target, name));
  rmSync(old, { recursive: true, force: true });
}

function writeTable(
  folder: string,
  name: string,
  columns: readonly string[],
  write: (csv: CsvWriter) => void,
): [sum: FileChecksum, hasEscapedFormula: boolean] {
  const hash = createHash('sha256');
  const csv = CsvWriter.open(join(folder, name), columns, (bytes) => hash.update(bytes));
  try {
    write(csv);
    csv.close();
  } catch (error) {
    csv.abort();
    throw error;
  }
  const sum = { bytes: statSync(join(folder, name)).size, sha256: hash.digest('hex') };
  return [sum, csv.hasEscapedFormula];
}

function writeSessions({ sessions, shapes, gpuTypes, users }: Trace, csv: CsvWriter): void {
  for (let s = 0; s < sessions.count; s++) {
    const shape = shapes[sessions.shape[s]!]!;
    const row = [
      sessions.ids[s]!,
      sessions.startMs[s]!,
      sessions.endMs[s]!,
      shape.cpuMillis,
      shape.memoryMb,
      shape.gpuMillis / MILLIS_PER_GPU,
      shape.vramMb,
      gpuTypes[sessions.gpuType[s]!]!,
      users[sessions.user[s]!]!,
    ];
    const mb = sessions.gpuMemoryMb?.[s];
    if (mb !== undefined) row.push(mb === UNKNOWN_MB ? '' : mb);
    if (sessions.partition !== undefined) row.push(sessions.partition[s]!);
    csv.row(row);
  }
}

function writeCells(trace: Trace, csv: CsvWriter): void {
  const { sessions, cells, shapes, models, datasets } = trace;
  const ofJobLog = jobLogColumnsOf(trace);
  const owner = new Uint32Array(cells.count);
  for (let s = 0; s < sessions.count; s++)
    owner.fill(s, sessions.firstCell[s]!, sessions.firstCell[s + 1]!);
  for (const c of cellsBySubmission(trace)) {
    const s = owner[c]!;
    const shape = shapes[cells.shape[c]!]!;
    const utilization = cells.utilizationPct[c]!;
    const stateBytes = cells.stateBytes[c]!;
    const row = [
      sessions.ids[s]!,
      c - sessions.firstCell[s]!,
      cells.submitMs[c]!,
      cells.durationMs[c]!,
      shape.cpuMillis,
      shape.memoryMb,
      shape.gpuMillis / MILLIS_PER_GPU,
      shape.vramMb,
      utilization === NO_UTILIZATION ? '' : utilization,
      models[cells.model[c]!]!,
      datasets[cells.dataset[c]!]!,
      stateBytes < 0 ? '' : stateBytes,
    ];
    if (cells.jobs !== undefined) row.push(cells.jobs[c]!);
    if (cells.priority !== undefined) row.push(cells.priority[c]!);
    if (cells.dueInMs !== undefined) row.push(cells.dueInMs[c] === -1 ? '' : cells.dueInMs[c]!);
    for (const { values } of ofJobLog) row.push(values[c] === -1 ? '' : values[c]!);
    csv.row(row);
  }
}

/** Indexes of all cells, sorted by submit time, then session id, then position in the session. */
function cellsBySubmission({ sessions, cells }: Trace): Uint32Array {
  const { ids, firstCell, count } = sessions;
  const order = new Uint32Array(cells.count);
  if (count === cells.count && firstCell.every((first, s) => first === s)) {
    // With one cell per session, the cells may already be in order.
    let c = 0;
    while (c < count && (c === 0 || isBefore(c - 1, c))) order[c] = c++;
    if (c === count) return order;
  }
  function isBefore(a: number, b: number): boolean {
    const submits = cells.submitMs;
    return submits[a]! < submits[b]! || (submits[a] === submits[b] && ids[a]! < ids[b]!);
  }
  const byId = Uint32Array.from(ids.keys());
  byId.sort((a, b) => (ids[a]! < ids[b]! ? -1 : 1));
  let used = 0;
  for (const s of byId) {
    for (let c = firstCell[s]!; c < firstCell[s + 1]!; c++) order[used++] = c;
  }
  return sortByTime(order, cells.submitMs);
}

function writeColumns(trace: Trace, path: string): void {
  const file = new AtomicOutputFile(path);
  try {
    for (const part of columnsFileParts(trace)) file.write(part);
    file.close();
  } catch (error) {
    file.abort();
    throw error;
  }
}
