import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../skip.ts';

/** A notebook as a text file: each cell begins with a line `# %%`. */
export interface Notebook {
  readonly name: string;
  readonly cells: readonly string[];
}

export const FOLDER = join(PROJECT_ROOT, 'test/notebooks');

export function cellsOf(text: string): string[] {
  const cells = text
    .split(/^# %%.*\n/m)
    .slice(1)
    .map((cell) => cell.trimEnd());
  return cells.filter((cell) => cell !== '');
}

/** The notebooks whose names contain one of the words; all without words. */
export function notebooks(words: readonly string[], set = 'cells'): Notebook[] {
  const folder = join(FOLDER, set);
  return readdirSync(folder)
    .sort()
    .map((file) => file.replace(/\.py$/, ''))
    .filter((name) => words.length === 0 || words.some((word) => name.includes(word)))
    .map((name) => ({ name, cells: cellsOf(readFileSync(join(folder, `${name}.py`), 'utf8')) }));
}
