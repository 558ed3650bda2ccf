import { createHash, randomUUID } from 'node:crypto';
import { NbosError } from '../../../core/errors.ts';
import {
  fingerprintNotebook,
  type NotebookFingerprints,
} from '../../protocol/notebook/fingerprints.ts';
import {
  assertJsonSafeToParse,
  fitsWhenIndented,
  type JsonSize,
  notebookTooLargeError,
} from '../../protocol/notebook/json-size.ts';
import { mergeNotebooks } from '../../protocol/notebook/merge.ts';
import {
  type ContentsNotebook,
  fillMissingCellFields,
  isJsonObject,
  joinCellTextLines,
  NBFORMAT_MINOR_WITH_IDS,
  notebookSchemaError,
  objectsIn,
  splitCellTextsIntoLines,
  withSortedKeys,
} from '../../protocol/notebook/model.ts';

/**
 * The key in a notebook's metadata that identifies one reading of it. Clients send it back with
 * each save, which tells the gateway what they have seen. It is never stored in the file.
 */
const READER_KEY = 'nbos_reader';
/** A notebook with more cells and metadata keys is saved without merging. */
const MAX_OUTLINE_ENTRIES = 20_000;
const MAX_READER_CHARS = 100;
const MAX_KEY_CHARS = 200;
const DIGEST_CHARS = 16;
const SPARE_CHARS = 1024 * 1024;

type Fields = Record<string, unknown>;

/** A file's content as it appears in a Jupyter contents model. */
export interface ContentsModelBody {
  format: 'json' | 'text' | 'base64';
  mimetype: string | null;
  /** the value of the Jupyter model's field `content`, serialized as UTF-8 JSON */
  data: Uint8Array;
  /** why a notebook is not valid */
  fault?: string;
  /** present if a notebook carries a reader's id */
  outline?: NotebookFingerprints | undefined;
}

/** A notebook's file, and whether its user lets its outputs run in the browser. */
export interface NotebookBytesWithTrust {
  data: Uint8Array;
  isTrusted: boolean;
}

export interface StoredNotebook extends NotebookBytesWithTrust {
  /** SHA-256 of `data` */
  hash: string;
  fault: string;
}

export interface SentNotebook extends StoredNotebook {
  /** the reader's id that the notebook carried, and the notebook's outline */
  reader?: { id: string; outline: NotebookFingerprints } | undefined;
}

/** The parsed body of a PUT request that saves a file. */
export interface SaveRequestContent {
  /** all fields of the request body except `content`, not yet validated */
  fields: unknown;
  hasContent?: boolean;
  /** the file's bytes; undefined when `content` does not fit `type` and `format` */
  data?: Uint8Array | undefined;
  notebook?: Omit<SentNotebook, 'data'>;
}

