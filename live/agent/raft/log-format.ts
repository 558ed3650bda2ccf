import { NbosError } from '../../../core/errors.ts';
import type { RaftEntry, RaftSnapshot } from '../../../core/raft/index.ts';
import { encodedPayload } from '../../protocol/wire/raft-frames.ts';

/**
 * Keys: i/KERNEL identity, h/KERNEL hard state, s/KERNEL snapshot, e/KERNEL/INDEX entries with the
 * index in 16 digits, so that they lie in order. Values: JSON; entries and snapshots are a line of
 * JSON followed by the payload's bytes.
 */

/** The LevelDB keys under which one kernel's Raft log is stored. */
export interface RaftGroupDbKeys {
  identity: string;
  hardState: string;
  snapshot: string;
  entry(index: number): string;
}

export function groupKeysOf(kernel: string): RaftGroupDbKeys {
  return {
    identity: `i/${kernel}`,
    hardState: `h/${kernel}`,
    snapshot: `s/${kernel}`,
    entry: (index) => `e/${kernel}/${String(index).padStart(16, '0')}`,
  };
}

/** The key range of all entries of a kernel. */
export function entryKeyRange(kernel: string): { gte: string; lt: string } {
  return { gte: `e/${kernel}/`, lt: `e/${kernel}0` };
}

export function kernelIdOfKey(identityKey: string): string {
  return identityKey.slice(2);
}

export function encodeStoredEntry(entry: RaftEntry): Buffer {
  const { data, ...head } = entry;
  return withPayload(head, data);
}

export function encodeStoredSnapshot(snapshot: RaftSnapshot): Buffer {
  const { data, ...head } = snapshot;
  return withPayload(head, data);
}

/**
 * Decodes a stored log entry. Throws `log-corrupt`, with `where` as the location in its message.
 */
export function decodeStoredEntry(value: Buffer, key: string, where: string): RaftEntry {
  const entry = parse<RaftEntry>(value, where);
  const index = Number(key.slice(key.lastIndexOf('/') + 1));
  if (entry.index === index && Number.isSafeInteger(entry.term)) return entry;
  throw logCorruptError(where, `entry ${index} is not one`);
}

/** Decodes a stored snapshot. Throws `log-corrupt`, with `where` as the location in its message. */
export function decodeStoredSnapshot(value: Buffer, where: string): RaftSnapshot {
  const snapshot = parse<RaftSnapshot>(value, where);
  if (Number.isSafeInteger(snapshot.index) && Number.isSafeInteger(snapshot.term)) return snapshot;
  throw logCorruptError(where, 'its snapshot is not one');
}

/** Decodes a stored term and vote. Throws `log-corrupt`, with `where` as the location. */
export function decodeTermAndVote<Value>(value: Buffer | undefined, where: string): Value {
  if (value === undefined) throw logCorruptError(where, 'its term and vote are missing');
  try {
    return JSON.parse(value.toString()) as Value;
  } catch {
    throw logCorruptError(where, 'its term and vote cannot be read');
  }
}

interface Line {
  /** Payload length in bytes. */
  size: number;
  /** True if the payload is decoded as a string, false if it stays bytes. */
  text: boolean;
}

function withPayload(head: object, data: string | Uint8Array): Buffer {
  const payload = encodedPayload(data);
  const line: Line = { size: payload.byteLength, text: typeof data === 'string' };
  return Buffer.concat([Buffer.from(`${JSON.stringify(Object.assign(head, line))}\n`), payload]);
}

function parse<Value>(value: Buffer, where: string): Value {
  const end = value.indexOf(10);
  const payload = value.subarray(end + 1);
  try {
    const { size, text, ...head } = JSON.parse(value.subarray(0, end).toString()) as Line;
    if (size === payload.byteLength)
      return { ...head, data: text ? payload.toString() : new Uint8Array(payload) } as Value;
  } catch {
    // Invalid JSON gets the same `log-corrupt` error below as a truncated value.
  }
  throw logCorruptError(where, 'a value in it is truncated or invalid');
}

export function logCorruptError(where: string, what: string): NbosError {
  return new NbosError(
    'log-corrupt',
    `${where}: ${what}`,
    'Stop this host, move the folder away and start it: its kernels return from other hosts, or from the store.',
  );
}
