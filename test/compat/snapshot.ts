import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The committed snapshots. This file runs from dist/test/compat. */
const SNAPSHOTS = fileURLToPath(new URL('../../../test/compat/snapshots', import.meta.url));
const RECORD_COMMAND = 'NBOS_RECORD=1 node dist/test/run.js compat/';

export interface SnapshotOptions {
  /** Folder of the snapshot files. Default: test/compat/snapshots. */
  readonly folder?: string;
  /** Add new entries to the file instead of failing. Default: whether NBOS_RECORD is 1. */
  readonly record?: boolean;
}

/**
 * Compares `entries` with the snapshot `<name>.txt`, which lists what users may rely on, one entry
 * a line. Throws when a recorded entry is gone, and when a new entry is not recorded yet. Recording
 * only adds lines, so it cannot hide a break.
 */
export function assertOnlyGrows(
  name: string,
  entries: Iterable<string>,
  { folder = SNAPSHOTS, record = process.env['NBOS_RECORD'] === '1' }: SnapshotOptions = {},
): void {
  const file = join(folder, `${name}.txt`);
  const present = new Set(entries);
  if (present.size === 0) throw new Error(`snapshot ${name}: the test found no entries`);
  for (const entry of present)
    if (entry === '' || entry.includes('\n'))
      throw new Error(`snapshot ${name}: ${JSON.stringify(entry)} is not one line of text`);
  const recorded = recordedIn(file);
  const gone = [...recorded].filter((entry) => !present.has(entry));
  const added = [...present].filter((entry) => !recorded.has(entry));
  if (record && added.length > 0) addToSnapshot(name, added, folder);
  const problems: string[] = [];
  if (gone.length > 0)
    problems.push(
      `${file} lists entries that are gone:${listed(gone)}\n` +
        'Programs of users rely on them. Bring them back, unless CONTRIBUTING.md lets them go.',
    );
  if (!record && added.length > 0)
    problems.push(
      `${file} does not list these new entries:${listed(added)}\n` +
        `Every later release must keep them. If that is meant, record them: ${RECORD_COMMAND}`,
    );
  if (problems.length > 0) throw new Error(problems.join('\n'));
}

/** Adds entries to a snapshot without any check, as for the entries of an earlier release. */
export function addToSnapshot(name: string, entries: Iterable<string>, folder = SNAPSHOTS): void {
  const file = join(folder, `${name}.txt`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(file, `${[...new Set([...recordedIn(file), ...entries])].sort().join('\n')}\n`);
}

function recordedIn(file: string): Set<string> {
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : [];
  return new Set(lines.filter((line) => line !== ''));
}

function listed(entries: readonly string[]): string {
  return entries.map((entry) => `\n  ${entry}`).join('');
}

/**
 * Snapshot entries for the fields of a JSON value, such as `.runs[].seed: number`. The elements of
 * an array are merged. A null has no type to promise, so a field that is null gives no entry.
 */
export function fieldsOf(value: unknown, path = ''): string[] {
  if (value === null || value === undefined) return [];
  const own = path === '' ? [] : [`${path}: ${Array.isArray(value) ? 'array' : typeof value}`];
  if (typeof value !== 'object') return own;
  const inner = Array.isArray(value)
    ? value.flatMap((element) => fieldsOf(element, `${path}[]`))
    : Object.entries(value).flatMap(([key, member]) => fieldsOf(member, `${path}.${key}`));
  return [...new Set([...own, ...inner])];
}