/** Converts between files and Jupyter's models. Each method takes and returns plain data. */
export class ContentsConverter {
  readonly #maxBytes: number;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  showFile({
    bytes,
    format,
  }: {
    bytes: Uint8Array;
    format: string | undefined;
  }): ContentsModelBody {
    const text = format === 'base64' ? undefined : asText(bytes);
    const json = text === undefined ? undefined : JSON.stringify(text);
    // JSON writes a control character as six: a large file of those is no text.
    if (json !== undefined && json.length <= 2 * bytes.length + SPARE_CHARS)
      return { format: 'text', mimetype: 'text/plain', data: encoded(json) };
    if (format === 'text') throw new NbosError('request-invalid', 'it is not UTF-8 text');
    const data = encoded(`"${Buffer.from(bytes).toString('base64')}"`);
    return { format: 'base64', mimetype: 'application/octet-stream', data };
  }

  showNotebook(
    version: NotebookBytesWithTrust & { reader: string | undefined },
  ): ContentsModelBody {
    const { notebook } = opened(version);
    const outline = version.reader === undefined ? undefined : outlineIfValid(notebook);
    if (outline) (notebook['metadata'] as Fields)[READER_KEY] = version.reader;
    const data = encoded(JSON.stringify(notebook));
    return { format: 'json', mimetype: null, data, fault: notebookSchemaError(notebook), outline };
  }

  /** `usual` is the default type. */
  parseSave({ body, usual }: { body: Uint8Array; usual: string }): SaveRequestContent {
    const size = assertJsonSafeToParse(body);
    const request = parsed(body, 'Invalid JSON in body of request');
    if (!isJsonObject(request)) return { fields: request };
    const { content, ...fields }: Fields = { type: usual, ...request };
    const saved = { fields, hasContent: content !== undefined };
    if (fields['type'] !== 'notebook') return { ...saved, data: fileOf(content, fields['format']) };
    if (!isJsonObject(content)) return saved;
    joinCellTextLines(content['cells']);
    const id = takeReader(content);
    const outline = id === undefined ? undefined : outlineIfValid(content);
    const reader = outline && { id: id!, outline };
    const { data, ...notebook } = this.#stored(content, [size]);
    return { ...saved, data, notebook: { ...notebook, reader } };
  }

  merge(input: {
    base: NotebookFingerprints | undefined;
    mine: NotebookBytesWithTrust;
    theirs: NotebookBytesWithTrust;
  }): StoredNotebook {
    const sides = [opened(input.mine), opened(input.theirs)];
    fillMissingCellFields(sides[1]!.notebook['cells']);
    const fault = notebookSchemaError(sides[1]!.notebook);
    if (fault !== '') throw new NbosError('file-corrupt', fault);
    const [mine, theirs] = sides.map(({ notebook }) => notebook as unknown as ContentsNotebook);
    const newId = (): string => randomUUID();
    const merged = mergeNotebooks({
      base: input.base,
      mine: mine!,
      theirs: theirs!,
      digest,
      newId,
    });
    const minor = Math.max(mine!.nbformat_minor || 0, theirs!.nbformat_minor || 0);
    const cells = merged.cells.map(({ cell }) => ({
      ...cell,
      id: minor >= NBFORMAT_MINOR_WITH_IDS ? (cell.id ?? newId()) : undefined,
    }));
    const notebook = { ...mine, cells, metadata: merged.metadata, nbformat_minor: minor };
    return this.#stored(
      notebook,
      sides.map(({ size }) => size),
    );
  }

  /**
   * Serializes a notebook that was parsed from texts of these sizes. It is laid out as in Jupyter,
   * unless that could make it too large to be opened again.
   */
  #stored(notebook: Fields, sizes: readonly JsonSize[]): StoredNotebook {
    const isTrusted = codeCells(notebook).every(isSafe);
    for (const { metadata } of codeCells(notebook)) delete metadata['trusted'];
    const write = (isIndented: boolean): Uint8Array => {
      if (isIndented) splitCellTextsIntoLines(notebook['cells']);
      else joinCellTextLines(notebook['cells']);
      return encoded(`${JSON.stringify(withSortedKeys(notebook), null, Number(isIndented))}\n`);
    };
    const mayIndent = sizes.every((size) => fitsWhenIndented(size, this.#maxBytes));
    let data = write(mayIndent);
    if (mayIndent && data.length > this.#maxBytes) data = write(false);
    if (data.length > this.#maxBytes)
      throw notebookTooLargeError(
        `it has ${data.length} bytes, and ${this.#maxBytes} are the limit`,
      );
    assertJsonSafeToParse(data);
    const hash = createHash('sha256').update(data).digest('hex');
    return { data, hash, isTrusted, fault: notebookSchemaError(notebook) };
  }
}

/** Unlike a small Buffer, the result has its own memory, which can move to another thread. */
function encoded(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

function asText(bytes: Uint8Array): string | undefined {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

function parsed(json: Uint8Array, failure?: string): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(json));
  } catch (error) {
    throw failure === undefined ? error : new NbosError('request-invalid', failure);
  }
}

function fileOf(content: unknown, format: unknown): Uint8Array | undefined {
  if (typeof content !== 'string') return undefined;
  if (format === 'text') return encoded(content);
  // Node would leave out what is no base64, and save the rest.
  if (format !== 'base64' || /[^\w+/=\s-]/.test(content)) return undefined;
  return new Uint8Array(Buffer.from(content, 'base64'));
}

/** Parses a notebook's file into the form that clients get. */
function opened({ data, isTrusted }: NotebookBytesWithTrust): { notebook: Fields; size: JsonSize } {
  const size = assertJsonSafeToParse(data);
  const notebook = parsed(data);
  if (!isJsonObject(notebook)) throw new NbosError('request-invalid', 'it is not a JSON object');
  joinCellTextLines(notebook['cells']);
  takeReader(notebook);
  for (const { metadata } of codeCells(notebook)) metadata['trusted'] = isTrusted;
  return { notebook, size };
}

function takeReader({ metadata }: Fields): string | undefined {
  if (!isJsonObject(metadata)) return undefined;
  const id = metadata[READER_KEY];
  delete metadata[READER_KEY];
  return typeof id === 'string' && id.length <= MAX_READER_CHARS ? id : undefined;
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('base64url').slice(0, DIGEST_CHARS);
}

function outlineIfValid(fields: Fields): NotebookFingerprints | undefined {
  if (notebookSchemaError(fields) !== '') return undefined;
  const notebook = fields as unknown as ContentsNotebook;
  const keys = [notebook, ...notebook.cells].flatMap(({ metadata }) => Object.keys(metadata));
  const isSmall =
    notebook.cells.length + keys.length <= MAX_OUTLINE_ENTRIES &&
    keys.every((key) => key.length <= MAX_KEY_CHARS);
  return isSmall ? fingerprintNotebook(notebook, digest) : undefined;
}

function codeCells({ cells }: Fields): { metadata: Fields; outputs?: unknown }[] {
  return objectsIn(cells).flatMap(({ cell_type, metadata, outputs }) =>
    cell_type === 'code' && isJsonObject(metadata) ? { metadata, outputs } : [],
  );
}

/** A cell is safe when it is marked so, or has no output that could run in a browser. */
function isSafe({ metadata, outputs }: { metadata: Fields; outputs?: unknown }): boolean {
  return (
    metadata['trusted'] === true ||
    objectsIn(outputs).every(({ output_type: type }) => type === 'stream' || type === 'error')
  );
}
