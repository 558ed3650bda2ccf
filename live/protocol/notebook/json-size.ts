import { NbosError } from '../../../core/errors.ts';

/** The default of `contentsBytes`, the largest notebook that the gateway opens. */
export const DEFAULT_MAX_NOTEBOOK_BYTES = 64 * 2 ** 20;
/** Python, and so plain Jupyter, cannot read a notebook that is nested more deeply. */
const MAX_DEPTH = 500;
/** Most values of a notebook, by the weights below. Parsed, they take up to about 300 MB. */
const MAX_VALUES = 16_000_000;
/** An array, an object or a key takes the memory of about this many numbers. */
const HEAVY_WEIGHT = 6;
/** JavaScript writes a number such as 1e20 with all its digits. */
const MAX_EXPONENT_BYTES = 20;

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const LETTER_N = 0x6e;
const LETTER_E = 0x65;
const SPACE = 0x20;

export interface JsonSize {
  depth: number;
  values: number;
  /** Upper limits for the text as Jupyter writes it: indented, and with texts as lists of lines. */
  indented: { bytes: number; values: number };
}

/** Measures a JSON text without parsing it. The text need not be valid. */
export function measureJson(json: Uint8Array): JsonSize {
  let level = 0;
  let depth = 0;
  let values = 0;
  let lines = 0;
  let bytes = json.length;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at]!;
    // The bit of SPACE turns [ into {, ] into }, and E into e.
    const folded = byte | SPACE;
    if (byte <= SPACE) bytes--;
    else if (byte === QUOTE) {
      values++;
      for (at++; at < json.length && json[at] !== QUOTE; at++)
        if (json[at] === BACKSLASH && json[++at] === LETTER_N) {
          lines++;
          bytes += level + 5;
        }
    } else if (byte === COMMA) {
      values++;
      bytes += level + 1;
    } else if (byte === COLON) {
      values += HEAVY_WEIGHT - 2;
      // The value may be a text, which becomes a list.
      bytes += 2 * level + 6;
    } else if (folded === 0x7b) {
      values += HEAVY_WEIGHT;
      depth = Math.max(depth, ++level);
      bytes += 2 * level + 1;
    } else if (folded === 0x7d) level = Math.max(0, level - 1);
    else if (folded === LETTER_E && json[at - 1]! < COLON) bytes += MAX_EXPONENT_BYTES;
  }
  return { depth, values, indented: { bytes, values: values + 2 * lines } };
}

/** Whether the text, written as Jupyter writes it, stays within `maxBytes` and can be parsed. */
export function fitsWhenIndented({ indented }: JsonSize, maxBytes: number): boolean {
  return indented.bytes <= maxBytes && indented.values <= MAX_VALUES;
}

/**
 * Refuses a text whose parsing could exhaust the stack or the memory.
 * @throws NbosError file-too-large
 */
export function assertJsonSafeToParse(json: Uint8Array): JsonSize {
  const size = measureJson(json);
  if (size.depth > MAX_DEPTH)
    throw notebookTooLargeError(
      `it is nested ${size.depth} levels deep, and the limit is ${MAX_DEPTH}`,
    );
  if (size.values > MAX_VALUES) throw notebookTooLargeError('it holds too many separate values');
  return size;
}

export function notebookTooLargeError(reason: string): NbosError {
  return new NbosError('file-too-large', reason, 'Clear its largest outputs.');
}
