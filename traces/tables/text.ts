import { isAscii } from 'node:buffer';
import { NbosError } from '../../core/errors.ts';
import { type OnProgress, readBytes } from '../files/input.ts';

// biome-ignore lint/suspicious/noControlCharactersInRegex: it is where ASCII begins
const PLAIN = /[\u0000-\u007f]+/g;

// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const BINARY = /[\u0000-\u0008\u000e-\u001f].*[\u0000-\u0008\u000e-\u001f]/s;
const START_BYTES = 512;

type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be' | 'windows-1252';

export interface TextOptions {
  readonly onProgress?: OnProgress | undefined;
  /** receives the decompressed bytes before decoding, for a checksum */
  readonly onBytes?: ((bytes: Uint8Array) => void) | undefined;
  /** called if the file is not in UTF-8 */
  readonly onEncoding?: ((encoding: Encoding) => void) | undefined;
}

/**
 * Reads a file as UTF-8 chunks without a byte-order mark. UTF-16 is detected by its BOM or its zero
 * bytes, and other text that is not UTF-8 is decoded as Windows-1252.
 * @throws NbosError as `readBytes`; file-corrupt for binary data
 */
export async function* readText(path: string, options: TextOptions = {}): AsyncGenerator<Buffer> {
  let isFirst = true;
  for await (const chunk of decoded(path, options)) {
    if (isFirst && BINARY.test(chunk.toString('latin1', 0, START_BYTES)))
      throw new NbosError(
        'file-corrupt',
        `${path}: binary data; expected text`,
        'Check that the right file was named.',
      );
    isFirst = false;
    yield chunk;
  }
}

async function* decoded(path: string, options: TextOptions): AsyncGenerator<Buffer> {
  const { onProgress, onBytes, onEncoding } = options;
  let encoding: Encoding | undefined;
  let decoder: { decode(chunk: Buffer, options: { stream: true }): string } | undefined;
  let isFirst = true;
  let isMac = false;
  for await (const bytes of readBytes(path, onProgress, onBytes)) {
    let chunk = bytes;
    if (isFirst) {
      encoding = wideEncodingOf(chunk);
      if (hasUtf8Mark(chunk)) chunk = chunk.subarray(3);
      isMac = encoding === undefined && hasMacLines(chunk);
    }
    isFirst = false;
    if (isMac) chunk = withNewlines(chunk);
    if (encoding === undefined && !isAscii(chunk)) {
      encoding = isMostlyUtf8(chunk) ? 'utf-8' : 'windows-1252';
    }
    if (encoding === undefined || encoding === 'utf-8') {
      yield chunk;
      continue;
    }
    if (decoder === undefined) {
      decoder = new TextDecoder(encoding);
      onEncoding?.(encoding);
    }
    yield Buffer.from(decoder.decode(chunk, { stream: true }));
  }
}

function hasUtf8Mark(start: Buffer): boolean {
  return start[0] === 0xef && start[1] === 0xbb && start[2] === 0xbf;
}

function wideEncodingOf(start: Buffer): Encoding | undefined {
  const [a, b, c, d] = start;
  if ((a === 0xff && b === 0xfe) || (a && b === 0 && c && d === 0)) return 'utf-16le';
  if ((a === 0xfe && b === 0xff) || (a === 0 && b && c === 0 && d)) return 'utf-16be';
  return undefined;
}

/** Whether non-ASCII text is UTF-8, tolerating a minority of invalid characters. */
function isMostlyUtf8(chunk: Buffer): boolean {
  const letters = chunk.toString('utf8').replaceAll(PLAIN, '');
  const damaged = letters.split('\ufffd').length - 1;
  return damaged * 2 <= letters.length;
}

const NEWLINE = 10;
const RETURN = 13;

/** Old Macs end lines with a carriage return alone. */
function hasMacLines(start: Buffer): boolean {
  return start.includes(RETURN) && !start.includes(NEWLINE);
}

function withNewlines(chunk: Buffer): Buffer {
  return Buffer.from(chunk.map((byte) => (byte === RETURN ? NEWLINE : byte)));
}
