import pLimit from 'p-limit';
import type { OutputWithDisplayId } from '../../protocol/jupyter/output-collector.ts';
import type { NotebookWriter } from './notebook-writer.ts';

type OwnCell = Parameters<NotebookWriter['hold']>[0];

/** Outputs reach the file within this time, unless the file is slow to write. */
const USUAL_DELAY_MS = 700;
/** The pause after a write lasts at least this many times as long as that write. */
const PAUSE_FACTOR = 5;
/** Half of the cells that the gateway remembers, so that a kill of this command loses no output. */
const MAX_CELLS = 32;

/**
 * Writes the outputs of several short cells of `--cells` at once. Each write copies the whole
 * notebook, so a write for each cell would make the cost quadratic.
 */
export class BatchedNotebookWriter {
  readonly #writer: NotebookWriter;
  readonly #queue = pLimit(1);
  #unwritten: OwnCell[] = [];
  #timer: NodeJS.Timeout | undefined;
  #delayMs = USUAL_DELAY_MS;
  #hasFailed = false;

  constructor(writer: NotebookWriter) {
    this.#writer = writer;
  }

  /**
   * Without `outputs`, they are fetched from the gateway.
   * @throws NbosError if the notebook cannot be written
   */
  async add(cell: OwnCell, outputs: readonly OutputWithDisplayId[] | undefined): Promise<void> {
    await this.#writer.hold(cell, outputs);
    if (this.#unwritten.push(cell) >= MAX_CELLS || this.#hasFailed) return this.flush();
    this.#timer ??= setTimeout(() => {
      // The next `add` or `flush` tries again, and reports the failure.
      this.flush().catch(() => {
        this.#hasFailed = true;
      });
    }, this.#delayMs);
  }

  /** @throws NbosError if the notebook cannot be written */
  flush(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    return this.#queue(async () => {
      const cells = [...this.#unwritten];
      if (cells.length === 0) return;
      const start = performance.now();
      await this.#writer.update(cells.at(-1));
      this.#delayMs = Math.max(USUAL_DELAY_MS, PAUSE_FACTOR * (performance.now() - start));
      this.#unwritten = this.#unwritten.slice(cells.length);
      this.#hasFailed = false;
    });
  }
}
