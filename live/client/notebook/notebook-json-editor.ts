import { NbosError } from '../../../core/errors.ts';
import { fitsWhenIndented, measureJson } from '../../protocol/notebook/json-size.ts';
import {
  NBFORMAT_MINOR_WITH_IDS,
  splitCellTextsIntoLines,
  withSortedKeys,
} from '../../protocol/notebook/model.ts';
import {
  EACH_ELEMENT,
  findMemberSpan,
  type JsonScanFilter,
  type JsonSpan,
  scanJsonSpans,
} from './json-spans.ts';

export interface NotebookCell {
  cell_type: string;
  id?: string;
  source: string | string[];
  metadata?: { tags?: unknown };
  execution_count?: number | null;
  outputs?: readonly unknown[];
}

/** One version of a notebook's file. */
export interface NotebookBytes {
  /** the file, in order */
  pieces: Buffer[];
  /** the JSON of the notebook without its cells, and of each cell */
  frame: Buffer;
  cells: Buffer[];
  /** whether an output could run scripts, so that Jupyter shows it only in a trusted notebook */
  needsTrust: boolean;
}

interface Part {
  /** the comma and the white space before the cell */
  gap: string;
  json: Buffer;
  cell: Omit<NotebookCell, 'outputs'>;
  needsTrust: boolean;
}

const CELL: JsonScanFilter = { outputs: { [EACH_ELEMENT]: { data: {} } } };
const PASSIVE_TYPE = /^(text\/plain|image\/(png|jpeg|gif))$/;
/** Indentation may enlarge a value by this factor and this many bytes. Otherwise it is left out. */
const MAX_GROWTH = { factor: 2, bytes: 2 ** 20 };

/**
 * Edits the cells in a notebook's JSON text, and leaves every other byte as it is. Parsing and
 * serializing the whole file would round large integers, turn 1.0 into 1, change escapes and the
 * order of keys, and take ten times the file's size in memory.
 */
export class NotebookJsonEditor {
  readonly hasCellIds: boolean;
  isChanged = false;
  #metadata: Record<string, unknown>;
  readonly #parts: Part[];
  #before: Buffer;
  #after: Buffer;
  #lastGap: string;
  readonly #indent: string;
  readonly #newline: string;

  /** @throws NbosError file-corrupt */
  constructor(json: Buffer, name: string) {
    try {
      const list = findMemberSpan(
        scanJsonSpans(json, { cells: { [EACH_ELEMENT]: CELL } }),
        'cells',
      )!;
      let end = list.from + 1;
      this.#before = json.subarray(0, end);
      this.#parts = list.inner.map((span) => {
        const gap = json.toString('latin1', end, span.from);
        end = span.to;
        return partOf(gap, json, span);
      });
      this.#lastGap = json.toString('latin1', end, list.to - 1);
      this.#after = json.subarray(list.to - 1);
      const { nbformat, nbformat_minor, metadata, cells } = JSON.parse(this.#frame.toString());
      if (nbformat !== 4 || !Array.isArray(cells) || !this.cells.every(isCell))
        throw notNotebook(name);
      this.hasCellIds = nbformat_minor >= NBFORMAT_MINOR_WITH_IDS;
      this.#metadata = Object(metadata);
    } catch {
      throw notNotebook(name);
    }
    const [, newline = '', indent = ''] =
      /^\s*\{(\r?\n)([ \t]*)/.exec(json.toString('latin1', 0, 100)) ?? [];
    this.#newline = newline;
    this.#indent = indent;
  }

  /** The cells without their outputs. */
  get cells(): readonly Readonly<Part['cell']>[] {
    return this.#parts.map(({ cell }) => cell);
  }

  get metadata(): Readonly<Record<string, unknown>> {
    return this.#metadata;
  }

