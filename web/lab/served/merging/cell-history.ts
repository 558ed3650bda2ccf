import { unrecordedChangeOf, updateCell } from './apply-merge.ts';
import type { CellModel, NotebookModel } from './document-types.ts';

type CellsById = Map<string, CellModel>;

/**
 * Keeps JupyterLab's "Undo Cell Operation" from bringing old text back. It undoes an operation by
 * reviving the cells from before it, without what has been merged into them since.
 */
export class CellHistoryGuard {
  readonly #model: NotebookModel;
  #cells: CellsById = new Map();
  /** the ids of the cells that operations in the history have only moved, or given another type */
  readonly #moved = new Set<string>();
  /** the ids of the cells that they have added, deleted, split or joined */
  readonly #reshaped = new Set<string>();
  #isMerging = false;

  constructor(model: NotebookModel) {
    this.#model = model;
    const { sharedModel } = model;
    sharedModel.changed.connect((_, { cellsChange }) => {
      if (cellsChange && !this.#isMerging) this.#recordOperation();
    });
    for (const name of ['undo', 'redo'] as const) {
      const step = sharedModel[name].bind(sharedModel);
      sharedModel[name] = () => this.#keepingContents(step);
    }
  }

  /** Call when the notebook has been loaded, which is nothing to undo. */
  reset(): void {
    this.#model.sharedModel.clearUndoHistory();
    this.#moved.clear();
    this.#reshaped.clear();
    this.#cells = cellsById(this.#model);
  }

  /** Empties the history if `merge` changes a cell so that an undo could not keep the change. */
  around(merge: () => void): void {
    const before = cellsById(this.#model);
    const sourceOf = (id: string): string | undefined =>
      this.#cells.get(id)?.sharedModel.getSource();
    const sources = new Map(Array.from(this.#reshaped, (id) => [id, sourceOf(id)]));
    this.#isMerging = true;
    try {
      merge();
    } finally {
      this.#isMerging = false;
      this.#cells = cellsById(this.#model);
    }
    const isRemade = (id: string): boolean => this.#moved.has(id) || this.#reshaped.has(id);
    const isEdited = [...sources].some(([id, source]) => sourceOf(id) !== source);
    if (isEdited || remadeIds(before, this.#cells).some(isRemade)) this.reset();
  }

  #recordOperation(): void {
    const now = cellsById(this.#model);
    const record = hasSameIds(this.#cells, now) ? this.#moved : this.#reshaped;
    for (const id of remadeIds(this.#cells, now)) record.add(id);
    this.#cells = now;
  }

  /** After the undo of a move, gives the revived cells their latest contents. */
  #keepingContents(step: () => void): void {
    const model = this.#model;
    const before = cellsById(model);
    const { cells } = model.toJSON();
    const contents = new Map(Array.from(model.cells, ({ id }, at) => [id, cells[at]!]));
    step();
    if (!hasSameIds(before, cellsById(model))) return;
    const revived = model.toJSON().cells;
    for (const [at, cell] of [...model.cells].entries()) {
      const old = revived[at]!;
      const latest = contents.get(cell.id)!;
      const now = latest.cell_type === old.cell_type ? latest : { ...old, source: latest.source };
      if (cell !== before.get(cell.id)) updateCell(cell, old, now, unrecordedChangeOf(model));
    }
  }
}

function cellsById({ cells }: NotebookModel): CellsById {
  return new Map(Array.from(cells, (cell) => [cell.id, cell]));
}

function hasSameIds(one: CellsById, other: CellsById): boolean {
  return one.size === other.size && [...one.keys()].every((id) => other.has(id));
}

/** The ids of the cells that have come, gone or been made anew. */
function remadeIds(before: CellsById, now: CellsById): string[] {
  return [...before.keys(), ...now.keys()].filter((id) => before.get(id) !== now.get(id));
}
