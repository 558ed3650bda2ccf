import type { Readable } from 'node:stream';
import { ReadableStream } from 'node:stream/web';
import { createGunzip } from 'node:zlib';
import type { Entry, ZipFile } from 'yauzl';
import { NbosError } from '../../core/errors.ts';

const CHUNK_BYTES = 1 << 20;

/** Four bytes of zstd can stand for 128 KiB, so a slice of this size unpacks to at most 32 MiB. */
const ZSTD_SLICE_BYTES = 1 << 10;
/** The most memory that zstd data may ask its reader for, as in the `zstd` program. */
const MAX_ZSTD_WINDOW_BYTES = 1 << 27;

type Bytes = AsyncIterable<Uint8Array>;

/** A compression or archive format: how to detect it, and how to read or unpack it. */
export interface CompressionFormat {
  readonly name: string;
  /** file name extension of the compression format, such as '.gz' */
  readonly ending: string;
  /** the bytes with which every file of this compression format starts, as latin1 text */
  readonly magic: string;
  readonly unpack?: (packed: Readable, path: string) => Bytes;
  /** shell command that the user can run to unpack a format that this program cannot read */
  readonly command?: string;
}

/** The recognized compression and archive formats. Third-party decompressors load on first use. */
export const COMPRESSION_FORMATS: readonly CompressionFormat[] = [
  { name: 'gzip', ending: '.gz', magic: '\x1f\x8b', unpack: gunzip },
  { name: 'zip', ending: '.zip', magic: 'PK\x03\x04', unpack: (_, path) => unzip(path) },
  { name: 'xz', ending: '.xz', magic: '\xfd7zXZ\0', unpack: unxz },
  { name: 'zstd', ending: '.zst', magic: '\x28\xb5\x2f\xfd', unpack: unzstd },
  { name: 'bzip2', ending: '.bz2', magic: 'BZh', command: 'bunzip2 FILE' },
  { name: '7-Zip', ending: '.7z', magic: '7z\xbc\xaf\x27\x1c', command: '7z x FILE' },
  { name: 'rar', ending: '.rar', magic: 'Rar!', command: 'unrar x FILE' },
];

/** How many bytes to read from the start of a file to detect its compression format. */
export const MAGIC_BYTE_COUNT = 8;

export function detectCompression(start: Buffer): CompressionFormat | undefined {
  const text = start.toString('latin1');
  return COMPRESSION_FORMATS.find(({ magic }) => text.startsWith(magic));
}

function gunzip(packed: Readable): Bytes {
  const gunzipped = createGunzip({ chunkSize: CHUNK_BYTES });
  packed.on('error', (error) => gunzipped.destroy(error));
  return packed.pipe(gunzipped);
}

async function* unxz(packed: Readable): AsyncGenerator<Uint8Array> {
  const { XzReadableStream } = (await import('xz-decompress')).default;
  const source = ReadableStream.from(packed) as unknown as globalThis.ReadableStream<Uint8Array>;
  yield* new XzReadableStream(source) as unknown as Bytes;
}

async function* unzstd(packed: Readable, path: string): AsyncGenerator<Uint8Array> {
  const { Decompress } = await import('fzstd');
  const ready: Uint8Array[] = [];
  let ended = false;
  const stream = new Decompress((chunk, isLast) => {
    ready.push(chunk);
    ended ||= isLast === true;
  });
  let isFirst = true;
  for await (const chunk of packed as AsyncIterable<Buffer>) {
    if (isFirst && zstdWindowBytes(chunk) > MAX_ZSTD_WINDOW_BYTES)
      throw new NbosError(
        'file-corrupt',
        `${path}: its zstd window is larger than ${MAX_ZSTD_WINDOW_BYTES >> 20} MiB`,
        `Unpack it first: zstd -d --long=31 ${path}`,
      );
    isFirst = false;
    // The decompressor unpacks all that it is given before it returns.
    for (let at = 0; at < chunk.length; at += ZSTD_SLICE_BYTES) {
      stream.push(chunk.subarray(at, at + ZSTD_SLICE_BYTES));
      yield* ready.splice(0);
    }
  }
  stream.push(new Uint8Array(0), true);
  yield* ready;
  if (!ended)
    throw new NbosError('file-corrupt', `${path}: damaged zstd data: it ends in the middle`);
}

/** The window size in a zstd frame header (RFC 8878, 3.1.1.1), which fzstd allocates unchecked. */
function zstdWindowBytes(frame: Buffer): number {
  const [, , , , flags = 0, window = 0] = frame;
  const isSingleSegment = (flags & 0x20) !== 0;
  if (!isSingleSegment) return 2 ** (10 + (window >> 3)) * (1 + (window & 7) / 8);
  // A single segment's window is its whole content, whose size follows the dictionary's id.
  const at = 5 + [0, 1, 2, 4][flags & 3]!;
  return frame
    .subarray(at, at + (1 << (flags >> 6)))
    .reduceRight((sum, byte) => sum * 256 + byte, 0);
}

/** Yields the decompressed bytes of the only file in a zip archive. */
async function* unzip(path: string): AsyncGenerator<Uint8Array> {
  const { openPromise } = await import('yauzl');
  const archive = await openPromise(path, { autoClose: false });
  try {
    yield* await archive.openReadStreamPromise(await onlyFile(path, archive));
  } finally {
    archive.close();
  }
}

async function onlyFile(path: string, archive: ZipFile): Promise<Entry> {
  const files: Entry[] = [];
  for await (const entry of archive.eachEntry()) {
    const isFile = !entry.fileName.endsWith('/') && !entry.fileName.startsWith('__MACOSX/');
    if (isFile) files.push(entry);
  }
  const names = files.map(({ fileName }) => fileName);
  if (names.includes('[Content_Types].xml'))
    throw new NbosError(
      'file-corrupt',
      `${path} is a spreadsheet workbook`,
      'Save its sheet as CSV there.',
    );
  const [file, ...others] = files;
  if (file === undefined || others.length > 0)
    throw new NbosError(
      'file-corrupt',
      `${path} holds ${names.length} files: ${names.slice(0, 5).join(', ')}`,
      `Unpack it with "unzip ${path}" and name one of them.`,
    );
  return file;
}
