import { collectCellOutputs } from '../delivery/cell-outputs.ts';
import {
  type CellFileStore,
  STORED_CELL_FORMAT,
  type StoredCell,
} from '../delivery/stored-cells.ts';
import { type GatewayCell, newCell } from '../kernels/cell.ts';
import { hasExecutionCount, isInteractive, isShownInNotebook } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { markAnswered } from './replies.ts';

/**
 * Keeps on disk the results that no notebook file may have yet. After a restart of the gateway,
 * such a cell would otherwise look as if it had never run.
 */
export class UnsavedResultStore {
  readonly #files: CellFileStore | undefined;
  /** By kernel: the cells that have files, and whether those have the cell's end. */
  readonly #stored = new WeakMap<LiveKernel, Map<number, boolean>>();

  /** Without `files`, nothing is kept. */
  constructor(files: CellFileStore | undefined) {
    this.#files = files;
  }

  /** Call after a cell's reply. Stores the cell if its client may have missed that reply. */
  answered(kernel: LiveKernel, cell: GatewayCell): void {
    const isWatched = cell.link?.open === true && !cell.link.client.isAway;
    if (cell.outputs === 'missed' || !isWatched) this.#store(kernel, cell);
    this.tidy(kernel);
  }

  /** Deletes the files of cells that the notebook's file has now, or that the gateway forgot. */
  tidy(kernel: LiveKernel): void {
    const stored = this.#stored.get(kernel);
    for (const number of stored?.keys() ?? []) {
      const cell = kernel.cellQueue.decided.get(number) ?? kernel.cells.get(number);
      if (cell !== undefined && cell.outputs !== 'saved') continue;
      stored!.delete(number);
      this.#files?.remove(kernel.id, number);
    }
  }

  /** Call before the gateway ends: a page that has shown a result may not have saved it. */
  storeAll(kernel: LiveKernel): void {
    for (const cell of kernel.cellQueue.decided.values())
      if (cell.outputs !== 'saved' && isShownInNotebook(cell.submit)) this.#store(kernel, cell);
    if (kernel.running !== undefined) this.#store(kernel, kernel.running);
  }

  #store(kernel: LiveKernel, cell: GatewayCell): void {
    const { submit, count, attempt, state } = cell;
    const stored = this.#storedOf(kernel);
    if (this.#files === undefined || kernel.isJob || attempt === 0 || stored.get(cell.cell)) return;
    if (!isInteractive(submit) || !hasExecutionCount(submit)) return;
    const decision = state === 'answered' ? cell.decision : undefined;
    const isMissed = cell.outputs === 'missed';
    const record: StoredCell = {
      v: STORED_CELL_FORMAT,
      submit,
      count,
      attempt,
      decision,
      isMissed,
    };
    stored.set(cell.cell, decision !== undefined);
    this.#files.write(kernel.id, record, () => collectCellOutputs(kernel, cell));
  }

  /** Gives the cells of an earlier gateway their code and outputs back. */
  recall(kernel: LiveKernel): void {
    const files = this.#files;
    for (const { submit, count, attempt, decision, isMissed } of files?.cellsOf(kernel.id) ?? []) {
      const { cell: number } = submit;
      const known = kernel.cellQueue.decided.get(number) ?? kernel.cells.get(number);
      // A log from a backup uses the numbers of later cells again.
      const isOther = known
        ? known.submit.msgId !== submit.msgId
        : number >= kernel.cellQueue.nextCell;
      if (isOther || !(known ?? decision)) {
        files!.remove(kernel.id, number);
        continue;
      }
      const cell = known ?? Object.assign(newCell(submit, undefined), { count, attempt });
      // No host has reported the cell if its kernel is archived.
      if (known === undefined) markAnswered(kernel, cell, decision!);
      const isOver = decision !== undefined;
      Object.assign(cell, { submit, ...(isMissed && { outputs: 'missed' }) });
      const read = () => files!.outputsOf(kernel.id, number);
      // The file of an unfinished cell is written again when that cell ends.
      const begun = isOver ? undefined : read();
      cell.stored = { isOver, outputs: isOver ? read : () => begun?.copy() };
      this.#storedOf(kernel).set(number, isOver);
    }
  }

  #storedOf(kernel: LiveKernel): Map<number, boolean> {
    if (!this.#stored.has(kernel)) this.#stored.set(kernel, new Map());
    return this.#stored.get(kernel)!;
  }
}
