import { NbosError } from '../../../core/errors.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import { BatchedNotebookWriter } from '../../../live/client/exec/batched-writes.ts';
import type { SelectedCell } from '../../../live/client/exec/cell-selection.ts';
import { ExecConnection } from '../../../live/client/exec/exec-connection.ts';
import type { NotebookWriter } from '../../../live/client/exec/notebook-writer.ts';
import { SentCell, type SentCellOutcome } from '../../../live/client/exec/sent-cell.ts';
import { isCellUnfinished } from '../../../live/client/stored-outputs.ts';
import { historyCommandOf } from '../../../live/protocol/log/undo-history-command.ts';
import { getNumber, isFlagSet, type ParsedArguments } from '../../arguments.ts';
import type { CellPrinter } from './cell-printer.ts';

const KERNEL_ID_CHARS = 8;
/** The longest delay that `setTimeout` supports. With a longer delay, the timer fires at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;

export type ExecCellResult = SentCellOutcome & { id: string };

interface RunnerParts {
  given: ParsedArguments;
  client: AdminClient;
  kernel: string;
  printer: CellPrinter;
  writer: NotebookWriter;
  /** whether the cells' results go into the notebook */
  writes: boolean;
}

/** Runs the cells of one `nbos exec` command, and handles its signals and its `--wait` limit. */
export class CellRunner {
  isInterrupted = false;
  readonly #parts: RunnerParts;
  readonly #leaving: Promise<unknown>;
  readonly #batch: BatchedNotebookWriter;
  readonly #connection: ExecConnection;
  #current: SentCell | undefined;

  constructor(parts: RunnerParts) {
    const { given, printer } = parts;
    this.#parts = parts;
    this.#batch = new BatchedNotebookWriter(parts.writer);
    this.#connection = new ExecConnection(parts.client, parts.kernel);
    // After the first Ctrl-C no listener is left, so a second one ends this command.
    process.once('SIGINT', () => {
      this.isInterrupted = true;
      this.#current
        ?.interrupt()
        .catch((error: Error) => printer.note(`not interrupted: ${error.message}`));
    });
    const waitMs = isFlagSet(given, 'detach') ? 0 : getNumber(given, 'wait');
    this.#leaving = new Promise((resolve) => {
      // SIGTERM detaches from the cell without interrupting it, so that a caller's command timeout
      // does not abort a training run.
      process.once('SIGTERM', resolve);
      if (waitMs !== undefined) setTimeout(resolve, Math.min(waitMs, MAX_TIMER_MS)).unref();
    });
  }

  async run({ code, place }: SelectedCell, id: string): Promise<ExecCellResult> {
    const { client, kernel, printer, writer, writes } = this.#parts;
    const command = historyCommandOf(code)?.name;
    const isAppended = writes && place === undefined && command === undefined;
    const sent = new SentCell(client, kernel, id, printer);
    this.#current = sent;
    if (isAppended || place !== undefined) await writer.expect({ id, code, place });
    const cellId = isAppended ? id : place?.id;
    const cell = { code, cellId, isFromFile: place !== undefined };
    const outcome = await sent
      .run(this.#connection, cell, this.#leaving)
      .catch((error: unknown) => {
        printer.close();
        if (!(error instanceof NbosError) || error.code !== 'gateway-unreachable') throw error;
        const hint = `The cell may still run, so do not send it again. When the server is back: ${followLogsCommandText(kernel, id)}`;
        throw new NbosError(error.code, error.message, hint);
      });
    const result = buildCellResult(id, outcome, printer);
    if (result.hasExited) printer.note('exit() has ended the cell. The variables are kept.');
    if (writes && !isAppended && place === undefined)
      printer.note(`%${command} is not added to the notebook, because plain Jupyter lacks it.`);
    if (writes && isCellUnfinished(result))
      printer.note(
        'the next nbos exec or nbos logs --id after its end writes the cell to the file.',
      );
    const isBatched = place !== undefined && !isCellUnfinished(result) && command === undefined;
    if (isBatched) {
      const outputs = this.#connection.isUnbroken ? sent.outputsForFile() : undefined;
      await this.#written(this.#batch.add(result, outputs));
    } else {
      await this.#written(this.#batch.flush());
      await this.#written(writer.update(result));
    }
    return result;
  }

  /** Writes the outputs that are not in the notebook yet. Call after the last cell. */
  finish(): Promise<void> {
    this.#connection.close();
    return this.#written(this.#batch.flush());
  }

  async #written(writing: Promise<void>): Promise<void> {
    const { printer, writes } = this.#parts;
    await writing.catch((error: unknown) => {
      if (!(error instanceof NbosError)) throw error;
      const hint = 'Do not send the cell again. The next nbos exec tries to write the file again.';
      if (!writes) return printer.note(`the notebook is not up to date: ${error.message}.`);
      printer.close();
      throw new NbosError(error.code, `the cell was sent, but ${error.message}`, hint);
    });
  }
}

/**
 * Builds a cell's result. A cell with an error output counts as failed even if IPython reports
 * success, as it does after a failed `%run`.
 */
export function buildCellResult(
  id: string,
  outcome: SentCellOutcome,
  printer: CellPrinter,
): ExecCellResult {
  const hasFailed = outcome.state === 'ok' && printer.hasError;
  return { ...outcome, id, ...(hasFailed && { state: 'error' }) };
}

export function followLogsCommandText(kernel: string, id: string): string {
  return `nbos logs ${kernel.slice(0, KERNEL_ID_CHARS)} --id ${id} --follow`;
}
