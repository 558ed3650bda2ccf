import type { Readable } from 'node:stream';
import { ReadableStream } from 'node:stream/web';
import { createGunzip } from 'node:zlib';
import type { Entry, ZipFile } from 'yauzl';
import { NbosError } from '../../core/errors.ts';

const CHUNK_BYTES = 1 << 20;

type Bytes = AsyncIterable<Uint8Array>;

/** A compression or archive format: how to detect it, and how to read or unpack it. */
export interface Packing {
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
export const PACKINGS: readonly Packing[] = [
  { name: 'gzip', ending: '.gz', magic: '\x1f\x8b', unpack: gunzip },
  { name: 'zip', ending: '.zip', magic: 'PK\x03\x04', unpack: (_, path) => unzip(path) },
  { name: 'xz', ending: '.xz', magic: '\xfd7zXZ\0', unpack: unxz },
  { name: 'zstd', ending: '.zst', magic: '\x28\xb5\x2f\xfd', unpack: unzstd },
  { name: 'bzip2', ending: '.bz2', magic: 'BZh', command: 'bunzip2 FILE' },
  { name: '7-Zip', ending: '.7z', magic: '7z\xbc\xaf\x27\x1c', command: '7z x FILE' },
  { name: 'rar', ending: '.rar', magic: 'Rar!', command: 'unrar x FILE' },
];

/** How many bytes to read from the start of a file to detect its compression format. */
export const MAGIC_BYTES = 8;

export function packingOf(start: Buffer): Packing | undefined {
  const text = start.toString('latin1');
  return PACKINGS.find(({ magic }) => text.startsWith(magic));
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
  for await (const chunk of packed) {
    stream.push(chunk as Uint8Array);
    yield* ready.splice(0);
  }
  stream.push(new Uint8Array(0), true);
  yield* ready;
  if (!ended)
    throw new NbosError('file-corrupt', `${path}: damaged zstd data: it ends in the middle`);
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
