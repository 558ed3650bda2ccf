import { isAscii } from 'node:buffer';
import { analyse } from 'chardet';
import { NbosError } from '../../core/errors.ts';
import { type OnProgress, readBytes } from '../../util/files/input.ts';

// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
const BINARY = /[\u0000-\u0008\u000e-\u001f].*[\u0000-\u0008\u000e-\u001f]/s;
const START_BYTES = 512;

const SAMPLE_BYTES = 4_096;
/** chardet gives UTF-8 a confidence of 10 for any text that does not contradict it. */
const MIN_CONFIDENCE = 25;
const UNICODE = ['UTF-8', 'UTF-16LE', 'UTF-16BE'];

export interface TextOptions {
  readonly onProgress?: OnProgress | undefined;
  /** receives the decompressed bytes before decoding, for a checksum */
  readonly onBytes?: ((bytes: Uint8Array) => void) | undefined;
  /** called if the file is not in UTF-8 */
  readonly onEncoding?: ((encoding: string) => void) | undefined;
}

/**
 * Reads a file as UTF-8 chunks without a byte-order mark.
 * @throws NbosError as `readBytes` and `decodeText`
 */
export function readText(path: string, options: TextOptions = {}): AsyncGenerator<Buffer> {
  const { onProgress, onBytes, onEncoding } = options;
  return decodeText(path, readBytes(path, onProgress, onBytes), onEncoding);
}

/**
 * Converts the bytes of the file `path` from UTF-8, UTF-16 or Windows-1252 to UTF-8 chunks.
 * @throws NbosError file-corrupt for binary data
 */
export async function* decodeText(
  path: string,
  source: AsyncIterable<Buffer>,
  onEncoding?: TextOptions['onEncoding'],
): AsyncGenerator<Buffer> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let isMac: boolean | undefined;
  for await (const bytes of source) {
    // ASCII reads the same in UTF-8 and Windows-1252, so the choice waits for another byte.
    if (decoder === undefined && (!isAscii(bytes) || bytes.includes(0))) {
      decoder = new TextDecoder(encodingOf(bytes));
      if (decoder.encoding !== 'utf-8') onEncoding?.(decoder.encoding);
    }
    const chunk = decoder ? Buffer.from(decoder.decode(bytes, { stream: true })) : bytes;
    if (isMac === undefined) refuseBinary(path, chunk.toString('latin1', 0, START_BYTES));
    isMac ??= hasMacLines(chunk);
    yield isMac ? withNewlines(chunk) : chunk;
  }
}

function refuseBinary(path: string, start: string): void {
  if (!BINARY.test(start)) return;
  const [found, hint] = start.includes('\x1b[')
    ? ["a terminal's colour codes", 'Export it again without colours.']
    : ['binary data', 'Check that the right file was named.'];
  throw new NbosError('file-corrupt', `${path}: ${found}; expected text`, hint);
}

/** Names are too short to tell code pages apart: chardet takes "søren" for Central European. */
function encodingOf(bytes: Buffer): string {
  const telling = bytes.findIndex((byte) => byte === 0 || byte > 0x7f);
  const from = telling - (telling % 2);
  const match = analyse(bytes.subarray(from, from + SAMPLE_BYTES)).find(
    ({ name, confidence }) => UNICODE.includes(name) && confidence >= MIN_CONFIDENCE,
  );
  return match?.name ?? 'windows-1252';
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
