import type { CellRecord } from '../../protocol/api/admin-types.ts';
import type { OutputWithDisplayId } from '../../protocol/jupyter/output-collector.ts';
import { historyCommandOf } from '../../protocol/log/undo-history-command.ts';
import type { NotebookFile } from '../notebook/notebook-file.ts';
import {
  cellSourceText,
  type NotebookCell,
  newCodeCell,
} from '../notebook/notebook-json-editor.ts';
import { indexForAppendedCell } from './cells-appended-to-notebook.ts';
import { cellsSinceRestart, countsByCellId, undosIn } from './cells-since-restart.ts';
import { outputsForCell } from './display-updates.ts';
import { isCellInCurrentState } from './sent-cells-journal.ts';

/** What nbformat allows. VS Code sends a URI instead. */
const CELL_ID = /^[\w-]{1,64}$/;

/**
 * Writes into a fork's copy the cells that a notebook page has run since its last save, as far as
 * they have led to the state after `lastCell`. Returns their execution counts.
 */
export async function addUnsavedCells(
  copy: NotebookFile,
  records: readonly CellRecord[],
  lastCell: number,
  outputsOf: (msgId: string) => Promise<readonly OutputWithDisplayId[] | undefined>,
): Promise<number[]> {
  const recent = cellsSinceRestart(records);
  if (!recent.some(({ sender }) => sender === 'notebook')) return [];
  const unsaved = unsavedCells((await copy.read()).cells, recent, lastCell);
  if (unsaved.length === 0) return [];
  const outputs = await Promise.all(unsaved.map(({ msgId }) => outputsOf(msgId)));
  const counts = countsByCellId(records);
  await copy.change((notebook) => {
    for (const [at, { cellId = '', code = '', count }] of unsaved.entries()) {
      const id = CELL_ID.test(cellId) ? cellId : `nbos-${count}`;
      const cell = newCodeCell(id, code, count, outputsForCell(outputs[at] ?? []));
      const older = notebook.cells.findIndex((each) => each.id === id);
      if (older < 0) notebook.insert(indexForAppendedCell(notebook, count, counts), cell);
      else {
        const { metadata = {} } = notebook.cellWithOutputs(older);
        notebook.remove(older);
        notebook.insert(older, { ...cell, metadata });
      }
    }
  });
  return unsaved.map(({ count }) => count);
}

function unsavedCells(
  saved: readonly NotebookCell[],
  recent: readonly CellRecord[],
  lastCell: number,
): CellRecord[] {
  const typed = recent.filter(({ sender, code = '' }) => sender === 'notebook' && code.trim());
  // A cell from before the last save that the file lacks was deleted or edited on purpose.
  const lastSaved = typed.findLastIndex(({ count }) =>
    saved.some((cell) => cell.execution_count === count),
  );
  const undos = undosIn(recent);
  const inEffect = typed
    .slice(lastSaved + 1)
    .filter(({ state, code }) => state === 'ok' && historyCommandOf(code!) === undefined)
    .filter(({ count }) => isCellInCurrentState({ undos }, count, lastCell));
  const isSaved = ({ cellId = '', code }: CellRecord): boolean =>
    saved.some((cell) => mayBeSameCell(cell, cellId) && cellSourceText(cell) === code);
  const latest = new Map(inEffect.map((record) => [record.cellId, record]));
  return [...latest.values()].filter((record) => !isSaved(record));
}

function mayBeSameCell({ id }: NotebookCell, cellId: string): boolean {
  return id === undefined || !CELL_ID.test(cellId) || id === cellId;
}

/** The latest runs of those cells of a fork's copy that have no run in the forked state. */
export async function cellsBeyondState(
  copy: NotebookFile,
  records: readonly CellRecord[],
  lastCell: number,
): Promise<number[]> {
  const recent = cellsSinceRestart(records);
  const undos = undosIn(recent);
  const runs = recent.filter(({ cellId, code = '' }) => cellId && !historyCommandOf(code));
  const isInState = ({ count }: CellRecord): boolean =>
    isCellInCurrentState({ undos }, count, lastCell);
  if (runs.every(isInState)) return [];
  return (await copy.read()).cells.flatMap((cell) => {
    const own = runs.filter(
      ({ cellId, code }) => cellId === cell.id && code === cellSourceText(cell),
    );
    return own.length === 0 || own.some(isInState) ? [] : own.at(-1)!.count;
  });
}
