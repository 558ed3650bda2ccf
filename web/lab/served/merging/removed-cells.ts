import { pluralize } from '../../../../core/number-text.ts';
import type { MergedNotebook } from '../../../../live/protocol/notebook/merge.ts';
import {
  type ContentsCell,
  type ContentsNotebook,
  isExecCellId,
} from '../../../../live/protocol/notebook/model.ts';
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
  readonly #otherTabs = new BroadcastChannel('notebookos:deleted-cells');
  /** the ids of this page's cells that the user has deleted in another tab of this browser */
  readonly #deletedByUser = new Set<string | undefined>();
  /** The one notification of this notebook, and its cells with their former indexes. */
  #offer: { id: string; cells: [number, ContentsCell][] } = { id: '', cells: [] };

  constructor(lab: LabModules, context: DocumentContext) {
    this.#lab = lab;
    this.#context = context;
    this.#otherTabs.onmessage = ({ data }: MessageEvent<{ path: string; ids: string[] }>) => {
      for (const { id } of data.path === context.path ? context.model.cells : [])
        if (data.ids.includes(id)) this.#deletedByUser.add(id);
    };
    context.disposed.connect(() => this.#otherTabs.close());
  }

  tellOtherTabs(ids: string[]): void {
    if (ids.length > 0) this.#otherTabs.postMessage({ path: this.#context.path, ids });
  }

  afterMerge(mine: ContentsNotebook, merged: MergedNotebook): void {
    const kept = new Set(merged.cells.map(({ mineAt }) => mineAt));
    const gone = [...mine.cells.entries()].filter(([at]) => !kept.has(at));
    // An undo removes appended cells, also those from before the tab was opened.
    const isOthers = ({ id, source }: ContentsCell): boolean =>
      this.#ofOthers.has(id) ? this.#ofOthers.get(id) === source : isExecCellId(id);
    const own = gone.filter(
      ([, cell]) => !this.#deletedByUser.delete(cell.id) && cell.source !== '' && !isOthers(cell),
    );
    for (const [, { id }] of gone) this.#ofOthers.delete(id);
    for (const { cell, mineAt } of merged.cells)
      if (mineAt === undefined) this.#ofOthers.set(cell.id, cell.source);
    if (own.length === 0) return;
    const { Notification } = this.#lab;
    // The latest removal is put back first, so that the earlier indexes hold.
    const cells = [...own, ...(Notification.manager.has(this.#offer.id) ? this.#offer.cells : [])];
    if (this.#offer.id !== '') Notification.dismiss(this.#offer.id);
    const name = this.#context.path.split('/').at(-1);
    const text = `Another program has removed ${pluralize(cells.length, 'cell')} from ${name}.`;
    const actions = [{ label: 'Put back', callback: () => this.#putBack(cells) }];
    this.#offer = { id: Notification.warning(text, { autoClose: false, actions }), cells };
  }

  #putBack(cells: readonly [number, ContentsCell][]): void {
    const { model } = this.#context;
    this.#offer.cells = [];
    for (const [at, cell] of cells) {
      // The cell with the cursor stays when it is removed, but without its text.
      const emptied = [...model.cells].findIndex(
        ({ id, sharedModel }) => id === cell.id && sharedModel.getSource() === '',
      );
      if (emptied >= 0) model.sharedModel.deleteCell(emptied);
      const present = [...model.cells];
      const namesake = present.find(({ id }) => id === cell.id);
      if (namesake?.sharedModel.getSource() === cell.source) continue;
      const { id: _, ...withoutId } = cell;
      model.sharedModel.insertCell(Math.min(at, present.length), namesake ? withoutId : cell);
    }
  }
}
