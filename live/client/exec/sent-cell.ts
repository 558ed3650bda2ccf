import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { CellRecord } from '../../protocol/api/admin-types.ts';
import type { GuestReplyMetadata } from '../../protocol/jupyter/guest-client-metadata.ts';
import { decodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { parseObject } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import {
  CellOutputCollector,
  displayIdOf,
  type NotebookOutput,
  type OutputWithDisplayId,
} from '../../protocol/jupyter/output-collector.ts';
import { type OwnError, ownErrorIn } from '../../protocol/jupyter/own-errors.ts';
import { parseDisplayNote } from '../../protocol/jupyter/user-notes.ts';
import { WidgetProgressBarTracker } from '../../protocol/jupyter/widget-progress-bars.ts';
import type { AdminClient } from '../admin-client.ts';
import { isCellUnfinished } from '../stored-outputs.ts';
import type { ExecConnection } from './exec-connection.ts';

/** How long the gateway may take to list a cell that was sent to it. */
const MAX_ARRIVAL_MS = 20_000;
const POLL_MS = 50;
/** Displays that are updated beyond this number are printed at each update, not once at the end. */
const MAX_UPDATED = 100;
const OUTPUTS = new Set(['stream', 'display_data', 'execute_result', 'error']);

/** Gets the outputs of a cell as they arrive, and notes about it. */
export interface CellOutputSink {
  /** whether an error was among the outputs */
  readonly hasError: boolean;
  add(output: NotebookOutput): void;
  note(text: string): void;
}

export interface SentCellOutcome extends Pick<CellRecord, 'state' | 'count' | 'ownError'> {
  /** whether `exit()` has ended the cell */
  hasExited?: boolean;
  guest?: GuestReplyMetadata | undefined;
}

interface CellToSend {
  code: string;
  /** the id of the notebook cell that contains this code */
  cellId: string | undefined;
  /** whether the code was read from the notebook's file, so that a `%undo` in it is a leftover */
  isFromFile: boolean;
}

/** One cell that `nbos exec` runs. Other clients' cells on the same kernel are ignored. */
export class SentCell {
  readonly #client: AdminClient;
  readonly #kernel: string;
  readonly #id: string;
  readonly #sink: CellOutputSink;
  /** the latest content of each display that was updated, by display id */
  readonly #updated = new Map<string, NotebookOutput>();
  readonly #collected = new CellOutputCollector();
  readonly #bars = new WidgetProgressBarTracker();
  #noticeLines: string[] = [];
  #reply: Record<string, unknown> | undefined;
  #guest: GuestReplyMetadata | undefined;
  #ownError: OwnError | undefined;
  #isIdle = false;
  #hasEnded = false;
  #finish: (outcome: SentCellOutcome) => void = () => undefined;

  constructor(client: AdminClient, kernel: string, id: string, sink: CellOutputSink) {
    this.#client = client;
    this.#kernel = kernel;
    this.#id = id;
    this.#sink = sink;
  }

  /**
   * Runs the code, and waits until the cell ends or `leaving` resolves. In the second case the cell
   * keeps running.
   */
  async run(
    connection: ExecConnection,
    { code, cellId, isFromFile }: CellToSend,
    leaving: Promise<unknown>,
  ): Promise<SentCellOutcome> {
    const { promise: ended, resolve } = Promise.withResolvers<SentCellOutcome>();
    this.#finish = resolve;
    await connection.execute({
      id: this.#id,
      // A failure of this cell must not cancel the cells that JupyterLab has queued behind it.
      content: { code, silent: false, allow_stdin: false, stop_on_error: false },
      metadata: { cellId, nbos: { notices: true, guest: true, isFromFile } },
      onMessage: (type, message) => this.#take(type, message),
    });
    try {
      const outcome = await Promise.race([ended, connection.lost, leaving.then(() => undefined)]);
      if (outcome !== undefined) return outcome;
      const cell = await this.#arrived();
      return isCellUnfinished(cell) ? cell : await Promise.race([ended, connection.lost]);
    } finally {
      if (!this.#hasEnded) connection.close();
      for (const output of this.#updated.values()) this.#sink.add(output);
    }
  }

  /** The outputs that have arrived, as they belong in a notebook's file. */
  outputsForFile(): OutputWithDisplayId[] {
    return this.#collected.outputsForFile();
  }

  /** Interrupts this cell, or withdraws it if it waits. Another client's cell continues. */
  async interrupt(): Promise<void> {
    await this.#arrived();
    const path = `/nbos/kernels/${this.#kernel}/cells/${this.#id}/interrupt`;
    await this.#client.send(path, { method: 'POST' });
  }

  async #arrived(): Promise<CellRecord> {
    const deadline = performance.now() + MAX_ARRIVAL_MS;
    while (performance.now() < deadline) {
      const cell = (await this.#client.cells(this.#kernel)).find(({ msgId }) => msgId === this.#id);
      if (cell !== undefined) return cell;
      // The gateway answers a cell that it refuses without listing it.
      if (this.#reply !== undefined) return { cell: 0, msgId: this.#id, count: 0, state: 'error' };
      await sleep(POLL_MS);
    }
    throw new NbosError('gateway-unreachable', 'the gateway has not confirmed the cell');
  }

  #take(type: string, message: JupyterMessage): void {
    if (this.#hasEnded) return;
    this.#collected.add(message);
    const content = parseObject(message.content);
    const bar = this.#bars.follow(type, message.content);
    const note = parseDisplayNote(message);
    if (content === undefined) this.#sink.note('an output was too large to be read.');
    else if (bar !== undefined) this.#showBar(bar.update, bar.end);
    else if (type === 'execute_reply') {
      this.#reply = content;
      this.#guest = parseObject(message.metadata)?.['nbos'] as GuestReplyMetadata | undefined;
      this.#ownError = ownErrorIn(decodeUtf8(message.metadata));
    } else if (type === 'status') this.#isIdle ||= content['execution_state'] === 'idle';
    else if (note !== undefined) this.#showNotice(note.text);
    else if (type === 'display_data' && this.#holdsBar(content)) return;
    else this.#show(type, content);
    if (this.#reply !== undefined && this.#isIdle) this.#conclude(this.#reply);
  }

  #show(type: string, content: Record<string, unknown>): void {
    const isUpdate = type === 'update_display_data';
    if (!isUpdate && !OUTPUTS.has(type)) return;
    const output = { ...content, output_type: isUpdate ? 'display_data' : type } as NotebookOutput;
    const display = displayIdOf(content);
    const isHeld = isUpdate && (this.#updated.has(display) || this.#updated.size < MAX_UPDATED);
    if (isHeld) this.#updated.set(display, output);
    else this.#sink.add(output);
  }

  /**
   * Holds back the output if it is a widget progress bar, and returns true if so. Like a text
   * progress bar, the widget is printed once, in its final state.
   */
  #holdsBar(content: Record<string, unknown>): boolean {
    const display = this.#bars.adopt(content);
    if (display !== undefined) this.#showBar(display, undefined);
    return display !== undefined;
  }

  #showBar(content: Record<string, unknown>, end: 'kept' | 'removed' | undefined): void {
    const id = displayIdOf(content);
    const output = { ...content, output_type: 'display_data' } as NotebookOutput;
    if (end !== undefined) this.#updated.delete(id);
    if (end === 'kept') this.#sink.add(output);
    if (end !== undefined) return;
    this.#updated.set(id, output);
    if (this.#updated.size <= MAX_UPDATED) return;
    const [oldestId, oldest] = this.#updated.entries().next().value!;
    this.#updated.delete(oldestId);
    this.#sink.add(oldest);
  }

  /** The gateway rewrites its notice often. A line is not shown again for a new time or detail. */
  #showNotice(text: string): void {
    const lines = text.split('\n').filter((line) => line !== '');
    const wordsOf = (line: string): string => line.replace(/[\d.]+ ?(s|min|h)\b| \(.*\)/g, '');
    const news = lines.filter((line) => !this.#noticeLines.includes(wordsOf(line)));
    if (news.length > 0) this.#sink.note(news.join(' '));
    this.#noticeLines = lines.map(wordsOf);
  }

  #conclude(reply: Record<string, unknown>): void {
    const { status, execution_count: count, payload } = reply;
    const state = status === 'ok' || status === 'error' ? status : 'aborted';
    if (state === 'error' && !this.#sink.hasError) this.#show('error', reply);
    // IPython returns the help for `name?` in the reply.
    for (const { source, data } of Array.isArray(payload) ? payload : [])
      if (source === 'page') this.#show('display_data', { data });
    this.#reply = undefined;
    this.#hasEnded = true;
    this.#finish({
      state,
      count: typeof count === 'number' ? count : 0,
      hasExited: reply['nbos_exited'] === true,
      guest: this.#guest,
      ownError: this.#ownError,
    });
  }
}
