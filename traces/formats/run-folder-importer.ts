import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type FieldUnescaper, formulaUnescaperFor } from '../../util/files/csv.ts';
import { combineFileProgress, pathKindOf } from '../../util/files/input.ts';
import {
  CELLS_FILE,
  JOB_COLUMN,
  NATIVE_CELL_COLUMNS,
  SESSIONS_FILE,
  tablePath,
} from '../native/header.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { RUN_FILE, readRun } from '../runs/run-folder.ts';
import { readTable } from '../tables/table.ts';
import type { TableRow } from '../tables/table-row.ts';
import type { ImportContext, Importer, ImportResult } from './importer.ts';
import { createCellRowReader } from './native.ts';

const CELL_COLUMNS = NATIVE_CELL_COLUMNS.slice(0, 8);
const CELL_OPTIONAL = [...NATIVE_CELL_COLUMNS.slice(8), JOB_COLUMN];
const SESSION_COLUMNS = ['session_id', 'start_ms', 'end_ms', 'user_id'] as const;

/**
 * Imports a finished run as a trace: the submit times from its cells.csv, and the session times
 * from its sessions.csv. Given only a cells.csv, sessions open and close with their cells, padded
 * by --start-pad and --end-pad.
 */
async function read(context: ImportContext): Promise<ImportResult> {
  const folder = pathKindOf(context.path) === 'folder';
  const recorded = folder ? (readRun(context.path)['trace'] as { originMs?: number }) : undefined;
  const cellsPath = folder ? tablePath(context.path, CELLS_FILE) : context.path;
  const sessionsPath = tablePath(folder ? context.path : dirname(context.path), SESSIONS_FILE);
  const ofRun = folder || existsSync(join(dirname(context.path), RUN_FILE));
  const plain = formulaUnescaperFor(
    ofRun ? readRun(folder ? context.path : dirname(context.path)) : undefined,
  );
  const builder = new TraceBuilder();
  const progress = combineFileProgress([sessionsPath, cellsPath], context.onProgress);
  const withSessions = ofRun && existsSync(sessionsPath);
  const open = new Set<number>();
  if (withSessions) {
    await readTable(
      sessionsPath,
      { required: SESSION_COLUMNS },
      (row) => readSession(row, builder, open, plain),
      { onProgress: progress(sessionsPath), faults: context.faults },
    );
  } else {
    context.notes.add(
      'session-times-derived',
      'session times are not given: each opens and closes with its cells, padded',
      cellsPath,
    );
  }
  await readCells(context, builder, cellsPath, withSessions ? open : undefined, plain);
  const { source, licence } = context;
  const name = folder ? basename(context.path) : context.name;
  const originMs = recorded?.originMs ?? 0;
  return { trace: builder.build({ name, source, licence, originMs, rebase: !withSessions }) };
}

function readSession(
  row: TableRow,
  builder: TraceBuilder,
  open: Set<number>,
  plain: FieldUnescaper,
): void {
  const id = plain(row.text(0));
  if (id === '') row.fail(0, 'an id');
  const startMs = row.integer(1);
  const stillOpen = row.isEmpty(2);
  const endMs = stillOpen ? startMs : row.integer(2);
  const session = builder.addSession({ id, startMs, endMs, user: plain(row.text(3)) });
  if (stillOpen) open.add(session);
}

/**
 * Adds the cells of a run's cells.csv to `builder`.
 * @param open sessions without an end time, which end with their last cell; undefined if there is
 * no sessions.csv, so that all sessions are created from the cells
 */
async function readCells(
  context: ImportContext,
  builder: TraceBuilder,
  path: string,
  open: Set<number> | undefined,
  plain: FieldUnescaper,
): Promise<void> {
  const { notes, options, onProgress, faults } = context;
  const addCell = createCellRowReader(builder, notes, plain);
  const ends = new Map<number, number>();
  await readTable(
    path,
    { required: CELL_COLUMNS, optional: CELL_OPTIONAL },
    (row) => {
      const id = plain(row.text(0));
      if (open === undefined) {
        const startMs = row.integer(2) - options.startPadMs;
        const known = builder.sessionOf(id);
        if (known === undefined) builder.addSession({ id, startMs, endMs: startMs });
        else if (startMs < builder.sessionStart(known)) builder.setSessionStart(known, startMs);
      }
      addCell(row);
      const session = builder.sessionOf(id)!;
      if (open !== undefined && !open.has(session)) return;
      const endMs = row.integer(2) + row.integer(3);
      if (endMs > (ends.get(session) ?? -1)) ends.set(session, endMs);
    },
    { onProgress, faults },
  );
  for (const [session, endMs] of ends)
    builder.setSessionEnd(session, endMs + (open === undefined ? options.endPadMs : 0));
}

/** The importer that turns the result folder of an earlier run back into a trace. */
export const runFolderImporter: Importer = {
  format: 'run',
  title: 'a run folder, or its cells.csv',
  recognizes: ({ headers }) =>
    headers.some(({ names }) => CELL_COLUMNS.every((name) => names.includes(name))),
  markerFile: RUN_FILE,
  read,
};
