import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import {
  cellSourceText,
  hasTag,
  type NotebookJsonEditor,
} from '../notebook/notebook-json-editor.ts';
import type { SentCellEntry } from './sent-cells-journal.ts';

export interface SelectedCell extends Pick<SentCellEntry, 'code' | 'place'> {
  /** Whether the cell has the tag `raises-exception`, so that later cells run even if it fails. */
  mayFail?: boolean;
  /** Whether the cell has the tag `skip-execution`. */
  isSkipped?: boolean;
}

/**
 * The cells with code that `--cells` names: `all`, or numbers and ranges such as `1,3-5,8-`. Cells
 * count from 1, with Markdown cells, as in JupyterLab's status bar.
 * @throws NbosError usage
 */
export function parseCellSelection(
  { cells }: NotebookJsonEditor,
  choice: string,
  name: string,
): SelectedCell[] {
  const indexes =
    choice === 'all'
      ? [...cells.keys()]
      : choice.split(',').flatMap((range) => indexesOf(range.trim(), cells.length, name));
  return indexes.flatMap((at) => {
    const cell = cells[at]!;
    const code = cellSourceText(cell);
    if (cell.cell_type !== 'code' || code.trim() === '') return [];
    const mayFail = hasTag(cell, 'raises-exception');
    return { code, place: { at, id: cell.id }, mayFail, isSkipped: hasTag(cell, 'skip-execution') };
  });
}

function indexesOf(range: string, length: number, name: string): number[] {
  const [, from, dash, to] = /^(\d+)(?:(-)(\d+)?)?$/.exec(range) ?? [];
  const first = Number(from);
  const last = dash ? Number(to ?? Math.max(first, length)) : first;
  if (!(first >= 1 && first <= last))
    throw new NbosError(
      'usage',
      `--cells: expected all, a number from 1, or a range such as 3-5, found "${range}"`,
    );
  if (last > length)
    throw new NbosError('usage', `--cells ${range}: ${name} has ${pluralize(length, 'cell')}`);
  return Array.from({ length: last - first + 1 }, (_, at) => first - 1 + at);
}

/** The value of `--cells` that names these cells, such as `4-6,9`. */
export function formatCellSelection(cells: readonly SelectedCell[]): string {
  const ranges: [number, number][] = [];
  for (const { place } of cells) {
    const number = place!.at + 1;
    const last = ranges.at(-1);
    if (last?.[1] === number - 1) last[1] = number;
    else ranges.push([number, number]);
  }
  return ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(',');
}
