import { type Dirent, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { pathKindOf } from '../../../util/files/input.ts';

const NOTEBOOK_NAME = /\.ipynb(\.gz)?$/i;
/** Folders that hold other people's example notebooks, or an archiver's own data. */
const FOREIGN_FOLDERS = ['node_modules', 'site-packages', 'dist-packages', '__MACOSX'];
const MAX_FOLDERS = 1_000_000;

/** The notebooks under a path. */
export interface NotebookFiles {
  /** in an order that depends only on their names */
  readonly paths: readonly string[];
  /** folders that could not be listed, usually for lack of permission */
  readonly unlisted: readonly string[];
}

export function isNotebookName(name: string): boolean {
  return NOTEBOOK_NAME.test(name);
}

/**
 * Finds the notebooks in a folder and its subfolders; a file stands for itself. Skips hidden files
 * and folders, such as .ipynb_checkpoints, and does not follow links to folders.
 * @throws NbosError file-not-found; usage for a tree of more than MAX_FOLDERS folders
 */
export function findNotebooks(root: string): NotebookFiles {
  if (pathKindOf(root) === 'file') return { paths: [root], unlisted: [] };
  const paths: string[] = [];
  const unlisted: string[] = [];
  const folders = [root];
  for (const folder of folders) {
    const entries = entriesOf(folder);
    if (entries === undefined) unlisted.push(folder);
    for (const entry of entries ?? []) {
      if (entry.name.startsWith('.') || FOREIGN_FOLDERS.includes(entry.name)) continue;
      const path = join(folder, entry.name);
      if (entry.isDirectory()) folders.push(path);
      else if (isNotebookName(entry.name) && isFile(path)) paths.push(path);
    }
    if (folders.length > MAX_FOLDERS)
      throw new NbosError(
        'usage',
        `${root} has more than ${MAX_FOLDERS} folders`,
        'Name a folder that is nearer to the notebooks.',
      );
  }
  return { paths: paths.sort(), unlisted: unlisted.sort() };
}

function entriesOf(folder: string): Dirent[] | undefined {
  try {
    return readdirSync(folder, { withFileTypes: true });
  } catch {
    return undefined;
  }
}

/** False for a broken link, and for a pipe, which reading would wait on for ever. */
function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
