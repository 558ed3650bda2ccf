import { createReadStream } from 'node:fs';
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

/** Larger notebooks are not checked for being blank. */
const BLANK_BYTES = 16_384;
const MAX_BESIDE = 1_000;
const CELL_IDS_BYTES = 2 ** 20;

/** The notebook that a kernel is requested for. */
export interface NotebookIdentity {
  /** identifies the notebook's file by inode and birth time; '' if those are unknown */
  file: string;
  /** none of the notebook's cells has any code yet */
  isBlank: boolean;
  /** the file ids of the notebooks in the same folder */
  beside?: readonly string[];
  /** the ids of the notebook's first cells */
  cellIds?: readonly string[];
}

/** Undefined if `path` is no file. */
export async function readNotebookIdentity(path: string): Promise<NotebookIdentity | undefined> {
  const found = await stat(path).catch(() => undefined);
  if (found?.isFile() !== true) return undefined;
  const isBlank = found.size <= BLANK_BYTES && hasNoCode(await readFile(path, 'utf8').catch(none));
  return { file: fileIdOf(found), isBlank };
}

/**
 * An id for a file: its inode number, plus its birth time because inode numbers are reused. Returns
 * '' without birth times, as on many NFS clients. Notebooks are then matched by path.
 */
export function fileIdOf({ ino, birthtimeMs }: { ino: number; birthtimeMs: number }): string {
  return birthtimeMs > 0 ? `${ino}-${Math.trunc(birthtimeMs)}` : '';
}

/** '' if nothing is at `path`. */
export function fileIdAt(path: string): Promise<string> {
  return stat(path).then(fileIdOf, none);
}

/** The file ids of a folder's first notebooks. */
export async function notebookFileIdsIn(folder: string): Promise<string[]> {
  const names = await readdir(folder).catch(() => []);
  const notebooks = names.filter((name) => name.endsWith('.ipynb')).slice(0, MAX_BESIDE);
  return Promise.all(notebooks.map((name) => fileIdAt(join(folder, name))));
}

/** The ids of a notebook's first cells. Reads only the start, because outputs can be very large. */
export async function readFirstCellIds(path: string): Promise<string[]> {
  const start = await text(createReadStream(path, { end: CELL_IDS_BYTES })).catch(none);
  return [...start.matchAll(/"id":\s*"([\w-]{1,64})"/g)].map(([, id]) => id!);
}

function none(): string {
  return '';
}

function hasNoCode(json: string): boolean {
  try {
    const { cells } = JSON.parse(json) as { cells?: { source?: string | string[] }[] };
    return cells?.every(({ source = '' }) => [source].flat().join('').trim() === '') === true;
  } catch {
    return false;
  }
}
