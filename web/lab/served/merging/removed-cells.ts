import { pluralize } from '../../../../core/number-text.ts';
import type { MergedNotebook } from '../../../../live/protocol/notebook/merge.ts';
import { type ContentsNotebook, isExecCellId } from '../../../../live/protocol/notebook/model.ts';
import type { LabModules } from '../../jupyterlab-types.ts';
import type { DocumentContext } from './document-types.ts';

/**
 * Offers to put back the cells that a change of the file removes from a tab. An editor that saves
 * an old version of the file looks just like somebody who deletes the newer cells.
 */
export class RemovedCellsNotifier {
  readonly #lab: LabModules;
  readonly #context: DocumentContext;
  /** the sources of the cells that other authors have added while the tab was open, by cell id */
  readonly #ofOthers = new Map<string | undefined, string>();

  constructor(lab: LabModules, context: DocumentContext) {
    this.#lab = lab;
    this.#context = context;
  }

  afterMerge(mine: ContentsNotebook, merged: MergedNotebook): void {
    const kept = new Set(merged.cells.map(({ mineAt }) => mineAt));
    const gone = [...mine.cells.entries()].filter(([at]) => !kept.has(at));
    // An undo removes appended cells, also those from before the tab was opened.
    const isOthers = ({ id, source }: ContentsNotebook['cells'][number]): boolean =>
      this.#ofOthers.has(id) ? this.#ofOthers.get(id) === source : isExecCellId(id);
    const own = gone.filter(([, cell]) => cell.source !== '' && !isOthers(cell));
    for (const [, { id }] of gone) this.#ofOthers.delete(id);
    for (const { cell, mineAt } of merged.cells)
      if (mineAt === undefined) this.#ofOthers.set(cell.id, cell.source);
    if (own.length === 0) return;
    const { model, path } = this.#context;
    const putBack = (): void => {
      for (const [at, cell] of own) {
        const present = [...model.cells];
        if (!present.some(({ id }) => id === cell.id))
          model.sharedModel.insertCell(Math.min(at, present.length), cell);
      }
    };
    const text = `Another program has removed ${pluralize(own.length, 'cell')} from ${path.split('/').at(-1)}.`;
    const actions = [{ label: 'Put back', callback: putBack }];
    this.#lab.Notification.warning(text, { autoClose: false, actions });
  }
}
