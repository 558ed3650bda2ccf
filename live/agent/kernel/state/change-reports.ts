import { closeSync, constants, fstatSync, openSync, read, readSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { NbosError } from '../../../../core/errors.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { hasTooManyValues, parseObject } from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { parseInChunks } from '../../../protocol/log/chunked-json.ts';
import type { Blob, Delta } from '../../../protocol/log/entries.ts';
import { isDelta } from '../../../protocol/log/entry-validation.ts';
import { pickPinFields } from '../../../protocol/log/reasons-to-keep-process.ts';
import { isArrayOf, isCount, isDuration, isText } from '../../../protocol/log/type-guards.ts';
import {
  type HelperProcessFacts,
  parseProcessFacts,
} from '../../../protocol/wire/helper-process-report.ts';
import { KERNEL_LIMITS } from '../limits.ts';
import { type BlobSpoolFolders, moveSpooledBlobs } from './spooled-blobs.ts';

/** Files up to this size are read synchronously, which is faster than using a thread. */
const AT_ONCE_BYTES = 128 * 1024;
const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
const RECORD_FORMAT = 1;

/** The Python helper's report of which variables a cell has changed, after parsing. */
export interface ParsedChangeReport extends HelperProcessFacts {
  /** The changes to the kernel's variables. Null if the Python helper could not determine them. */
  delta: Delta | null;
  error: string;
  /** The free disk space with which the helper could save more than it has. */
  unwrittenBytes?: number;
  /** The process's CUDA state as unvalidated CudaStatus. Undefined until it has loaded CUDA. */
  gpu?: unknown;
  /**
   * Ids of the units (groups of variables) to verify again, because the cell may have changed their
   * objects without changing their pickled bytes.
   */
  rechecks?: readonly string[];
  captureMs: number;
}

/**
 * Reads and deletes a record (the Python helper's report of changed variables) in the spool
 * directory, and moves its blobs to the blob directory. The record's shape and file names are
 * validated, because its process runs user code. Throws `kernel-failed` for a damaged record.
 */
export async function consumeChangeReportFile(
  folders: BlobSpoolFolders,
  name: string,
  maxBytes = KERNEL_LIMITS.recordBytes,
): Promise<ParsedChangeReport | undefined> {
  const file = join(folders.spool, `${name}.json`);
  const text = await contentOf(file, maxBytes);
  if (text === undefined) return undefined;
  const record = await ingestChangeReport(folders, text, file);
  rmSync(file, { force: true });
  return record;
}

/**
 * Parses the Python helper's report of changed variables, and moves the blobs that the report names
 * from the spool to the host's blob directory.
 */
export async function ingestChangeReport(
  folders: BlobSpoolFolders,
  text: string,
  place: string,
): Promise<ParsedChangeReport> {
  const record = await parseRecord(text, place);
  if (record.delta !== null) {
    const outside = record.delta.units
      .flatMap((unit) => [unit.skeleton, ...unit.buffers])
      .filter((blob) => blob.inline === undefined);
    await moveSpooledBlobs(folders, outside);
  }
  return record;
}

const IN_REPLY = Buffer.from('"nbos_record":');

/** Separates the Python helper's report of changed variables, if any, from an execute_reply. */
export function splitOffChangeReport(
  reply: JupyterMessage,
  maxBytes: number,
): { reply: JupyterMessage; text?: string } {
  const { content } = reply;
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  // Do not extract the changes from an oversized reply: parsing it would block the event loop.
  if (bytes.length > maxBytes || !bytes.includes(IN_REPLY)) return { reply };
  const fields = parseObject(content);
  const text = fields?.['nbos_record'];
  if (fields === undefined || typeof text !== 'string') return { reply };
  delete fields['nbos_record'];
  return { reply: { ...reply, content: encodeUtf8(JSON.stringify(fields)) }, text };
}

const readLater = promisify(read);

/** Reads only regular files, because user code can put anything in the spool. */
async function contentOf(file: string, maxBytes: number): Promise<string | undefined> {
  let handle: number;
  try {
    handle = openSync(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  } catch {
    return undefined;
  }
  try {
    const found = fstatSync(handle);
    if (!found.isFile()) throw damaged(file, 'it is no file');
    if (found.size > maxBytes)
      throw damaged(file, `it has ${found.size} bytes, at most ${maxBytes} are taken`);
    // The file may grow meanwhile, so read only the size that was checked.
    const bytes = Buffer.allocUnsafe(found.size);
    const isSmall = found.size <= AT_ONCE_BYTES;
    const count = isSmall
      ? readSync(handle, bytes, 0, found.size, 0)
      : (await readLater(handle, bytes, 0, found.size, 0)).bytesRead;
    return bytes.toString('utf8', 0, count);
  } finally {
    closeSync(handle);
  }
}

async function parseRecord(text: string, file: string): Promise<ParsedChangeReport> {
  if (hasTooManyValues(Buffer.from(text))) throw damaged(file, 'it has too many values');
  let record: Partial<ParsedChangeReport> & { v?: number };
  try {
    record = (await parseInChunks(text)) as typeof record;
  } catch {
    throw damaged(file, 'it is not JSON');
  }
  if (record.v !== RECORD_FORMAT) throw damaged(file, `its format is ${String(record.v)}`);
  const { delta = null, error = '', gpu, rechecks, captureMs = 0 } = record;
  if (delta !== null && !isDelta(delta)) throw damaged(file, 'its delta is not one');
  const took = isDuration(captureMs) ? captureMs : 0;
  return {
    delta: delta && knownFields(delta),
    error: String(error),
    ...(isCount(record.unwrittenBytes) && { unwrittenBytes: record.unwrittenBytes }),
    ...(gpu === undefined ? {} : { gpu }),
    ...parseProcessFacts(record),
    ...(isArrayOf(rechecks, isText) && { rechecks: rechecks as string[] }),
    captureMs: took,
  };
}

/** Drops unknown fields. User code could forge huge ones, which all replicas would then store. */
function knownFields(delta: Delta): Delta {
  const { units, dropped, unreplicated, stateBytes } = delta;
  const blobOf = ({ hash, bytes, mac, inline }: Blob): Blob =>
    inline === undefined ? { hash, bytes, mac } : { hash, bytes, mac, inline };
  return {
    units: units.map(({ id, version, kind, names, skeleton, buffers, writes, values }) => {
      return {
        id,
        version,
        kind,
        names,
        skeleton: blobOf(skeleton),
        buffers: buffers.map(blobOf),
        ...(writes && { writes }),
        ...(values && { values }),
      };
    }),
    dropped,
    unreplicated: unreplicated.map(({ name, reason, isGone, isExcluded }) => ({
      name,
      reason,
      ...(typeof isGone === 'boolean' && { isGone }),
      ...(isExcluded === true && { isExcluded }),
    })),
    ...pickPinFields(delta),
    stateBytes,
  };
}

function damaged(file: string, reason: string): NbosError {
  return new NbosError('kernel-failed', `${file}: a record of the helper: ${reason}`);
}

/** Whether the name that the Python helper gave a report of changes is safe to use in a path. */
export function isSafeReportName(name: string): boolean {
  return /^[\w-]{1,100}$/.test(name);
}
