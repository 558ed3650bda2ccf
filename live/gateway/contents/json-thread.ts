import { Worker } from 'node:worker_threads';
import { Refusal } from '../http/responses.ts';

/**
 * The worker's source, inline because a separate file would need different loaders in development
 * and in the build. Parsing megabytes of notebook would block the gateway's event loop.
 */
const SOURCE = `
const { parentPort } = require('node:worker_threads');
const { createHash } = require('node:crypto');
const SPARE_CHARS = 1024 * 1024;

// Keys in order, as Jupyter writes notebooks, so that versions compare.
const sorted = (value) => {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, each]) => [key, sorted(each)]));
};

const asText = (bytes) => {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
};

const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value);
const objectsIn = (list) => (Array.isArray(list) ? list.filter(isObject) : []);
const codeCells = ({ cells }) =>
  objectsIn(cells).filter((cell) => cell.cell_type === 'code' && isObject(cell.metadata));

// The start of nbformat's schema: the mistakes for which clients cannot show a notebook.
const faultOf = ({ nbformat, metadata, cells }) => {
  if (nbformat !== 4) return 'nbformat is not 4';
  if (!isObject(metadata) || !Array.isArray(cells)) return 'it needs metadata and a list of cells';
  const at = cells.findIndex((cell) =>
    !isObject(cell) || !['code', 'markdown', 'raw'].includes(cell.cell_type) ||
    !isObject(cell.metadata) || ![cell.source].flat().every((line) => typeof line === 'string') ||
    (cell.cell_type === 'code' && !Array.isArray(cell.outputs)));
  return at === -1 ? '' : 'cell ' + (at + 1) + ' lacks a known cell_type, metadata, source or outputs';
};

// A cell is safe when it is marked so, or has no output that could run in a browser.
const isSafe = ({ metadata, outputs }) =>
  metadata.trusted === true ||
  objectsIn(outputs).every(({ output_type: type }) => type === 'stream' || type === 'error');

const shownNotebook = (bytes, trusted) => {
  const notebook = JSON.parse(new TextDecoder().decode(bytes));
  if (!isObject(notebook)) return { error: 'it is not a JSON object' };
  eachText(notebook, (text) => (Array.isArray(text) ? text.join('') : text));
  for (const cell of codeCells(notebook)) cell.metadata.trusted = trusted;
  const json = JSON.stringify(notebook);
  return { format: 'json', mimetype: null, json, fault: faultOf(notebook) };
};

// Texts are lists of lines in a file, and one string in a model.
const eachText = ({ cells }, change) => {
  const changeIn = (holder, key) => {
    if (key in holder) holder[key] = change(holder[key]);
  };
  const isText = /^(text\\/.*|application\\/javascript|image\\/svg\\+xml)$/;
  for (const cell of objectsIn(cells)) {
    changeIn(cell, 'source');
    const outputs = objectsIn(cell.outputs);
    for (const output of outputs) changeIn(output, 'text');
    const bundles = [...outputs.map(({ data }) => data), ...Object.values(cell.attachments ?? {})];
    for (const bundle of objectsIn(bundles))
      for (const type of Object.keys(bundle)) if (isText.test(type)) changeIn(bundle, type);
  }
};

const savedNotebook = (notebook) => {
  const isTrusted = codeCells(notebook).every(isSafe);
  for (const cell of codeCells(notebook)) delete cell.metadata.trusted;
  eachText(notebook, (text) =>
    (typeof text === 'string' ? text.match(/[^\\n]*\\n|[^\\n]+/g) ?? [] : text));
  const file = JSON.stringify(sorted(notebook), null, 1) + '\\n';
  const trusted = isTrusted ? createHash('sha256').update(file).digest('hex') : undefined;
  return { file, trusted, fault: faultOf(notebook) };
};

const shown = (bytes, { as, format, trusted }) => {
  if (as === 'notebook') return shownNotebook(bytes, trusted);
  const text = format === 'base64' ? undefined : asText(bytes);
  const written = text === undefined ? undefined : JSON.stringify(text);
  // JSON writes a control character as six: a large file of those is no text.
  if (written !== undefined && written.length <= 2 * bytes.length + SPARE_CHARS)
    return { format: 'text', mimetype: 'text/plain', json: written };
  if (format === 'text') return { error: 'it is not UTF-8 text' };
  const json = JSON.stringify(Buffer.from(bytes).toString('base64'));
  return { format: 'base64', mimetype: 'application/octet-stream', json };
};

const fileOf = ({ type, format, content }) => {
  if (type === 'notebook') return isObject(content) ? savedNotebook(content) : {};
  if (typeof content !== 'string' || (format !== 'text' && format !== 'base64')) return {};
  // Node would leave out what is no base64, and save the rest.
  if (format === 'base64' && /[^\\w+/=\\s-]/.test(content)) return {};
  return { file: Buffer.from(content, format === 'text' ? 'utf8' : 'base64') };
};

const saved = (bytes, { usual }) => {
  const body = JSON.parse(new TextDecoder().decode(bytes));
  if (!isObject(body)) return { fields: body };
  const { content, ...fields } = { type: usual, ...body };
  return { fields, hasContent: content !== undefined, ...fileOf({ ...fields, content }) };
};

const plain = (data) => (data === null ? null : new Uint8Array(Buffer.from(data)));

parentPort.on('message', ({ id, task, bytes, ...how }) => {
  let answer;
  try {
    const { json, file, ...rest } = task === 'show' ? shown(bytes, how) : saved(bytes, how);
    answer = { ...rest, data: plain((task === 'show' ? json : file) ?? null) };
  } catch (error) {
    answer = { error: error.message };
  }
  parentPort.postMessage({ id, answer }, answer.data ? [answer.data.buffer] : []);
});
`;

