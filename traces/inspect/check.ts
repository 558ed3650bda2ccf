import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { resolveImportOptions } from '../formats/import-options.ts';
import { type LoadedTrace, type LoadOptions, loadTrace } from '../formats/load.ts';
import { readNativeTables } from '../formats/native.ts';
import { readColumnsFile } from '../native/columns-reader.ts';
import { COLUMNS_FILE, readNativeHeader } from '../native/header.ts';
import { ImportNoteList, sortNotesByShare } from '../native/import-notes.ts';
import type { ImportNote, Trace } from '../native/trace.ts';
import { RowErrorList } from '../tables/row-errors.ts';
import { type ClusterSize, oversizeWarnings, traceWarningsOf } from './trace-warnings.ts';

/**
 * One result of checking a trace. 'error': the trace is unusable; 'warning': it is usable but
 * suspicious; 'note': an assumption made while reading it.
 */
export interface TraceFinding extends ImportNote {
  readonly severity: 'error' | 'warning' | 'note';
  /** advice to the user, for an error that concerns the whole file */
  readonly hint?: string;
}

/** The result of `checkTrace`: whether the trace is usable, and all its errors and warnings. */
export interface TraceCheckResult {
  /** true if checking the trace found no errors; warnings do not count */
  readonly usable: boolean;
  readonly findings: readonly TraceFinding[];
  /** the loaded trace; undefined if the file could not be read */
  readonly trace: Trace | undefined;
}

/** The cluster to check a trace against. Without `hosts`, only the size of a host is checked. */
export type ClusterToCheckAgainst = Pick<ClusterSize, 'gpusPerHost'> & {
  readonly hosts?: number | undefined;
  /**
   * Adapts the trace to the cluster's hosts as a simulation would, and reports the affected cells
   * in `notes`. Throws if a simulation would reject the trace.
   */
  readonly fit?: (loaded: LoadedTrace, notes: ImportNoteList) => Trace;
};

/**
 * Reads a trace of any format and reports what is wrong or odd about it.
 * - Errors, with their first location: bad rows, wrong order, cells outside their session.
 * - What the importer dropped or changed, overlapping cells, duplicate or empty sessions, cron-like
 *   sources, wrong checksums, and binary columns that differ from their CSV files.
 * - What the cluster cannot run.
 * @throws nothing about the trace itself: such errors are returned as findings
 */
export async function checkTrace(
  path: string,
  options: LoadOptions = {},
  cluster?: ClusterToCheckAgainst,
): Promise<TraceCheckResult> {
  const findings: TraceFinding[] = [];
  const faults = new RowErrorList(true);
  let trace: Trace | undefined;
  try {
    const loaded = await loadTrace(path, { ...options, faults });
    trace = loaded.trace;
    for (const note of loaded.notes.filter(({ code }) => code !== 'bad-rows-dropped'))
      findings.push({ severity: note.first === '' ? 'note' : 'warning', ...note });
    if (loaded.format === 'native') findings.push(...(await checkNative(path)));
    findings.push(...oddities(trace), ...suspicions(trace, cluster));
    if (cluster?.fit !== undefined) findings.push(...misfits(loaded, cluster.fit));
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    const { code, message, hint } = error;
    // Omit the "trace is empty" error if bad rows were skipped: their errors, added below, say why.
    if (code !== 'trace-empty' || faults.list().length === 0)
      findings.push({ severity: 'error', code, message, hint, count: 1, first: path });
  }
  const severity = options.badRows === 'drop' && trace !== undefined ? 'warning' : 'error';
  findings.push(...faults.list().map((fault) => ({ severity, ...fault }) as const));
  const usable = findings.every((f) => f.severity !== 'error');
  return { usable, findings: sortNotesByShare(findings), trace };
}

/**
 * Reports the cells that a simulation on this cluster would drop, clip or reject. These are
 * warnings, but it is an error if every cell needs a GPU type that the cluster lacks.
 */
