import { NbosError } from '../../core/errors.ts';
import type { OnProgress } from '../../util/files/input.ts';
import { JSON_TOO_DEEP_TEXT, MAX_JSON_DEPTH } from '../../util/files/json.ts';
import { readText } from './text.ts';

/**
 * Length limit, in UTF-16 units, for one element of a streamed JSON array, and for all text outside
 * the array.
 */
export const MAX_JSON_ELEMENT_CHARS = 1 << 26;
const LONGEST_KEY = 256;
const QUOTE = 34;
const BACKSLASH = 92;
const COMMA = 44;
const OPEN_ARRAY = 91;
const CLOSE_ARRAY = 93;
const OPEN_OBJECT = 123;
const CLOSE_OBJECT = 125;

type Json = Record<string, unknown>;

/** Options of `streamJsonLists`: which arrays of a JSON file to stream, and the callbacks. */
export interface JsonStreamOptions {
  /**
   * Dotted path of the JSON array to stream; '' if the file is the array; undefined for all
   * outermost arrays.
   */
  readonly list: string | undefined;
  /** true if the file may contain several concatenated JSON documents */
  readonly many?: boolean;
  readonly onElement: (element: Json, position: number, list: string) => void;
  /**
   * Called after each complete JSON document. The arrays whose elements went to `onElement` are
   * empty in `document`.
   */
  readonly onDocument?: (document: unknown) => void;
  readonly onProgress?: OnProgress | undefined;
}

/**
 * Streams one large array of objects from a JSON file. The array is the whole file if `key` is
 * null, else the member at that dotted path of the top-level object.
 * @returns the other members of the object ({} when `key` is null)
 * @throws NbosError as `streamJsonLists`
 */
export function streamJsonArray(
  path: string,
  key: string | null,
  onElement: (element: Json, position: number) => void,
  onProgress?: OnProgress,
): Promise<Json> {
  return streamJsonLists(path, { list: key ?? '', onElement, onProgress });
}

/**
 * Reads a large JSON file incrementally, and passes each object of the selected arrays to
 * `lists.onElement`.
 * @returns the file's last JSON document, with the selected arrays left empty
 * @throws NbosError file-corrupt for invalid, truncated or too deeply nested JSON; trace-bad-header
 * if the named list is missing
 */
export async function streamJsonLists(path: string, lists: JsonStreamOptions): Promise<Json> {
  const splitter = new Splitter(path, lists);
  const decoder = new TextDecoder();
  for await (const chunk of readText(path, { onProgress: lists.onProgress }))
    splitter.push(decoder.decode(chunk, { stream: true }));
  return splitter.finish();
}

/** Scans JSON text incrementally, and parses the elements of the wanted lists one by one. */
class Splitter {
  readonly #path: string;
  readonly #lists: JsonStreamOptions;
  /** the JSON document's text so far, with each streamed array replaced by [] */
  #outside = '';
  /** the JSON text read so far of the array element that is being scanned */
  #element = '';
  /** stack of the keys of the objects and arrays that are open, outside the streamed arrays */
  readonly #keys: string[] = [];
  /**
   * The string that the scanner read last, outside the streamed arrays. When `{` or `[` follows,
   * this string is the property name of that object or array.
   */
  #lastString = '';
  #depth = 0;
  #inString = false;
  #escaped = false;
  /** bracket depth just inside the array that is being streamed; 0 while none is being streamed */
  #listDepth = 0;
  #list = '';
  #found = false;
  #position = 0;
  #document: unknown;

  constructor(path: string, lists: JsonStreamOptions) {
    this.#path = path;
    this.#lists = lists;
  }

