import { isUtf8 } from 'node:buffer';

/**
 * Linux allows file names that are not UTF-8, as from an archive made on Windows. As in Python,
 * such a name is kept in a string with a lone surrogate for each byte above 127.
 */

const OFFSET = 0xdc00;
const ESCAPED = /([\udc80-\udcff])/u;

export function decodeFileName(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  return String.fromCharCode(...Array.from(bytes, (byte) => (byte < 128 ? byte : OFFSET + byte)));
}

/** The form of a path that node:fs takes. */
export function toFsPath(path: string): string | Buffer {
  if (!ESCAPED.test(path)) return path;
  const bytesOf = (part: string, at: number): Buffer =>
    at % 2 === 0 ? Buffer.from(part) : Buffer.of(part.charCodeAt(0) - OFFSET);
  return Buffer.concat(path.split(ESCAPED).map(bytesOf));
}
