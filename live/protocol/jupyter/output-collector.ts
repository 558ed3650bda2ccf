import { hasTooManyValues, parseObject, readField } from './json-fields.ts';
import type { JupyterMessage } from './message.ts';
import { TerminalTextBuffer } from './terminal-text.ts';
import { type NoteKind, noteKindOf, stderrNoteContent } from './user-notes.ts';
import { WidgetProgressBarTracker } from './widget-progress-bars.ts';

/** A cell output in nbformat 4. */
export type NotebookOutput =
  | { output_type: 'stream'; name: string; text: string }
  | {
      output_type: 'display_data';
      data: Record<string, unknown>;
      metadata: Record<string, unknown>;
    }
  | {
      output_type: 'execute_result';
      data: Record<string, unknown>;
      metadata: Record<string, unknown>;
      execution_count: number | null;
    }
  | { output_type: 'error'; ename: string; evalue: string; traceback: string[] };

/**
 * An output with its display id, which no file stores. The type `update_display_data` stands for an
 * update of an earlier cell's display.
 */
export type OutputWithDisplayId = (
  | NotebookOutput
  | { output_type: 'update_display_data'; data: object; metadata: object }
) & { display_id?: string };

interface Shown {
  output: NotebookOutput;
  displayId: string;
  /** The text of a stream output, which may still grow. */
  text: TerminalTextBuffer | undefined;
  /** Undefined for the user's own output. */
  note: NoteKind | undefined;
  bytes: number;
}

interface Update {
  data: Record<string, unknown>;
  metadata: Record<string, unknown>;
  bytes: number;
  /** Number of outputs that the cell had when this update arrived. Only those are updated. */
  shownBefore: number;
}

/** Most bytes of output kept per cell. Later outputs are dropped, with a note. */
const MAX_BYTES = 32 * 1024 * 1024;
/** Estimated memory overhead of each stored cell output or display update, beyond its content. */
const ITEM_BYTES = 400;
const KINDS = new Set([
  'stream',
  'display_data',
  'update_display_data',
  'execute_result',
  'error',
  'clear_output',
]);

/**
 * Collects a cell's outputs as a notebook shows them: joins streams, and applies \r, clear_output
 * and display updates. A progress bar with a thousand steps becomes one line.
 */
export class CellOutputCollector {
  #shown: Shown[] = [];
  /** The latest update_display_data message not yet applied to the outputs, by display id. */
  readonly #updates = new Map<string, Update>();
  /** the ids of the updates since the last clear_output */
  readonly #sinceClear = new Set<string>();
  #updateBytes = 0;
  #clearOnNext = false;
  #bytes = 0;
  #leftOut = 0;
  /**
   * comm_ids of the Output widgets that are capturing. Captured output shows only in the widget.
   */
  readonly #taking = new Set<string>();
  #bars = new WidgetProgressBarTracker();