  get bytes(): NotebookBytes {
    const inner = this.#parts.flatMap(({ gap, json }, at) => {
      const space = gap.replace(',', '');
      return [Buffer.from(at === 0 ? space : gap.includes(',') ? gap : `,${space}`), json];
    });
    return {
      pieces: [this.#before, ...inner, Buffer.from(this.#lastGap), this.#after],
      frame: this.#frame,
      cells: this.#parts.map(({ json }) => json),
      needsTrust: this.#parts.some(({ needsTrust }) => needsTrust),
    };
  }

  get #frame(): Buffer {
    return Buffer.concat([this.#before, this.#after]);
  }

  cellWithOutputs(at: number): NotebookCell {
    return JSON.parse(this.#parts[at]!.json.toString());
  }

  /** Replaces the notebook's metadata, if it has that field. */
  setMetadata(metadata: Record<string, unknown>): void {
    const frame = this.#frame;
    const span = findMemberSpan(scanJsonSpans(frame, {}), 'metadata');
    if (span === undefined) return;
    const edited = spliced(frame, span, this.#json(metadata, 1));
    const list = findMemberSpan(scanJsonSpans(edited, {}), 'cells')!;
    this.#before = edited.subarray(0, list.from + 1);
    this.#after = edited.subarray(list.from + 1);
    this.#metadata = metadata;
    this.isChanged = true;
  }

  setOutputs(at: number, count: number, outputs: readonly unknown[]): void {
    const { gap, json: old } = this.#parts[at]!;
    let json = old;
    const fields = { execution_count: count === 0 ? null : count, ...asStored({ outputs }) };
    for (const [name, value] of Object.entries(fields)) {
      const text = this.#json(value, 3);
      const span = findMemberSpan(scanJsonSpans(json, {}), name);
      json = span
        ? spliced(json, span, text)
        : spliced(json, { from: 1, to: 1 }, `${this.#lineAt(3)}"${name}": ${text},`);
    }
    this.#parts[at] = partOf(gap, json, scanJsonSpans(json, CELL));
    this.isChanged ||= !json.equals(old);
  }

  insert(at: number, cell: NotebookCell): void {
    const { id: _id, ...withoutId } = cell;
    const json = Buffer.from(this.#json(asStored(this.hasCellIds ? cell : withoutId), 2));
    if (this.#parts.length === 0) this.#lastGap = this.#lineAt(1);
    this.#parts.splice(at, 0, partOf(this.#lineAt(2), json, scanJsonSpans(json, CELL)));
    this.isChanged = true;
  }

  remove(at: number): void {
    this.#parts.splice(at, 1);
    if (this.#parts.length === 0) this.#lastGap = '';
    this.isChanged = true;
  }

  #json(value: unknown, depth: number): string {
    const compact = JSON.stringify(value);
    const maxBytes = MAX_GROWTH.factor * compact.length + MAX_GROWTH.bytes;
    if (!fitsWhenIndented(measureJson(Buffer.from(compact)), maxBytes)) return compact;
    return JSON.stringify(value, null, this.#indent).replaceAll('\n', this.#lineAt(depth));
  }

  #lineAt(depth: number): string {
    return this.#newline + this.#indent.repeat(depth);
  }
}

export function cellSourceText({ source }: NotebookCell): string {
  return Array.isArray(source) ? source.join('') : source;
}

export function hasTag({ metadata }: NotebookCell, tag: string): boolean {
  return [metadata?.tags].flat().includes(tag);
}

export function newCodeCell(
  id: string,
  source: string,
  count: number,
  outputs: readonly unknown[],
): NotebookCell {
  return { cell_type: 'code', execution_count: count, id, metadata: {}, outputs, source };
}

/** A copy of a cell as Jupyter stores it: with sorted keys, and with texts split into lines. */
function asStored(cell: object): object {
  const copy = withSortedKeys(cell) as object;
  splitCellTextsIntoLines([copy]);
  return copy;
}

function spliced(json: Buffer, { from, to }: Pick<JsonSpan, 'from' | 'to'>, text: string): Buffer {
  return Buffer.concat([json.subarray(0, from), Buffer.from(text), json.subarray(to)]);
}

function partOf(gap: string, json: Buffer, span: JsonSpan): Part {
  const fields = span.inner
    .filter(({ key }) => key !== 'outputs' && key !== 'attachments')
    .map(({ key, from, to }) => [key, JSON.parse(json.toString('utf8', from, to))]);
  const needsTrust = (findMemberSpan(span, 'outputs')?.inner ?? []).some((output) =>
    findMemberSpan(output, 'data')?.inner.some(({ key = '' }) => !PASSIVE_TYPE.test(key)),
  );
  const cell = Object.fromEntries(fields);
  return { gap, json: json.subarray(span.from, span.to), cell, needsTrust };
}

function isCell({ cell_type, source }: NotebookCell): boolean {
  return typeof cell_type === 'string' && [source].flat().every((line) => typeof line === 'string');
}

function notNotebook(name: string): NbosError {
  const hint = 'Save it from Jupyter first.';
  return new NbosError('file-corrupt', `${name} is not a notebook of nbformat 4`, hint);
}
