import { closeSync, constants, fstatSync, openSync, read, readSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { NbosError } from '../../../core/errors.ts';
import { hasTooManyValues, parseObject } from '../../jupyter/fields.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import type { Blob, Delta } from '../../log/entries.ts';
import { isDelta } from '../../log/entry-shapes.ts';
import { parseInTurns } from '../../log/json-in-turns.ts';
import { isDuration } from '../../log/value-checks.ts';
import { KERNEL_LIMITS } from './limits.ts';
import { type BlobFolders, takeBlobs } from './spooled-blobs.ts';

/** A file up to this size is read at once: waiting for a thread would take longer. */
const AT_ONCE_BYTES = 128 * 1024;
const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = constants;
const RECORD_FORMAT = 1;

/** What the helper wrote down of a cell. */
export interface PickedRecord {
  /** null when it could not say what changed */
  delta: Delta | null;
  error: string;
  /** unchecked CudaFacts; undefined until the process has loaded CUDA */
  gpu?: unknown;
  captureMs: number;
}

/**
 * Takes a record out of the spool: its large buffers go to the blob directory, then the record is
 * removed. A record comes from a process that runs a user's code, so nothing in it is
 * believed but its shape; names of files are checked. Throws `kernel-failed` for a damaged one.
 */
export async function pickRecord(
  folders: BlobFolders,
  name: string,
  mostBytes = KERNEL_LIMITS.recordBytes,
): Promise<PickedRecord | undefined> {
  const file = join(folders.spool, `${name}.json`);
  const text = await contentOf(file, mostBytes);
  if (text === undefined) return undefined;
  const record = await takeRecord(folders, text, file);
  rmSync(file, { force: true });
  return record;
}

/** A record in its text: what it names in the spool goes to the blob directory. */
export async function takeRecord(
  folders: BlobFolders,
  text: string,
  place: string,
): Promise<PickedRecord> {
  const record = await parseRecord(text, place);
  if (record.delta !== null) {
    const outside = record.delta.units
      .flatMap((unit) => [unit.skeleton, ...unit.buffers])
      .filter((blob) => blob.inline === undefined);
    await takeBlobs(folders, outside);
  }
  return record;
}

const IN_REPLY = Buffer.from('"nbos_record":');

/** The reply as the kernel alone would have sent it, and the record that came in it, if any. */
export function splitReply(
  reply: JupyterMessage,
  mostBytes: number,
): { reply: JupyterMessage; text?: string } {
  const { content } = reply;
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  // Nothing that takes long is done on the loop: whoever sends so much goes without its record.
  if (bytes.length > mostBytes || !bytes.includes(IN_REPLY)) return { reply };
  const fields = parseObject(content);
  const text = fields?.['nbos_record'];
  if (fields === undefined || typeof text !== 'string') return { reply };
  delete fields['nbos_record'];
  return { reply: { ...reply, content: bytesOf(JSON.stringify(fields)) }, text };
}

const readLater = promisify(read);

/** Nothing but a plain file is read: whoever runs in the process may put anything there. */
async function contentOf(file: string, mostBytes: number): Promise<string | undefined> {
  let handle: number;
  try {
    handle = openSync(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  } catch {
    return undefined;
  }
  try {
    const found = fstatSync(handle);
    if (!found.isFile()) throw damaged(file, 'it is no file');
    if (found.size > mostBytes)
      throw damaged(file, `it has ${found.size} bytes, at most ${mostBytes} are taken`);
    // It may grow meanwhile: no more is read than was there.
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

async function parseRecord(text: string, file: string): Promise<PickedRecord> {
  if (hasTooManyValues(Buffer.from(text))) throw damaged(file, 'it has too many values');
  let record: Partial<PickedRecord> & { v?: number };
  try {
    record = (await parseInTurns(text)) as typeof record;
  } catch {
    throw damaged(file, 'it is not JSON');
  }
  if (record.v !== RECORD_FORMAT) throw damaged(file, `its format is ${String(record.v)}`);
  const { delta = null, error = '', gpu, captureMs = 0 } = record;
  if (delta !== null && !isDelta(delta)) throw damaged(file, 'its delta is not one');
  const took = isDuration(captureMs) ? captureMs : 0;
  return {
    delta: delta && knownFields(delta),
    error: String(error),
    ...(gpu === undefined ? {} : { gpu }),
    captureMs: took,
  };
}

/** User code can forge fields of any depth, which all replicas would keep and write again. */
function knownFields({ units, dropped, unreplicated, pinned, stateBytes }: Delta): Delta {
  const blobOf = ({ hash, bytes, mac, inline }: Blob): Blob =>
    inline === undefined ? { hash, bytes, mac } : { hash, bytes, mac, inline };
  return {
    units: units.map(({ id, version, kind, names, skeleton, buffers }) => {
      return { id, version, kind, names, skeleton: blobOf(skeleton), buffers: buffers.map(blobOf) };
    }),
    dropped,
    unreplicated: unreplicated.map(({ name, reason, isGone }) =>
      typeof isGone === 'boolean' ? { name, reason, isGone } : { name, reason },
    ),
    pinned,
    stateBytes,
  };
}

function damaged(file: string, reason: string): NbosError {
  return new NbosError('kernel-failed', `${file}: a record of the helper: ${reason}`);
}

/** A name that the helper gave a record, which becomes part of a path. */
export function isRecordName(name: string): boolean {
  return /^[\w-]{1,100}$/.test(name);
}
