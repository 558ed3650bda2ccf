import { createReadStream, statSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { rejectNonTraceFile } from './non-trace-files.ts';
import { systemErrorText } from './output.ts';
import {
  COMPRESSION_FORMATS,
  type CompressionFormat,
  detectCompression,
  MAGIC_BYTE_COUNT,
} from './unpack.ts';

const CHUNK_BYTES = 1 << 20;
/** A compressed file may unpack to this many times its size, and always to MIN_UNPACKED_LIMIT. */
const MAX_EXPANSION = 500;
const MIN_UNPACKED_LIMIT = 128e6;

/** Reports bytes read and total bytes, measured on disk (before decompression). */
export type OnProgress = (doneBytes: number, totalBytes: number) => void;

export type PathKind = 'file' | 'folder';

/**
 * Tells whether `path` is a file or a folder.
 * @throws NbosError file-not-found
 */
export function pathKindOf(path: string): PathKind {
  try {
    const stat = statSync(path);
    return stat.isDirectory() ? 'folder' : 'file';
  } catch (error) {
    throw notFound(path, error);
  }
}

function notFound(path: string, error: unknown): NbosError {
  const reason =
    (error as NodeJS.ErrnoException).code === 'ENOENT'
      ? 'it does not exist'
      : systemErrorText(error);
  return new NbosError('file-not-found', `${path}: ${reason}`, 'Check the path.');
}

/**
 * Reads a file in chunks, decompressing it if its first bytes show a compressed format. `onBytes`
 * sees each chunk before it is yielded.
 * @throws NbosError file-not-found; file-corrupt if compressed data is damaged, truncated or
 * unsupported, if the extension wrongly claims compression, or for a known non-trace file type
 */
export async function* readBytes(
  path: string,
  onProgress?: OnProgress,
  onBytes?: (bytes: Uint8Array) => void,
): AsyncGenerator<Buffer> {
  if (pathKindOf(path) === 'folder')
    throw new NbosError('file-not-found', `${path} is a folder`, 'Name a file in it.');
  const total = statSync(path).size;
  const packing = await packingAt(path, total);
  const file = createReadStream(path, { highWaterMark: CHUNK_BYTES });
  if (onProgress) file.on('data', () => onProgress(file.bytesRead, total));
  file.pause();
  const maxBytes = Math.max(MIN_UNPACKED_LIMIT, MAX_EXPANSION * total);
  let unpackedBytes = 0;
  try {
    for await (const bytes of packing?.unpack?.(file, path) ?? file) {
      const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
      if (unpackedBytes === 0) rejectNonTraceFile(path, chunk);
      unpackedBytes += chunk.length;
      if (packing !== undefined && unpackedBytes > maxBytes)
        throw new NbosError(
          'file-corrupt',
          `${path}: its ${packing.name} data unpacks to more than ${MAX_EXPANSION} times its size`,
          'If that is right, unpack the file and name the result.',
        );
      onBytes?.(chunk);
      yield chunk;
    }
  } catch (error) {
    if (error instanceof NbosError) throw error;
    if (packing === undefined || file.errored) throw notFound(path, error);
    const { code, message } = error as NodeJS.ErrnoException;
    const what = code === 'Z_BUF_ERROR' ? 'it ends in the middle' : message;
    throw new NbosError(
      'file-corrupt',
      `${path}: damaged ${packing.name} data: ${what}`,
      'Get it again.',
    );
  } finally {
    file.destroy();
  }
}

async function packingAt(path: string, size: number): Promise<CompressionFormat | undefined> {
  const start: Buffer[] = [];
  const end = MAGIC_BYTE_COUNT - 1;
  for await (const chunk of createReadStream(path, { end })) start.push(chunk as Buffer);
  const packing = detectCompression(Buffer.concat(start));
  const named = COMPRESSION_FORMATS.find(({ ending }) => path.endsWith(ending));
  if (named !== undefined && packing === undefined)
    throw new NbosError(
      'file-corrupt',
      size === 0 ? `${path} is empty` : `${path} is not ${named.name} data`,
      'Get the file again, or rename it if it is not packed.',
    );
  if (packing?.command !== undefined)
    throw new NbosError(
      'file-corrupt',
      `${path} is packed with ${packing.name}, which is not read`,
      `Unpack it first: ${packing.command.replace('FILE', path)}`,
    );
  return packing;
}

/** Total size on disk of those `paths` that exist. */
function sizeOf(paths: readonly string[]): number {
  return paths.reduce(
    (sum, path) => sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0),
    0,
  );
}

/** Combines the progress of files that are read in sequence into one overall progress. */
export function combineFileProgress(
  paths: readonly string[],
  onProgress: OnProgress | undefined,
): (path: string) => OnProgress | undefined {
  if (onProgress === undefined) return () => undefined;
  const total = sizeOf(paths);
  return (path) => {
    const before = sizeOf(paths.slice(0, paths.indexOf(path)));
    return (done) => onProgress(before + done, total);
  };
}
