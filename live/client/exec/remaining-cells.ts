import { isDeepStrictEqual } from 'node:util';
import type { NotebookFile } from '../notebook/notebook-file.ts';
import type { NotebookJsonEditor } from '../notebook/notebook-json-editor.ts';
import { formatCellSelection, parseCellSelection, type SelectedCell } from './cell-selection.ts';

/**
 * The cells that `--cells` has yet to run. The queue picks up edits that are saved to the notebook
 * while the command runs.
 */
export class RemainingNotebookCells {
  rest: SelectedCell[];
  readonly #file: NotebookFile;
  readonly #isAll: boolean;
  readonly #note: (text: string) => void;
  readonly #taken: SelectedCell[] = [];
  /** all non-empty code cells of the notebook, as last read */
  #known: SelectedCell[];
  #notebook: NotebookJsonEditor;
  #hasChanged = false;

  /** @throws NbosError usage */
  constructor(
    file: NotebookFile,
    notebook: NotebookJsonEditor,
    choice: string,
    onNote: (text: string) => void,
  ) {
    this.#file = file;
    this.#isAll = choice === 'all';
    this.#note = onNote;
    this.#notebook = notebook;
    this.#known = parseCellSelection(notebook, 'all', file.name);
    this.rest = parseCellSelection(notebook, choice, file.name);
  }

  take(): SelectedCell | undefined {
    const cell = this.rest.shift();
    if (cell === undefined) return undefined;
    this.#taken.push(cell);
    if (!cell.isSkipped) return cell;
    this.#note(
      `cell ${cell.place!.at + 1} of ${this.#file.name} has the tag skip-execution: skipped.`,
    );
    return this.take();
  }

  /** Reads the notebook again and applies any edits to the queue. Call after each cell. */
  async reread(): Promise<void> {
    const { name } = this.#file;
    const notebook = await this.#file.read();
    if (notebook === this.#notebook) return;
    this.#notebook = notebook;
    const now = parseCellSelection(notebook, 'all', name);
    if (isDeepStrictEqual(now, this.#known)) return;
    this.#known = now;
    this.#hasChanged = true;
    const before = this.rest;
    const last = this.#isAll ? find(this.#taken.at(-1)!, now) : undefined;
    const hasRun = ({ place }: SelectedCell): boolean =>
      place!.id !== undefined && this.#taken.some((each) => each.place!.id === place!.id);
    this.rest = last
      ? now.slice(now.indexOf(last) + 1).filter((cell) => !hasRun(cell))
      : before.flatMap((cell) => find(cell, now) ?? []);
    const gone = before.filter((cell) => find(cell, now) === undefined);
    if (gone.length > 0)
      this.#note(
        `${name} no longer has the code that was --cells ${formatCellSelection(gone)}: skipped.`,
      );
    const fresh = this.rest.filter((cell) => !before.some((each) => isSameCode(each, cell)));
    if (fresh.length > 0)
      this.#note(
        `${name} was edited. The new code is used for --cells ${formatCellSelection(fresh)}.`,
      );
  }

  /**
   * Tells the user which cells were edited or added too late to be run. Call after the last cell.
   */
  noteMissed(): void {
    if (!this.#hasChanged) return;
    const planned = [...this.#taken, ...this.rest];
    const chosen = this.#isAll
      ? this.#known
      : this.#known.filter((cell) => planned.some((each) => find(each, this.#known) === cell));
    const missed = chosen.filter(
      (cell) => !cell.isSkipped && !planned.some((each) => isSameCode(each, cell)),
    );
    if (missed.length > 0)
      this.#note(
        `${this.#file.name} has code that was saved after its turn. Not run: --cells ${formatCellSelection(missed)}`,
      );
  }
}

/**
 * Finds `cell` among the notebook's current cells `now`. Cells without ids are matched by their
 * code, and the match nearest to the old position wins.
 */
function find(cell: SelectedCell, now: readonly SelectedCell[]): SelectedCell | undefined {
  const distance = ({ place }: SelectedCell): number => Math.abs(place!.at - cell.place!.at);
  return now
    .filter((each) => haveSameId(each, cell) ?? each.code === cell.code)
    .sort((a, b) => distance(a) - distance(b))[0];
}

function isSameCode(a: SelectedCell, b: SelectedCell): boolean {
  return a.code === b.code && haveSameId(a, b) !== false;
}

/** Undefined if a cell has no id. */
function haveSameId({ place: a }: SelectedCell, { place: b }: SelectedCell): boolean | undefined {
  return a!.id === undefined || b!.id === undefined ? undefined : a!.id === b!.id;
}
