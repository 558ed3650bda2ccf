import type { Readable, Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import type { Entry, ZipFile } from 'yauzl';
import { NbosError } from '../../core/errors.ts';

const CHUNK_BYTES = 1 << 20;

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

function through(packed: Readable, decompressor: Transform): Bytes {
  packed.on('error', (error) => decompressor.destroy(error));
  return packed.pipe(decompressor);
}

function gunzip(packed: Readable): Bytes {
  return through(packed, createGunzip({ chunkSize: CHUNK_BYTES }));
}

async function* unxz(packed: Readable): AsyncGenerator<Uint8Array> {
  const { XzReadableStream } = (await import('xz-decompress')).default;
  yield* new XzReadableStream(ReadableStream.from(packed));
}

async function* unzstd(packed: Readable, path: string): AsyncGenerator<Uint8Array> {
  try {
    yield* through(packed, createZstdDecompress({ chunkSize: CHUNK_BYTES }));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ZSTD_error_frameParameter_windowTooLarge')
      throw error;
    // This is the default limit of the zstd library, and of the `zstd` program.
    throw new NbosError(
      'file-corrupt',
      `${path}: its zstd window is larger than 128 MiB`,
      `Unpack it first: zstd -d --long=31 ${path}`,
    );
  }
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
