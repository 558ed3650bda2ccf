import { NbosError } from '../../../core/errors.ts';

export interface NotebookCell {
  cell_type: string;
  id?: string;
  source: string | string[];
  metadata?: { tags?: unknown };
  execution_count?: number | null;
  outputs?: readonly unknown[];
}

/** The position of a value in a JSON text. `key` is undefined for the elements of an array. */
interface Span {
  readonly key: string | undefined;
  readonly from: number;
  readonly to: number;
}

/** Cells have ids from this minor version of nbformat 4. */
const MINOR_WITH_IDS = 5;

/**
 * Edits the cells in a notebook's JSON text, and leaves every other character as it is. Parsing and
 * serializing the whole file would round large integers, turn 1.0 into 1, and change escapes and
 * the order of keys.
 */
export class NotebookText {
  readonly hasCellIds: boolean;
  readonly #cells: NotebookCell[];
  /** each cell's text, and the comma and white space before it */
  readonly #parts: { gap: string; text: string }[];
  readonly #before: string;
  readonly #after: string;
  #lastGap: string;
  readonly #indent: string;
  readonly #newline: string;

  /** @throws NbosError file-corrupt */
  constructor(text: string, name: string) {
    const notebook = parsed(text, name);
    this.#cells = notebook.cells;
    this.hasCellIds = notebook.nbformat_minor >= MINOR_WITH_IDS;
    const [, newline = '', indent = ''] = /^\s*\{(\r?\n)([ \t]*)/.exec(text) ?? [];
    this.#newline = newline;
    this.#indent = indent;
    const list = spansIn(text, text.indexOf('{')).findLast(({ key }) => key === 'cells')!;
    let end = list.from + 1;
    this.#before = text.slice(0, end);
    this.#parts = spansIn(text, list.from).map(({ from, to }) => {
      const gap = text.slice(end, from);
      end = to;
      return { gap, text: text.slice(from, to) };
    });
    this.#lastGap = text.slice(end, list.to - 1);
    this.#after = text.slice(list.to - 1);
  }

  get cells(): readonly Readonly<NotebookCell>[] {
    return this.#cells;
  }

  get text(): string {
    const cells = this.#parts.map(({ gap, text }, at) => {
      const space = gap.replace(',', '');
      return at === 0 ? space + text : (gap.includes(',') ? gap : `,${space}`) + text;
    });
    return this.#before + cells.join('') + this.#lastGap + this.#after;
  }

  setOutputs(at: number, count: number, outputs: readonly unknown[]): void {
    const fields = { execution_count: count === 0 ? null : count, outputs };
    const part = this.#parts[at]!;
    for (const [name, value] of Object.entries(fields)) {
      const json = this.#json(value, 3);
      const span = spansIn(part.text, 0).findLast(({ key }) => key === name);
      part.text = span
        ? part.text.slice(0, span.from) + json + part.text.slice(span.to)
        : `{${this.#lineAt(3)}"${name}": ${json},${part.text.slice(1)}`;
    }
    Object.assign(this.#cells[at]!, fields);
  }

  insert(at: number, cell: NotebookCell): void {
    const { id: _id, ...withoutId } = cell;
    const written = this.hasCellIds ? cell : withoutId;
    if (this.#parts.length === 0) this.#lastGap = this.#lineAt(1);
    this.#cells.splice(at, 0, written);
    this.#parts.splice(at, 0, { gap: this.#lineAt(2), text: this.#json(written, 2) });
  }

  remove(at: number): void {
    this.#cells.splice(at, 1);
    this.#parts.splice(at, 1);
    if (this.#parts.length === 0) this.#lastGap = '';
  }

  #json(value: unknown, depth: number): string {
    return JSON.stringify(value, null, this.#indent).replaceAll('\n', this.#lineAt(depth));
  }

  #lineAt(depth: number): string {
    return this.#newline + this.#indent.repeat(depth);
  }
}

export function sourceOf({ source }: NotebookCell): string {
  return Array.isArray(source) ? source.join('') : source;
}

/** A code cell as Jupyter would write it. */
export function codeCell(
  id: string,
  code: string,
  count: number,
  outputs: readonly unknown[],
): NotebookCell {
  return {
    cell_type: 'code',
    execution_count: count,
    id,
    metadata: {},
    outputs: outputs.map(asStored),
    source: linesOf(code),
  };
}

/**
 * Formats an output as Jupyter stores it: with sorted keys, and with text split into lines. This
 * keeps diffs small.
 */
export function asStored(output: unknown): unknown {
  const split = (isText: RegExp, fields: object): [string, unknown][] =>
    Object.entries(fields)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, value]) => [
        key,
        isText.test(key) && typeof value === 'string' ? linesOf(value) : value,
      ]);
  const fields = Object.fromEntries(split(/^text$/, output as object));
  if (fields['data']) fields['data'] = Object.fromEntries(split(/^text\//, fields['data']));
  return fields;
}

function linesOf(text: string): string[] {
  return text.match(/[^\n]*\n|[^\n]+/g) ?? [];
}

function parsed(text: string, name: string): { cells: NotebookCell[]; nbformat_minor: number } {
  const isCell = (cell: NotebookCell | null): boolean =>
    typeof cell?.cell_type === 'string' &&
    [cell.source].flat().every((line) => typeof line === 'string');
  try {
    const notebook = JSON.parse(text);
    if (notebook.nbformat === 4 && notebook.cells.every(isCell)) return notebook;
  } catch {
    // The error below covers every kind of damage.
  }
  const hint = 'Save it from Jupyter first.';
  throw new NbosError('file-corrupt', `${name} is not a notebook of nbformat 4`, hint);
}

/** The values directly inside the object or array that begins at `start` of a valid JSON text. */
function spansIn(text: string, start: number): Span[] {
  const token = /["{}[\]:,]|[^\s"{}[\]:,]+/g;
  token.lastIndex = start + 1;
  const spans: Span[] = [];
  let key: string | undefined;
  let from = -1;
  let to = -1;
  for (let depth = 0; ; ) {
    const { 0: found, index } = token.exec(text)!;
    if (found === '"') token.lastIndex = endOfString(text, index);
    if (depth === 0 && found === ':') {
      key = JSON.parse(text.slice(from, to));
      from = -1;
    } else if (depth === 0 && ',]}'.includes(found)) {
      if (from >= 0) spans.push({ key, from, to });
      if (found !== ',') return spans;
      from = -1;
    } else {
      if (from < 0) from = index;
      to = token.lastIndex;
      depth += Number('{['.includes(found)) - Number('}]'.includes(found));
    }
  }
}

/**
 * Returns the index after the JSON string that begins at `start`. Uses a loop, because a regular
 * expression would overflow the stack on a large output.
 */
function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
  return at + 1;
}
