import type { Notebook } from './notebook.ts';
import type { Shown } from './shown.ts';

/** A difference that is known, from the table in README.md. */
export interface Known {
  readonly notebook: string;
  /** from 1 */
  readonly cell: number;
  readonly reason: string;
}

export interface Difference {
  readonly notebook: string;
  /** from 1 */
  readonly cell: number;
  readonly plain: string;
  readonly moved: string;
  /** what NotebookOS had said of a name that the cell uses; '' for a silent difference */
  readonly note: string;
  /** why a silent difference is known; '' when it is not */
  readonly reason: string;
}

/** Rows of the table: `| notebook | cell | reason |`. */
export function knownIn(readme: string): Known[] {
  return [...readme.matchAll(/^\| ([\w-]+) \| (\d+) \| (.+) \|$/gm)].map(
    ([, notebook, cell, reason]) => ({ notebook: notebook!, cell: Number(cell), reason: reason! }),
  );
}

/** The cells of a notebook that show something else when the kernel moves. */
export function differences(
  { name, cells }: Notebook,
  plain: readonly Shown[],
  moved: readonly Shown[],
  known: readonly Known[],
): Difference[] {
  const notes: string[] = [];
  return cells.flatMap((code, at) => {
    notes.push(...moved[at]!.notes);
    if (plain[at]!.text === moved[at]!.text) return [];
    const cell = at + 1;
    return [
      {
        notebook: name,
        cell,
        plain: plain[at]!.text,
        moved: moved[at]!.text,
        note: notes.find((note) => isAbout(note, code)) ?? '',
        reason: known.find((each) => each.notebook === name && each.cell === cell)?.reason ?? '',
      },
    ];
  });
}

/** Whether a note names, in quotes, a variable that the code uses. */
function isAbout(note: string, code: string): boolean {
  const names = [...note.matchAll(/`(\w+)`/g)].map(([, name]) => name!);
  return names.some((name) => new RegExp(`\\b${name}\\b`).test(code));
}

/** The first lines in which two texts differ, as people read them. */
export function firstLines({ plain, moved }: Difference, max = 4): string {
  const [left, right] = [plain.split('\n'), moved.split('\n')];
  let from = 0;
  while (left[from] === right[from]) from++;
  const part = (lines: string[], sign: string): string[] =>
    lines.slice(from, from + max).map((line) => `    ${sign} ${line.slice(0, 150)}`);
  return [...part(left, '-'), ...part(right, '+')].join('\n');
}
