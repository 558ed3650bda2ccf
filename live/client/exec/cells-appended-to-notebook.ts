import {
  cellSourceText,
  type NotebookCell,
  type NotebookJsonEditor,
} from '../notebook/notebook-json-editor.ts';
import {
  type AppendedCellEntry,
  type ExecJournal,
  isCellInCurrentState,
} from './sent-cells-journal.ts';

/** Keeps the cells that `--append` has added to a notebook in step with undos. */

export interface AppendedCellChanges {
  /** the journal's new entries */
  appended: AppendedCellEntry[];
  added: AppendedCellEntry[];
  removed: number;
  /** undone cells that stay, because somebody has edited them */
  edited: number;
}

/** Whether a cell must be added or removed to match the variables after the cell `now`. */
export function isAppendedCellOutOfSync(
  journal: ExecJournal,
  entry: AppendedCellEntry,
  now: number,
): boolean {
  const runs = [entry.count, ...(entry.reruns ?? [])];
  const belongs =
    entry.restarts !== journal.restarts ||
    runs.some((count) => isCellInCurrentState(journal, count, now));
  return belongs === (entry.outside !== undefined);
}

/**
 * Adds and removes appended cells, so that the notebook has exactly the cells that are in effect
 * after the cell `now`. A cell that somebody has edited or deleted is left alone. `counts`
 * has the execution counts of the notebook's cells that this kernel has run, by cell id.
 */
export function syncAppendedCells(
  notebook: NotebookJsonEditor,
  journal: ExecJournal,
  now: number,
  counts: ReadonlyMap<string | undefined, number> = new Map(),
): AppendedCellChanges {
  const result: AppendedCellChanges = { appended: [], added: [], removed: 0, edited: 0 };
  for (const entry of journal.appended) {
    if (!isAppendedCellOutOfSync(journal, entry, now)) {
      result.appended.push(entry);
      continue;
    }
    const at = findAppendedCellIndex(notebook, entry);
    if (entry.outside !== undefined) {
      const later = journal.appended
        .filter(({ count, restarts }) => restarts === entry.restarts && count > entry.count)
        .map((each) => findAppendedCellIndex(notebook, each))
        .filter((index) => index >= 0);
      // A command that was killed, or plain Jupyter, may have saved a version with the cell.
      if (at < 0) {
        notebook.insert(
          Math.min(indexForAppendedCell(notebook, entry.count, counts), ...later),
          entry.outside,
        );
        result.added.push(entry);
      }
      result.appended.push({ ...entry, outside: undefined, lacksOutputs: undefined });
    } else if (at >= 0 && cellSourceText(notebook.cells[at]!) !== entry.code) result.edited++;
    else if (at >= 0) {
      result.appended.push({ ...entry, outside: notebook.cellWithOutputs(at) });
      notebook.remove(at);
      result.removed++;
    }
  }
  return result;
}

/**
 * The index for a new last cell. It goes above cells at the end that have run after it, and above
 * empty ones, in which somebody may be about to type.
 */
export function indexForAppendedCell(
  { cells }: NotebookJsonEditor,
  count: number,
  counts: ReadonlyMap<string | undefined, number>,
): number {
  const isEarlier = (cell: NotebookCell): boolean =>
    cellSourceText(cell) !== '' && (counts.get(cell.id) ?? 0) <= count;
  return cells.findLastIndex(isEarlier) + 1;
}

/** A cell without an id is found by its source and its execution count. */
export function findAppendedCellIndex(
  { cells }: NotebookJsonEditor,
  entry: AppendedCellEntry,
): number {
  const byId = cells.findLastIndex(({ id }) => id === entry.id);
  if (byId >= 0) return byId;
  return cells.findLastIndex(
    (cell) =>
      cell.id === undefined &&
      cell.execution_count === entry.count &&
      cellSourceText(cell) === entry.code,
  );
}