function misfits(
  loaded: LoadedTrace,
  fit: NonNullable<ClusterToCheckAgainst['fit']>,
): TraceFinding[] {
  const notes = new ImportNoteList();
  const { cells } = fit(loaded, notes);
  return notes.list().map((note) => {
    const isAll = note.code === 'gpu-type-missing' && note.count === cells.count;
    if (!isAll) return { severity: 'warning', ...note };
    return { severity: 'error', ...note, hint: 'Describe the hosts with hostTypes in --config.' };
  });
}

/** Checks that a native trace folder has checksums, and that columns.bin matches the CSV files. */
async function checkNative(folder: string): Promise<TraceFinding[]> {
  const findings: TraceFinding[] = [];
  const header = readNativeHeader(folder);
  const notes = new ImportNoteList();
  // Ignore bad rows here: they were counted when the trace was loaded.
  const faults = new RowErrorList(true);
  const tables = await readNativeTables(
    {
      path: folder,
      name: '',
      source: '',
      licence: '',
      options: resolveImportOptions({}),
      notes,
      faults,
    },
    header,
  );
  if (header.files === undefined || header.hash === undefined)
    findings.push(
      warning('no-checksums', 'trace.json has no checksums: damage cannot be seen', 1, folder),
    );
  const binary = join(folder, COLUMNS_FILE);
  if (existsSync(binary) && columnsHash(binary) !== tables.hash)
    findings.push(
      warning(
        'columns-file-differs',
        'the binary columns are damaged or not those of the CSV files',
        1,
        binary,
      ),
    );
  return findings;
}

function columnsHash(path: string): string {
  try {
    return readColumnsFile(path).hash;
  } catch (error) {
    if (error instanceof NbosError) return '';
    throw error;
  }
}

function warning(code: string, message: string, count: number, first: string): TraceFinding {
  return { severity: 'warning', code, message, count, first };
}

/**
 * Warns of valid but suspicious data: empty sessions, and zero-length, overlapping or repeated
 * cells.
 */
function oddities(trace: Trace): TraceFinding[] {
  const notes = new ImportNoteList();
  const { sessions, cells } = trace;
  for (let s = 0; s < sessions.count; s++) {
    const first = sessions.firstCell[s]!;
    const last = sessions.firstCell[s + 1]!;
    const place = (c: number) => `cell ${c - first} of session "${sessions.ids[s]!}"`;
    if (first === last)
      notes.add('session-without-cells', 'sessions without any cell', `"${sessions.ids[s]!}"`);
    for (let c = first; c < last; c++) {
      if (cells.durationMs[c] === 0) notes.add('zero-duration', 'cells that last 0 ms', place(c));
      if (c === first) continue;
      const end = cells.submitMs[c - 1]! + cells.durationMs[c - 1]!;
      if (cells.submitMs[c]! < end)
        notes.add('overlap', 'cells submitted before the cell ahead of them has ended', place(c));
      if (cells.submitMs[c] === cells.submitMs[c - 1] && isSameWork(trace, c))
        notes.add('repeated-cell', 'cells equal to the one ahead of them in all columns', place(c));
    }
  }
  return notes.list().map((note) => ({ severity: 'warning', ...note }));
}

/**
 * Codes of the `traceWarningsOf` warnings that `checkTrace` omits as duplicates: its other checks
 * report the same problems, with the location of the first affected cell.
 */
const COUNTED = ['time-backwards', 'overlap', 'duplicate-cells'];

/** Warnings about the trace as a whole. */
function suspicions(trace: Trace, cluster: ClusterToCheckAgainst | undefined): TraceFinding[] {
  const { hosts, gpusPerHost = 0 } = cluster ?? {};
  const warnings =
    hosts === undefined
      ? [...traceWarningsOf(trace), ...(cluster ? oversizeWarnings(trace, gpusPerHost) : [])]
      : traceWarningsOf(trace, { hosts, gpusPerHost });
  return warnings
    .filter(({ code }) => !COUNTED.includes(code) && !(code === 'oversize' && cluster?.fit))
    .map(({ code, message }) => warning(code, message, 1, ''));
}

function isSameWork({ cells }: Trace, c: number): boolean {
  return cells.durationMs[c] === cells.durationMs[c - 1] && cells.shape[c] === cells.shape[c - 1];
}
