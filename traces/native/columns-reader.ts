import { createHash } from 'node:crypto';
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { resourceVector } from '../../core/state/resources.ts';
import {
  COLUMNS_MAGIC,
  COLUMNS_VERSION,
  type ColumnsHeader,
  PREFIX_BYTES,
} from './columns-file-format.ts';
import type { Trace } from './trace.ts';

const READ_BYTES = 16 << 20;
/** Largest accepted size of the JSON header in columns.bin. A larger size means corruption. */
const MAX_HEADER_BYTES = 1 << 30;

export type TraceColumns = Omit<Trace, 'name' | 'source' | 'licence' | 'originMs'>;

/**
 * Reads a trace's columns.bin. The returned arrays are views of one buffer. The returned `hash` is
 * computed from the bytes read, so that the caller can detect a damaged or outdated file.
 * @throws NbosError file-corrupt, format-version
 */
export function readColumnsFile(
  path: string,
  onProgress?: (doneBytes: number, totalBytes: number) => void,
): TraceColumns {
  const fd = openSync(path, 'r');
  try {
    const size = fstatSync(fd).size;
    const buffer = new ArrayBuffer(size);
    const all = new Uint8Array(buffer);
    const hash = createHash('sha256');
    for (let at = 0; at < size;) {
      const read = readSync(fd, all, at, Math.min(READ_BYTES, size - at), at);
      if (read === 0) corrupt(path, 'it ends early');
      const from = Math.max(at, PREFIX_BYTES);
      at += read;
      if (at > from) hash.update(all.subarray(from, at));
      onProgress?.(at, size);
    }
    return { ...view(path, buffer), hash: hash.digest('hex') };
  } finally {
    closeSync(fd);
  }
}

function view(path: string, buffer: ArrayBuffer): Omit<TraceColumns, 'hash'> {
  const start = Buffer.from(buffer);
  if (start.length < PREFIX_BYTES || start.toString('latin1', 0, 8) !== COLUMNS_MAGIC)
    corrupt(path, 'it is not a columns file');
  const version = start.readUInt32LE(8);
  if (version !== COLUMNS_VERSION)
    throw new NbosError(
      'format-version',
      `${path}: version ${version} of the columns file; this program reads ${COLUMNS_VERSION}`,
      'Update NotebookOS, or delete the file: the CSV files beside it are read instead.',
    );
  const length = start.readUInt32LE(12);
  if (length > MAX_HEADER_BYTES || PREFIX_BYTES + length > start.length)
    corrupt(path, 'its header is longer than the file');
  if (length % 8 !== 0) corrupt(path, 'its columns are not aligned');
  const header = parseHeader(path, start.toString('utf8', PREFIX_BYTES, PREFIX_BYTES + length));
  let offset = PREFIX_BYTES + length;
  type Maker<A> = { new (b: ArrayBuffer, o: number, n: number): A; BYTES_PER_ELEMENT: number };
  const take = <A>(make: Maker<A>, count: number): A => {
    const from = offset;
    offset += make.BYTES_PER_ELEMENT * count;
    if (offset > buffer.byteLength) corrupt(path, 'its columns are cut off');
    return new make(buffer, from, count);
  };
  const s = header.sessions;
  const c = header.cells;
  const [startMs, endMs] = [take(Float64Array, s), take(Float64Array, s)];
  const [submitMs, durationMs] = [take(Float64Array, c), take(Float64Array, c)];
  const stateBytes = take(Float64Array, c);
  const [shape, user] = [take(Uint32Array, s), take(Uint32Array, s)];
  const firstCell = take(Uint32Array, s + 1);
  const cellShape = take(Uint32Array, c);
  const gpuType = take(Uint16Array, s);
  const [model, dataset] = [take(Uint16Array, c), take(Uint16Array, c)];
  const utilizationPct = take(Uint8Array, c);
  if (offset !== buffer.byteLength) corrupt(path, 'bytes follow its last column');
  return {
    endMs: header.endMs,
    shapes: header.shapes.map(([cpu, memory, gpu, vram]) => resourceVector(cpu, memory, gpu, vram)),
    gpuTypes: header.gpuTypes,
    users: header.users,
    models: header.models,
    datasets: header.datasets,
    sessions: {
      count: s,
      ids: header.ids,
      startMs,
      endMs,
      shape,
      gpuType,
      user,
      firstCell,
      gpuMemoryMb: header.gpuMemoryMb,
      partition: header.partition,
    },
    cells: {
      count: c,
      submitMs,
      durationMs,
      shape: cellShape,
      utilizationPct,
      model,
      dataset,
      stateBytes,
      jobs: header.jobs,
      priority: header.priority,
      dueInMs: header.dueInMs,
      hostCount: header.hostCount,
      estimateMs: header.estimateMs,
      recordedWaitMs: header.recordedWaitMs,
    },
  };
}

function parseHeader(path: string, text: string): ColumnsHeader {
  let header: Partial<ColumnsHeader>;
  try {
    header = JSON.parse(text) as Partial<ColumnsHeader>;
  } catch {
    corrupt(path, 'its header is not JSON');
  }
  const { sessions = -1, cells = -1, ids, shapes } = header ?? {};
  const hasShapes = Array.isArray(shapes) && shapes.every(Array.isArray);
  if (!hasShapes || !Number.isInteger(cells) || cells < 0 || ids?.length !== sessions)
    corrupt(path, 'its header contradicts itself');
  return header as ColumnsHeader;
}

function corrupt(path: string, why: string): never {
  throw new NbosError(
    'file-corrupt',
    `${path}: ${why}`,
    'Delete it: the CSV files beside it are read instead.',
  );
}
