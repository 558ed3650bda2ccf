import { readFileSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';

/**
 * Identifies a kind of JSON file that this program writes, such as run.json. Each such file starts
 * with the fields `format` and `version`.
 */
export interface StoredFormat {
  readonly format: string;
  /** The version that this program writes. It reads this one and all earlier ones. */
  readonly version: number;
}

export interface ReadVersionedJsonOptions {
  /** What the user can do about a damaged file. */
  readonly hint: string;
  /**
   * Checks that the parsed JSON has the expected structure. A file without a `format` field that
   * passes this check is read as version 1.
   */
  readonly hasShape?: (content: Readonly<Record<string, unknown>>) => boolean;
}

/**
 * Reads a stored JSON file and checks its format and version.
 * @throws NbosError file-corrupt; format-version for a file of a newer release
 */
export function readVersionedJsonFile(
  path: string,
  expected: StoredFormat,
  { hint, hasShape }: ReadVersionedJsonOptions,
): StoredFormat & Readonly<Record<string, unknown>> {
  let content: Record<string, unknown>;
  try {
    content = Object(JSON.parse(readFileSync(path, 'utf8')));
  } catch (error) {
    const why = (error as Error).message;
    throw new NbosError('file-corrupt', `${path} cannot be read: ${why}`, hint);
  }
  const isUnversioned = hasShape !== undefined && content['format'] === undefined;
  const { format, version } = isUnversioned ? { format: expected.format, version: 1 } : content;
  const isKnown = format === expected.format && typeof version === 'number' && version >= 1;
  if (isKnown && version > expected.version)
    throw new NbosError(
      'format-version',
      `${path}: version ${version}; this program reads up to ${expected.version}`,
      'A newer release wrote it. Update NotebookOS.',
    );
  if (!isKnown || hasShape?.(content) === false)
    throw new NbosError('file-corrupt', `${path} is not a file of format ${expected.format}`, hint);
  return { ...content, format: expected.format, version };
}
