import { NbosError } from '../../core/errors.ts';

/**
 * Call this on a stored value before checking its shape. A later version's file must not pass as
 * damaged, because damaged files are ignored and then overwritten.
 * @throws NbosError format-version when the field `v` is above `newest`
 */
export function assertSupportedVersion(place: string, stored: unknown, newest: number): void {
  const version = (stored as { v?: unknown } | null | undefined)?.v;
  if (typeof version !== 'number' || version <= newest) return;
  throw new NbosError(
    'format-version',
    `${place} has format version ${version}; this build reads up to ${newest}`,
    'Use the version of NotebookOS that wrote it, or a later one.',
  );
}

/**
 * Parses a stored file's JSON text. Returns undefined if the text is not valid JSON.
 * @throws NbosError format-version if the file's format version is above `newest`
 */
export function parseVersionedJson(place: string, text: string, newest: number): unknown {
  let stored: unknown;
  try {
    stored = JSON.parse(text);
  } catch {
    return undefined;
  }
  assertSupportedVersion(place, stored, newest);
  return stored;
}
