import { CONFLICT_TAG, type MergedNotebook } from '../../../../live/protocol/notebook/merge.ts';
import type { ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import type { LabModules, NotebookPanel } from '../../jupyterlab-types.ts';
import { reattachRemadeCells } from '../../reattachment.ts';
import { applyMerge } from './apply-merge.ts';
import type { DocumentContext } from './document-types.ts';

/** Shows a merge in a notebook. Its cursor and its running outputs stay with their cells. */
export function showMerge(
  lab: LabModules,
  { model, path }: DocumentContext,
  panel: NotebookPanel | undefined,
  mine: ContentsNotebook,
  merged: MergedNotebook,
): void {
  const wasDirty = model.dirty;
  const before = [...model.cells];
  const activeAt = panel?.content.activeCellIndex ?? -1;
  const editedAt = panel?.content.mode === 'edit' ? activeAt : -1;
  const running = before.flatMap(({ executionState }, at) =>
    executionState === 'running' ? at : [],
  );
  const shown = withCellAt(editedAt, mine, merged);
  // Moving a cell replaces its widget. The edited cell is the first to stay in place, because keys
  // that reach no editor would act as commands. A running cell's output can be fetched again.
  applyMerge(model, mine, shown, [editedAt, ...running, activeAt]);
  const now = [...model.cells];
  const placeOf = (at: number): number => shown.cells.findIndex(({ mineAt }) => mineAt === at);
  const isRemade = (at: number): boolean => placeOf(at) >= 0 && now[placeOf(at)] !== before[at];
  reattachRemadeCells(
    model,
    running.filter(isRemade).map((at) => now[placeOf(at)]!.id),
  );
  if (panel && placeOf(activeAt) >= 0) panel.content.activeCellIndex = placeOf(activeAt);
  if (panel && isRemade(editedAt)) panel.content.mode = 'edit';
  const hasConflict = merged.cells.some(({ isConflict }) => isConflict);
  model.dirty = wasDirty || hasConflict;
  const name = path.split('/').at(-1);
  const revivedAt = shown.cells.findIndex(({ outlivesDeletion }) => outlivesDeletion);
  if (revivedAt >= 0) {
    const text = `Cell ${revivedAt + 1} of ${name} was edited while it was deleted or joined elsewhere. It stays, so look for repeated lines.`;
    lab.Notification.warning(text, { autoClose: false });
  }
  if (!hasConflict) return;
  const text = `Somebody else has edited the same cell of ${name}. Their version is below yours, tagged ${CONFLICT_TAG}.`;
  lab.Notification.warning(text, { autoClose: false });
}

/**
 * If the merge deletes the cell in which the user is typing (index `at` of this tab's notebook),
 * keeps it as an empty cell. Otherwise her next keys would land elsewhere.
 */
function withCellAt(at: number, mine: ContentsNotebook, merged: MergedNotebook): MergedNotebook {
  const own = mine.cells[at];
  if (own === undefined || merged.cells.some(({ mineAt }) => mineAt === at)) return merged;
  const result = own.cell_type === 'code' && { outputs: [], execution_count: null };
  const cell = { ...own, source: '', ...result };
  const place = merged.cells.findLastIndex(({ mineAt = Infinity }) => mineAt < at) + 1;
  return { ...merged, cells: merged.cells.toSpliced(place, 0, { cell, mineAt: at }) };
}
