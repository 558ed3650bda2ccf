import { readdirSync, readFileSync } from 'node:fs';
import { join, parse, resolve } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** A notebook as a text file: each cell begins with a line `# %%`. */
export interface Notebook {
  readonly name: string;
  readonly cells: readonly string[];
}

export const FOLDER = join(PROJECT_ROOT, 'test/system/notebooks');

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
export function notebooks(words: readonly string[], set = 'cells'): Notebook[] {
  const folder = resolve(FOLDER, set);
  return readdirSync(folder)
    .sort()
    .map((file) => parse(file))
    .filter(({ name }) => words.length === 0 || words.some((word) => name.includes(word)))
    .map(({ name, base, ext }) => {
      const text = readFileSync(join(folder, base), 'utf8');
      return { name, cells: ext === '.ipynb' ? codeCellsOf(text) : cellsOf(text) };
    });
}
