import { NbosError } from '../../../core/errors.ts';
import type { Payload } from '../../../core/raft/index.ts';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import { parseInChunks, stringifyInChunks } from './chunked-json.ts';
import { ENTRY_FORMAT, type LogEntry } from './entries.ts';
import { firstInvalidField } from './entry-validation.ts';

/** Serializes a kernel's log entry as the JSON payload of a Raft entry. */
export function encodeEntry(entry: LogEntry): string {
  return JSON.stringify(entry);
}

/** Like `encodeEntry`, but yields to the event loop so that other kernels do not wait. */
export async function encodeLargeEntries(entries: readonly LogEntry[]): Promise<string[]> {
  const payloads: string[] = [];
  for (const entry of entries) payloads.push(await stringifyInChunks(entry));
  return payloads;
}

const UTF8 = new TextDecoder();

/**
 * Parses a Raft payload. Throws `entry-invalid` if it is malformed, and `format-version` if a newer
 * build wrote it.
 */
export function parseEntry(payload: Payload): LogEntry {
  const text = typeof payload === 'string' ? payload : UTF8.decode(payload);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw invalid('it is not JSON');
  }
  checkEntry(value);
  return value;
}

/** Like `parseEntry`, but yields to the event loop so that other kernels do not wait. */
export async function parseLargeEntry(payload: Payload): Promise<LogEntry> {
  const text = typeof payload === 'string' ? payload : UTF8.decode(payload);
  const value = await parseInChunks(text).catch(() => Promise.reject(invalid('it is not JSON')));
  checkEntry(value);
  return value;
}

/**
 * Checks that parsed JSON is a valid log entry. Throws `entry-invalid` if it is malformed, and
 * `format-version` if a newer build wrote it.
 */
export function checkEntry(value: unknown): asserts value is LogEntry {
  const v = (value as { v?: unknown } | null)?.v;
  assertSupportedVersion("an entry of a kernel's log", value, ENTRY_FORMAT);
  if (v !== ENTRY_FORMAT) throw invalid('it has no format version');
  const mistake = firstInvalidField(value);
  if (mistake !== '') throw invalid(`field ${mistake} is missing or invalid`);
}

function invalid(why: string): NbosError {
  return new NbosError(
    'entry-invalid',
    `an entry for a kernel's log cannot be read: ${why}`,
    'Use the same version of NotebookOS on the gateway and all hosts.',
  );
}
