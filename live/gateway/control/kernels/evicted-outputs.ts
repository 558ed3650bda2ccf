import { type JupyterMessage, messageBytes } from '../../../protocol/jupyter/message.ts';
import { CellOutputCollector } from '../../../protocol/jupyter/output-collector.ts';
import { stderrNoteContent } from '../../../protocol/jupyter/user-notes.ts';

interface OfCell {
  readonly folded: CellOutputCollector;
  /** later messages of the cell were dropped, so `folded` lacks some output */
  hasGap: boolean;
  /** memory used by this cell's `folded` outputs, as last measured */
  bytes: number;
}

/**
 * The outputs of messages that a replay buffer has evicted, by cell, merged as a notebook shows
 * them. A progress bar's updates fill the buffer within hours but merge into one line, so a long
 * training run keeps all of its output.
 */
export class EvictedOutputs {
  readonly #cells = new Map<number, OfCell>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Merges a message into the cell's stored outputs. Drops the message instead if the outputs of
   * all cells would then exceed `maxBytes`.
   */
  add(cell: number, message: JupyterMessage, maxBytes: number): void {
    const known = this.#cells.get(cell) ?? {
      folded: new CellOutputCollector(),
      hasGap: false,
      bytes: 0,
    };
    this.#cells.set(cell, known);
    if (known.hasGap || this.#bytes + messageBytes(message) > maxBytes) {
      known.hasGap = true;
      return;
    }
    known.folded.add(message);
    const bytes = known.folded.memoryBytes;
    this.#bytes += bytes - known.bytes;
    known.bytes = bytes;
  }

  /** A copy of the cell's evicted outputs, to which the caller adds the later messages. */
  of(cell: number): CellOutputCollector {
    const known = this.#cells.get(cell);
    const copy = known?.folded.copy() ?? new CellOutputCollector();
    const text = 'some output was too large or too old to be kept, and is missing here.';
    if (known?.hasGap) copy.addOutput('stream', stderrNoteContent(text), 'output-lost');
    return copy;
  }

  /** Frees all outputs, and remembers which cells have lost some. */
  drop(): void {
    if (this.#bytes === 0) return;
    for (const cell of this.#cells.keys())
      this.#cells.set(cell, { folded: new CellOutputCollector(), hasGap: true, bytes: 0 });
    this.#bytes = 0;
  }

  forgetBefore(first: number): void {
    for (const [cell, { bytes }] of this.#cells) {
      if (cell >= first) continue;
      this.#bytes -= bytes;
      this.#cells.delete(cell);
    }
  }
}
