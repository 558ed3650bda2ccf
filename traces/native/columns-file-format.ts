import type { Trace } from './trace.ts';

export const COLUMNS_MAGIC = 'NBOSCOLS';
export const COLUMNS_VERSION = 1;
/**
 * Size of the file's prefix: the magic string (8 bytes), version (4) and JSON header length (4).
 */
export const PREFIX_BYTES = 16;

/** The JSON header of columns.bin: the trace's data that is not stored in typed arrays. */
export interface ColumnsHeader {
  readonly endMs: number;
  readonly sessions: number;
  readonly cells: number;
  readonly shapes: readonly (readonly [number, number, number, number])[];
  readonly gpuTypes: readonly string[];
  readonly users: readonly string[];
  readonly models: readonly string[];
  readonly datasets: readonly string[];
  readonly ids: readonly string[];
  readonly jobs?: readonly string[] | undefined;
  readonly priority?: readonly number[] | undefined;
  readonly dueInMs?: readonly number[] | undefined;
  readonly gpuMemoryMb?: readonly number[] | undefined;
  readonly partition?: readonly string[] | undefined;
  readonly hostCount?: readonly number[] | undefined;
  readonly estimateMs?: readonly number[] | undefined;
  readonly recordedWaitMs?: readonly number[] | undefined;
}

type Hashed = Omit<Trace, 'hash' | 'originMs'>;

function headerBytes(trace: Hashed): Buffer {
  const header: ColumnsHeader = {
    endMs: trace.endMs,
    sessions: trace.sessions.count,
    cells: trace.cells.count,
    shapes: trace.shapes.map((v) => [v.cpuMillis, v.memoryMb, v.gpuMillis, v.vramMb]),
    gpuTypes: trace.gpuTypes,
    users: trace.users,
    models: trace.models,
    datasets: trace.datasets,
    ids: trace.sessions.ids,
    jobs: trace.cells.jobs,
    priority: trace.cells.priority,
    dueInMs: trace.cells.dueInMs,
    gpuMemoryMb: trace.sessions.gpuMemoryMb,
    partition: trace.sessions.partition,
    hostCount: trace.cells.hostCount,
    estimateMs: trace.cells.estimateMs,
    recordedWaitMs: trace.cells.recordedWaitMs,
  };
  const text = Buffer.from(JSON.stringify(header));
  // Pad to a multiple of 8, so that Float64Array views can use the buffer without copying.
  return Buffer.concat([text, Buffer.alloc((8 - (text.length % 8)) % 8, ' ')]);
}

/**
 * A trace's typed arrays in the order in which columns.bin stores them. Arrays with larger elements
 * come first, so that every array starts at an aligned offset.
 */
function columnsOf({ sessions, cells }: Pick<Trace, 'sessions' | 'cells'>) {
  return [
    sessions.startMs,
    sessions.endMs,
    cells.submitMs,
    cells.durationMs,
    cells.stateBytes,
    sessions.shape,
    sessions.user,
    sessions.firstCell,
    cells.shape,
    sessions.gpuType,
    cells.model,
    cells.dataset,
    cells.utilizationPct,
  ];
}

/** The parts of the binary columns file of a trace, in order. All numbers are little-endian. */
export function* columnsFileParts(trace: Hashed): Generator<Uint8Array> {
  const header = headerBytes(trace);
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.write(COLUMNS_MAGIC, 'latin1');
  prefix.writeUInt32LE(COLUMNS_VERSION, 8);
  prefix.writeUInt32LE(header.length, 12);
  yield prefix;
  yield header;
  for (const column of columnsOf(trace))
    yield new Uint8Array(column.buffer, column.byteOffset, column.byteLength);
}

/**
 * SHA-256 (hex) over the header and the columns: the binary file without its first 16 bytes. It is
 * '' in a browser, which has no synchronous hash function and stores no trace.
 */
export function traceHash(trace: Hashed): string {
  const hash = globalThis.process?.getBuiltinModule('node:crypto').createHash('sha256');
  if (hash === undefined) return '';
  let prefix = true;
  for (const part of columnsFileParts(trace)) {
    if (!prefix) hash.update(part);
    prefix = false;
  }
  return hash.digest('hex');
}
