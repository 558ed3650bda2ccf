import { readFile, stat } from 'node:fs/promises';

/** Larger notebooks are not checked for being blank. */
const BLANK_BYTES = 16_384;

/** The notebook that a kernel is requested for. */
export interface Notebook {
  /** identifies the notebook's file by inode and birth time; '' if those are unknown */
  file: string;
  /** none of the notebook's cells has any code yet */
  isBlank: boolean;
}

/** Undefined if `path` is no file. */
export async function notebookAt(path: string): Promise<Notebook | undefined> {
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

function none(): string {
  return '';
}

function hasNoCode(text: string): boolean {
  try {
    const { cells } = JSON.parse(text) as { cells?: { source?: string | string[] }[] };
    return cells?.every(({ source = '' }) => [source].flat().join('').trim() === '') === true;
  } catch {
    return false;
  }
}
