import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { pathKindOf } from '../../util/files/input.ts';
import { TRACE_FORMATS, type TraceFormat } from './import-options.ts';
import { IMPORTERS } from './index.ts';
import {
  EXPORT_GPUS_HINT,
  isSacctWithoutGpus,
  looksLikeDataRow,
  suggestColumnsFlag,
} from './jobs/guess-columns.ts';
import { readFileHead, widestHeader } from './jobs/headers.ts';
import { findNotebooks, isNotebookName } from './notebooks/folder.ts';

const LONGEST_SHOWN = 160;

/**
 * Detects the format of a file or folder from its content. Only notebooks are also known by their
 * names, so that a damaged one is reported as a notebook.
 * @throws NbosError format-unknown with the columns that the file has; file-not-found, file-corrupt
 */
export async function detectFormat(path: string, jsonList = ''): Promise<TraceFormat> {
  const importers = TRACE_FORMATS.map((format) => IMPORTERS[format]);
  if (pathKindOf(path) === 'folder') {
    const found = importers.find(({ markerFile: name }) => {
      if (name === undefined) return false;
      return existsSync(join(path, name)) || existsSync(join(path, `${name}.gz`));
    });
    if (found !== undefined) return found.format;
    if (!hasTables(path) && findNotebooks(path).paths.length > 0) return 'notebooks';
    throw unknownFolder(path);
  }
  if (isNotebookName(path)) return 'notebooks';
  const head = await readFileHead(path, { list: jsonList });
  const header = widestHeader(head.headers);
  if (header === undefined)
    throw new NbosError('trace-empty', `${path} is empty`, 'Get the file again.');
  const found = importers.find(({ recognizes }) => recognizes?.(head));
  if (found !== undefined) return found.format;
  if (isSacctWithoutGpus(header))
    throw new NbosError(
      'format-unknown',
      `${path}: this export of Slurm does not say how many GPUs its jobs had`,
      EXPORT_GPUS_HINT,
    );
  const names = header.names.join(', ');
  const shown = names.length > LONGEST_SHOWN ? `${names.slice(0, LONGEST_SHOWN)}…` : names;
  if (looksLikeDataRow(header))
    throw new NbosError(
      'format-unknown',
      `${path}: its first line names no columns: ${shown}`,
      'If each row is a job, count its columns from 1, as in --columns id=1,submit=2,duration=3:s,gpus=4',
    );
  throw new NbosError(
    'format-unknown',
    `${path}: no known format has the columns ${shown}`,
    suggestColumnsFlag(header, head.text),
  );
}

function hasTables(folder: string): boolean {
  return existsSync(join(folder, 'cells.csv')) && existsSync(join(folder, 'sessions.csv'));
}

function unknownFolder(path: string): NbosError {
  if (hasTables(path))
    return new NbosError(
      'format-unknown',
      `${path} holds cells.csv and sessions.csv, but neither trace.json nor run.json`,
      'An unfinished run? Finish it, or name its cells.csv; a trace needs its trace.json.',
    );
  return new NbosError(
    'format-unknown',
    `${path}: a folder without trace.json, run.json, gpu.csv or notebooks is not a trace`,
    'Name a file in it.',
  );
}
