import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, parse } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** A notebook as a text file: each cell begins with a line `# %%`. */
export interface Notebook {
  readonly name: string;
  readonly cells: readonly string[];
}

export const FOLDER = join(PROJECT_ROOT, 'test/system/notebooks');
export const CELL_MS = 600_000;

export function cellsOf(text: string): string[] {
  const cells = text
    .split(/^# %%.*\n/m)
    .slice(1)
    .map((cell) => cell.trimEnd());
  return cells.filter((cell) => cell !== '');
}

function codeCellsOf(json: string): string[] {
  const { cells } = JSON.parse(json) as { cells: { cell_type: string; source: string[] }[] };
  const code = cells.filter(({ cell_type }) => cell_type === 'code');
  return code.map(({ source }) => [source].flat().join('').trimEnd()).filter((cell) => cell !== '');
}

/** The notebooks in a folder whose names contain one of the words; all without words. */
export function notebooks(
  words: readonly string[],
  folder = join(FOLDER, 'cells'),
  extension: '.py' | '.ipynb' = '.py',
): Notebook[] {
  return readdirSync(folder)
    .sort()
    .map((file) => parse(file))
    .filter(({ ext }) => ext === extension)
    .filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)))
    .map(({ name, base }) => {
      const text = readFileSync(join(folder, base), 'utf8');
      return { name, cells: extension === '.ipynb' ? codeCellsOf(text) : cellsOf(text) };
    });
}

/** Removes what the last notebook wrote, and copies the files of `folder` in, if one is given. */
export function resetWorkspace(workspace: string, folder: string | undefined): void {
  // `.nbos` is the system's own.
  for (const file of readdirSync(workspace).filter((each) => each !== '.nbos'))
    rmSync(join(workspace, file), { recursive: true, force: true });
  // Links are followed, so that no notebook writes to the original files.
  for (const file of folder ? readdirSync(folder).filter((each) => each !== '.nbos') : [])
    cpSync(join(folder!, file), join(workspace, file), { recursive: true, dereference: true });
}
