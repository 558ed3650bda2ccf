import type { MergedCell, MergedNotebook } from '../../../../live/protocol/notebook/merge.ts';
import type { ContentsCell, ContentsNotebook } from '../../../../live/protocol/notebook/model.ts';
import type { CellModel, NotebookModel } from './document-types.ts';

type Change = (step: () => void) => void;

/**
 * Changes an open notebook from `mine`, its present content, to `merged`. Only what differs is
 * touched, so that editors keep their cursors, and running cells their outputs. If cells have
 * moved, those with a `preferred` index stay, and the others are made anew.
 */
export function applyMerge(
  model: NotebookModel,
  mine: ContentsNotebook,
  merged: MergedNotebook,
  preferred: readonly number[],
): void {
  const { sharedModel } = model;
  const change = unrecordedChangeOf(model);
  const models = [...model.cells];
  const staying = stayingCells(mine, merged.cells, preferred);
  for (const at of [...models.keys()].reverse())
    if (!staying.has(at)) change(() => sharedModel.deleteCell(at));
  for (const [at, { cell, mineAt = -1 }] of merged.cells.entries())
    if (staying.has(mineAt)) updateCell(models[mineAt]!, mine.cells[mineAt]!, cell, change);
    else change(() => sharedModel.insertCell(at, cell));
  if (!isEqual(mine.metadata, merged.metadata))
    change(() => sharedModel.setMetadata(merged.metadata));
}

/** The user's Undo must not take back another author's work. */
export function unrecordedChangeOf({ sharedModel }: NotebookModel): Change {
  return (step) => sharedModel.transact(step, false);
}

/** JupyterLab moves a cell, or changes its type, by making it anew. */
function stayingCells(
  mine: ContentsNotebook,
  cells: readonly MergedCell[],
  preferred: readonly number[],
): Set<number> {
  const placeOf = new Map<number, number>();
  for (const [place, { cell, mineAt }] of cells.entries())
    if (mineAt !== undefined && mine.cells[mineAt]!.cell_type === cell.cell_type)
      placeOf.set(mineAt, place);
  const staying: number[] = [];
  for (const at of new Set([...preferred, ...placeOf.keys()])) {
    const place = placeOf.get(at);
    if (place !== undefined && staying.every((each) => each < at === placeOf.get(each)! < place))
      staying.push(at);
  }
  return new Set(staying);
}

export function updateCell(
  model: CellModel,
  old: ContentsCell,
  now: ContentsCell,
  change: Change,
): void {
  const shared = model.sharedModel;
  if (old.source !== now.source) change(() => updateSource(shared, old.source, now.source));
  if (!isEqual(old.attachments, now.attachments))
    change(() => shared.setAttachments(now.attachments));
  const takesOutputs = old.outputs !== now.outputs && model.executionState !== 'running';
  const metadata = { ...now.metadata, trusted: (takesOutputs ? now : old).metadata['trusted'] };
  if (!isEqual(old.metadata, metadata))
    change(() => shared.setMetadata(JSON.parse(JSON.stringify(metadata))));
  if (!takesOutputs) return;
  // Remove the old outputs first, so that the new outputs' trust does not run them.
  shared.setOutputs([]);
  model.trusted = metadata.trusted === true;
  shared.setOutputs(now.outputs ?? []);
  shared.execution_count = now.execution_count ?? null;
}

/** Replaces only the part that differs, so that a cursor outside it stays. */
function updateSource(shared: CellModel['sharedModel'], old: string, now: string): void {
  // Whole characters, because JupyterLab's model cannot split a surrogate pair.
  const oldChars = [...old];
  const newChars = [...now];
  const max = Math.min(oldChars.length, newChars.length);
  let start = 0;
  while (start < max && oldChars[start] === newChars[start]) start++;
  let end = 0;
  while (start + end < max && oldChars.at(-end - 1) === newChars.at(-end - 1)) end++;
  const from = oldChars.slice(0, start).join('').length;
  const kept = oldChars.slice(oldChars.length - end).join('').length;
  shared.updateSource(from, old.length - kept, now.slice(from, now.length - kept));
}

function isEqual(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}
