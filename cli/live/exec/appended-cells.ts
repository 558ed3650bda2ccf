import { type NotebookText, sourceOf } from '../inspect/notebook-text.ts';
import { type AppendedEntry, isInEffect, type Journal } from './cell-journal.ts';

/** Keeps the cells that `--append` has added to a notebook in step with undos. */

export interface Arranged {
  /** the journal's new entries */
  appended: AppendedEntry[];
  added: AppendedEntry[];
  removed: number;
  /** undone cells that stay, because somebody has edited them */
  edited: number;
}

/** Whether a cell must be added or removed to match the variables after the cell `now`. */
export function isMisplaced(journal: Journal, entry: AppendedEntry, now: number): boolean {
  const belongs = entry.restarts !== journal.restarts || isInEffect(journal, entry.count, now);
  return belongs === (entry.outside !== undefined);
}

/**
 * Adds and removes appended cells, so that the notebook has exactly the cells that are in effect
 * after the cell `now`. A cell that somebody has edited or deleted is left alone.
 */
export function arrange(notebook: NotebookText, journal: Journal, now: number): Arranged {
  const result: Arranged = { appended: [], added: [], removed: 0, edited: 0 };
  for (const entry of journal.appended) {
    if (!isMisplaced(journal, entry, now)) {
      result.appended.push(entry);
      continue;
    }
    const at = indexOfAppended(notebook, entry);
    if (entry.outside !== undefined) {
      const later = journal.appended
        .filter(({ count, restarts }) => restarts === entry.restarts && count > entry.count)
        .map((each) => indexOfAppended(notebook, each))
        .filter((index) => index >= 0);
      // A command that was killed, or plain Jupyter, may have saved a version with the cell.
      if (at < 0) {
        notebook.insert(Math.min(notebook.cells.length, ...later), entry.outside);
        result.added.push(entry);
      }
      result.appended.push({ ...entry, outside: undefined, lacksOutputs: undefined });
    } else if (at >= 0 && sourceOf(notebook.cells[at]!) !== entry.code) result.edited++;
    else if (at >= 0) {
      result.appended.push({ ...entry, outside: notebook.cellWithOutputs(at) });
      notebook.remove(at);
      result.removed++;
    }
  }
  return result;
}

/** A cell without an id is found by its source and its execution count. */
export function indexOfAppended({ cells }: NotebookText, entry: AppendedEntry): number {
  const byId = cells.findLastIndex(({ id }) => id === entry.id);
  if (byId >= 0) return byId;
  return cells.findLastIndex(
    (cell) =>
      cell.id === undefined &&
      cell.execution_count === entry.count &&
      sourceOf(cell) === entry.code,
  );
}