  push(text: string): void {
    // Offset in `text` of the first character not yet copied to `#outside` or `#element`.
    let from = 0;
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (this.#inString) {
        if (this.#escaped) this.#escaped = false;
        else if (code === BACKSLASH) this.#escaped = true;
        else if (code === QUOTE) this.#inString = false;
        if (this.#listDepth === 0 && this.#inString && this.#lastString.length < LONGEST_KEY)
          this.#lastString += text[at];
      } else if (code === QUOTE) {
        this.#inString = true;
        this.#lastString = '';
      } else if (code === OPEN_OBJECT || code === OPEN_ARRAY) {
        if (++this.#depth > MAX_JSON_DEPTH) throw corrupt(this.#path, JSON_TOO_DEEP_TEXT);
        if (this.#listDepth === 0) from = this.#open(text, from, at);
      } else if (code === CLOSE_OBJECT || code === CLOSE_ARRAY || code === COMMA) {
        if (code !== COMMA) this.#depth--;
        if (this.#depth <= this.#listDepth) from = this.#boundary(text, from, at, code);
        if (this.#listDepth === 0 && code !== COMMA) from = this.#close(text, from, at);
      }
    }
    this.#keep(text, from, text.length);
  }

  finish(): Json {
    if (this.#depth !== 0 || this.#inString) throw corrupt(this.#path, 'it ends in the middle');
    if (this.#outside.trim() !== '') this.#endDocument();
    if (this.#document === undefined) throw corrupt(this.#path, 'it is empty');
    const { list } = this.#lists;
    if (!this.#found && list !== undefined)
      throw new NbosError(
        'trace-bad-header',
        `${this.#path}: no ${list === '' ? 'array' : `array "${list}"`}`,
        'Check that the right file and format were named.',
      );
    return list === '' ? {} : (this.#document as Json);
  }

  /**
   * Handles a `{` or `[` outside the streamed arrays, and starts streaming if it opens a wanted
   * array.
   */
  #open(text: string, from: number, at: number): number {
    const isArray = text.charCodeAt(at) === OPEN_ARRAY;
    this.#keys.push(this.#lastString);
    if (!isArray) return from;
    const name = this.#keys.slice(1).join('.');
    // Mark the key as an array, so that no dotted path matches anything nested in it.
    this.#keys[this.#keys.length - 1] += '[]';
    const isInArray = this.#keys[0]!.endsWith('[]') && this.#depth > 1;
    if (isInArray || name !== (this.#lists.list ?? name)) return from;
    this.#keep(text, from, at + 1);
    this.#found = true;
    this.#listDepth = this.#depth;
    this.#list = name;
    this.#position = 0;
    return at + 1;
  }

  /** Handles a `}` or `]` outside the streamed arrays, and parses the document if it ends here. */
  #close(text: string, from: number, at: number): number {
    this.#keys.pop();
    if (this.#depth > 0) return from;
    this.#keep(text, from, at + 1);
    this.#endDocument();
    return at + 1;
  }

  #endDocument(): void {
    if (this.#document !== undefined && this.#lists.many !== true)
      throw corrupt(this.#path, 'not JSON: more text follows its end');
    this.#document = this.#parse(this.#outside, 'outside the array');
    this.#outside = '';
    this.#lists.onDocument?.(this.#document);
  }

  /** Handles a comma or closing bracket that may end an element or the list. */
  #boundary(text: string, from: number, at: number, code: number): number {
    if (this.#listDepth === 0) return from;
    if (this.#depth < this.#listDepth) {
      this.#keep(text, from, at);
      this.#between();
      this.#listDepth = 0;
      return at;
    }
    if (code === CLOSE_ARRAY) return from;
    this.#keep(text, from, code === COMMA ? at : at + 1);
    if (code === COMMA) this.#between();
    else this.#emit();
    return at + 1;
  }

  #keep(text: string, from: number, to: number): void {
    if (this.#listDepth > 0) this.#element += text.slice(from, to);
    else this.#outside += text.slice(from, to);
    if (
      this.#element.length > MAX_JSON_ELEMENT_CHARS ||
      this.#outside.length > MAX_JSON_ELEMENT_CHARS
    )
      throw corrupt(this.#path, `one element is longer than ${MAX_JSON_ELEMENT_CHARS} characters`);
  }

  #emit(): void {
    const element = this.#parse(this.#element, `in element ${this.#position}`);
    this.#element = '';
    this.#lists.onElement(element as Json, this.#position++, this.#list);
  }

  /**
   * Discards the text between two objects of a streamed array. If the caller named the array, any
   * text other than whitespace is an error.
   */
  #between(): void {
    if (this.#lists.list !== undefined && this.#element.trim() !== '')
      throw corrupt(
        this.#path,
        `element ${this.#position} of the array is not an object: ${this.#element.trim().slice(0, 40)}`,
      );
    this.#element = '';
  }

  #parse(text: string, place: string): unknown {
    try {
      return JSON.parse(text);
    } catch (error) {
      throw corrupt(this.#path, `not JSON ${place}: ${(error as Error).message}`);
    }
  }
}

function corrupt(path: string, why: string): NbosError {
  return new NbosError('file-corrupt', `${path}: ${why}`, 'Get the file again or correct it.');
}