  /** Adds an iopub message of the cell. Messages that do not affect outputs are ignored. */
  add(message: JupyterMessage): void {
    const type = readField(message.header, 'msg_type') ?? '';
    if (type === 'comm_msg') this.#followWidget(message.content);
    const bar = this.#bars.follow(type, message.content);
    if (bar !== undefined) this.update(bar.update);
    if (!KINDS.has(type) || (this.#taking.size > 0 && type !== 'update_display_data')) return;
    const content = parseObject(message.content);
    if (content !== undefined)
      this.addOutput(type, this.#bars.adopt(content) ?? content, noteKindOf(message));
    else if (hasTooManyValues(message.content)) this.#leftOut++;
  }

  /**
   * Tracks which ipywidgets Output widgets are capturing output. Such a widget sets its `msg_id`
   * state to the request that it captures, and to '' when it stops.
   */
  #followWidget(content: Uint8Array): void {
    // Search for "msg_id" before parsing, because other widgets' messages can be megabytes long.
    if (!Buffer.from(content.buffer, content.byteOffset, content.length).includes('"msg_id"'))
      return;
    const { comm_id: id, data } = parseObject(content) ?? {};
    const request = objectOf(objectOf(data)['state'])['msg_id'];
    if (typeof id !== 'string' || typeof request !== 'string') return;
    if (request === '') this.#taking.delete(id);
    else if (id.length < ITEM_BYTES) this.#taking.add(id);
  }

  /** Applies an output message of the given Jupyter type, whose JSON content is already parsed. */
  addOutput(type: string, content: Readonly<Record<string, unknown>>, note?: NoteKind): void {
    if (type === 'clear_output') {
      if (content['wait'] === true) this.#clearOnNext = true;
      else this.#clear();
      return;
    }
    if (type === 'update_display_data') {
      this.update(content);
      return;
    }
    if (this.#clearOnNext) this.#clear();
    if (type === 'stream')
      this.#stream(String(content['name']), String(content['text'] ?? ''), note);
    else this.#show(type, content, note);
  }

  /** Updates all displays with the content's display id. The update may come from a later cell. */
  update(content: Readonly<Record<string, unknown>>): void {
    const id = displayIdOf(content);
    if (id === '') return;
    const data = objectOf(content['data']);
    const metadata = objectOf(content['metadata']);
    const bytes = sizeOf(data) + sizeOf(metadata);
    this.#updateBytes += bytes - (this.#updates.get(id)?.bytes ?? -id.length);
    this.#updates.set(id, { data, metadata, bytes, shownBefore: this.#shown.length });
    this.#sinceClear.add(id);
  }

  /**
   * Applies all pending display updates in one pass over the outputs. A separate search for each
   * update could take minutes.
   */
  #applyUpdates(): void {
    const applied = new Set<string>();
    for (const [at, shown] of this.#shown.entries()) {
      const update = this.#updates.get(shown.displayId);
      if (update === undefined || at >= update.shownBefore || !('data' in shown.output)) continue;
      const { data, metadata, bytes } = update;
      applied.add(shown.displayId);
      // Check the size limit for each display: one update may change thousands of displays, and
      // each counts as a full copy of the data.
      const more = bytes - shown.bytes;
      if (this.#bytes + more > MAX_BYTES) {
        this.#leftOut++;
        continue;
      }
      this.#bytes += more;
      Object.assign(shown, { bytes, output: { ...shown.output, data, metadata } });
    }
    for (const id of applied) {
      this.#updateBytes -= this.#updates.get(id)!.bytes + id.length;
      this.#updates.delete(id);
    }
  }

  /** The outputs so far, oldest first. */
  outputs(): NotebookOutput[] {
    this.#applyUpdates();
    const all = this.#shown.map(({ output, text }) =>
      output.output_type === 'stream' && text !== undefined
        ? { ...output, text: text.toString() }
        : output,
    );
    if (this.#leftOut === 0) return all;
    const note = `${this.#leftOut} later outputs of this cell were too large to be kept.`;
    return [...all, { output_type: 'stream', ...stderrNoteContent(note) }];
  }

  /**
   * The outputs that belong in a notebook file. Notes concern a single run, so they are left out,
   * except those which stand for lost output.
   */
  outputsForFile(): OutputWithDisplayId[] {
    const outputs = this.outputs().flatMap((output, at): OutputWithDisplayId | never[] => {
      const { note = 'output-lost', displayId = '' } = this.#shown[at] ?? {};
      if (note !== 'output-lost') return [];
      return displayId === '' ? output : { ...output, display_id: displayId };
    });
    const updates = [...this.#updates].map(
      ([display_id, { data, metadata }]) =>
        ({ output_type: 'update_display_data', data, metadata, display_id }) as const,
    );
    return [...updates, ...outputs];
  }

  /** An estimate of the memory that the outputs take. */
  get memoryBytes(): number {
    const items = this.#shown.length + this.#updates.size + this.#taking.size;
    return this.#bytes + this.#updateBytes + this.#bars.memoryBytes + items * ITEM_BYTES;
  }

  /**
   * iopub messages that recreate the current outputs in an empty cell, including display ids and
   * cursor position, so that later messages apply correctly.
   */
  messages(): { type: string; content: Record<string, unknown>; note?: NoteKind }[] {
    const all = this.outputs().map(({ output_type: type, ...fields }, at) => {
      const { text, displayId, note } = this.#shown[at] ?? { note: 'output-lost' as const };
      const transient = displayId ? { transient: { display_id: displayId } } : {};
      return {
        type,
        content: { ...fields, ...transient, ...(text && { text: text.withCursor() }) },
        ...(note && { note }),
      };
    });
    return this.#clearOnNext ? [...all, { type: 'clear_output', content: { wait: true } }] : all;
  }

  copy(): CellOutputCollector {
    const copy = new CellOutputCollector();
    const messages = this.messages();
    for (const [display_id, { data, metadata }] of this.#updates)
      copy.update({ data, metadata, transient: { display_id } });
    for (const { type, content, note } of messages) copy.addOutput(type, content, note);
    for (const id of this.#taking) copy.#taking.add(id);
    copy.#bars = this.#bars.copy();
    return copy;
  }

  #clear(): void {
    this.#clearOnNext = false;
    this.#shown = [];
    // The updates still concern the displays of earlier cells.
    for (const id of this.#sinceClear)
      Object.assign(this.#updates.get(id) ?? {}, { shownBefore: 0 });
    this.#sinceClear.clear();
    this.#bytes = 0;
    this.#leftOut = 0;
  }

  #stream(name: string, text: string, note: NoteKind | undefined): void {
    const last = this.#shown.at(-1);
    if (
      last?.text !== undefined &&
      'name' in last.output &&
      last.output.name === name &&
      last.note === note
    ) {
      const before = last.text.length;
      if (this.#bytes > MAX_BYTES) this.#leftOut++;
      else last.text.write(text);
      this.#bytes += last.text.length - before;
      return;
    }
    const written = new TerminalTextBuffer();
    written.write(text);
    this.#keep(
      { output_type: 'stream', name, text: '' },
      '',
      name.length + text.length,
      written,
      note,
    );
  }

  #show(
    type: string,
    content: Readonly<Record<string, unknown>>,
    note: NoteKind | undefined,
  ): void {
    if (type === 'error') {
      const { ename, evalue, traceback } = content;
      const lines = Array.isArray(traceback) ? traceback.map(String) : [];
      const output = { ename: String(ename), evalue: String(evalue), traceback: lines };
      const bytes = sizeOf(output);
      this.#keep({ output_type: 'error', ...output }, '', bytes, undefined);
      return;
    }
    const data = objectOf(content['data']);
    const metadata = objectOf(content['metadata']);
    const count = content['execution_count'];
    const bytes = sizeOf(data) + sizeOf(metadata);
    const output: NotebookOutput =
      type === 'execute_result'
        ? {
            output_type: 'execute_result',
            data,
            metadata,
            execution_count: typeof count === 'number' ? count : null,
          }
        : { output_type: 'display_data', data, metadata };
    this.#keep(output, displayIdOf(content), bytes, undefined, note);
  }

  #keep(
    output: NotebookOutput,
    displayId: string,
    bytes: number,
    text?: TerminalTextBuffer,
    note?: NoteKind,
  ): void {
    if (this.#bytes + bytes > MAX_BYTES) {
      this.#leftOut++;
      return;
    }
    this.#bytes += bytes + displayId.length;
    this.#shown.push({ output, displayId, text, note, bytes });
  }
}

function objectOf(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
    ? (value as Record<string, unknown>)
    : {};
}

/** Total length of the keys and values as text or JSON. */
function sizeOf(fields: Record<string, unknown>): number {
  const lengthOf = (value: unknown): number =>
    typeof value === 'string' ? value.length : JSON.stringify(value).length;
  return Object.entries(fields).reduce((sum, [key, each]) => sum + key.length + lengthOf(each), 0);
}

export function displayIdOf(content: Readonly<Record<string, unknown>>): string {
  const id = objectOf(content['transient'])['display_id'];
  return typeof id === 'string' ? id : '';
}
