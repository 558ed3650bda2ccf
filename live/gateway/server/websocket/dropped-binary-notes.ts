import { readField } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';

/** Limit on the widgets remembered, and on the cells remembered as already warned. */
const MAX_KEPT = 10_000;

export const BINARY_DROPPED_TEXT =
  'binary data of a widget or figure was left out, so that it stays blank or fails: ' +
  "Jupyter's server cannot take such data from a gateway (--gateway-url) by itself. " +
  'Run "nbos extension install" where Jupyter runs, and restart Jupyter.';

/**
 * Chooses the cell under which to say that binary data was dropped. Most such data replies to
 * widget messages, whose outputs a notebook does not show, so the note goes under the cell that
 * created the widget. Each run of a cell gets one note.
 */
export class DroppedBinaryNotes {
  /** header of the request of the cell that made a widget, by comm_id */
  readonly #cells = new Map<string, Uint8Array>();
  readonly #told = new Set<string>();
  #lastCell: Uint8Array | undefined;

  /**
   * If a warning about dropped binary data should follow this message, returns the warning's parent
   * header. Otherwise undefined.
   */
  parentFor({ header, parent, content, buffers }: JupyterMessage): Uint8Array | undefined {
    const type = readField(header, 'msg_type');
    const isOfCell = readField(parent, 'msg_type') === 'execute_request';
    if (isOfCell) this.#lastCell = parent;
    const widget = type === 'comm_open' || buffers.length > 0 ? readField(content, 'comm_id') : '';
    if (type === 'comm_open' && isOfCell && widget)
      keep(this.#cells, widget, new Uint8Array(parent));
    if (buffers.length === 0) return undefined;
    const cell = isOfCell ? parent : (this.#cells.get(widget ?? '') ?? this.#lastCell);
    const id = cell === undefined ? '' : (readField(cell, 'msg_id') ?? '');
    if (this.#told.has(id)) return undefined;
    this.#told.add(id);
    if (this.#told.size > MAX_KEPT) this.#told.delete(this.#told.values().next().value!);
    // After a page reload no cell is known, and the client will not show the note.
    return cell ?? parent;
  }
}

/**
 * Remembers which cell created a widget. `cell`, the cell's request header, must be a copy, so that
 * it does not keep the whole message in memory.
 */
function keep(cells: Map<string, Uint8Array>, widget: string, cell: Uint8Array): void {
  cells.set(widget, cell);
  if (cells.size > MAX_KEPT) cells.delete(cells.keys().next().value!);
}