/** A file's content as it appears in a Jupyter contents model. */
export interface ShownContent {
  format: 'json' | 'text' | 'base64';
  mimetype: string | null;
  /** the value of the Jupyter model's field `content`, serialized as UTF-8 JSON */
  data: Uint8Array;
  /** why a notebook is not valid */
  fault?: string;
}

/** How a file is converted for a client: as which Jupyter type (`as`), and in which format. */
export interface Showing {
  as: string;
  format: string | undefined;
  /** a notebook's outputs may run in the browser */
  trusted: boolean;
}

/** The parsed body of a PUT request that saves a file. */
export interface SavedContent {
  /** all fields of the request body except `content`, not yet validated */
  fields: unknown;
  /** the file's bytes; null when `content` does not fit `type` and `format` */
  data: Uint8Array | null;
  hasContent?: boolean;
  /** SHA-256 of a notebook's `data`, if its client trusts all its outputs */
  trusted?: string;
  fault?: string;
}

interface Waiting {
  resolve(answer: never): void;
  reject(error: Error): void;
}

/** Parses and serializes file contents in a worker thread, which starts on first use. */
export class ContentsThread {
  #worker: Worker | undefined;
  #made = 0;
  readonly #waiting = new Map<number, Waiting>();

  /**
   * Converts a file for a GET.
   * @throws Refusal 400 if it is not of the requested type or format
   */
  show(bytes: Uint8Array, how: Showing): Promise<ShownContent> {
    return this.#ask({ task: 'show', bytes, ...how });
  }

  /**
   * Parses the body of a PUT. `usual` is the default type.
   * @throws Refusal 400 for a body that is not JSON
   */
  save(bytes: Uint8Array, usual: string): Promise<SavedContent> {
    return this.#ask({ task: 'save', bytes, usual });
  }

  #ask<Answer>(order: object): Promise<Answer> {
    const id = ++this.#made;
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve, reject });
      this.#thread().postMessage({ id, ...order });
    });
  }

  #thread(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = new Worker(SOURCE, { eval: true });
    worker.unref();
    worker.on('message', ({ id, answer }) => {
      const waiting = this.#waiting.get(id);
      this.#waiting.delete(id);
      if (answer.error === undefined) waiting?.resolve(answer as never);
      else waiting?.reject(new Refusal(400, answer.error));
    });
    worker.on('error', (error) => this.#ended(error.message));
    worker.on('exit', () => this.#ended('its thread has ended'));
    this.#worker = worker;
    return worker;
  }

  #ended(why: string): void {
    this.#worker = undefined;
    for (const { reject } of this.#waiting.values())
      reject(new Refusal(500, `The file could not be handled: ${why}`));
    this.#waiting.clear();
  }
}
