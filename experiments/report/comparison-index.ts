import { existsSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { removeRun, removeRunFigures } from '../../traces/runs/run-folder.ts';
import { readVersionedJsonFile } from '../../util/files/versioned-json.ts';

export const COMPARISON_FORMAT = { format: 'nbos-comparison', version: 1 } as const;
const INDEX = 'compare.json';
const TABLES = ['compare.csv', 'differences.csv'] as const;

/**
 * The content of compare.json, in which releases up to 0.8.0 listed the runs of a comparison. The
 * comparisons of release 0.1.0 have no other list of their runs.
 */
export interface ComparisonIndex {
  /** for each compared policy, in order: the folder and label of its run with the first seed */
  readonly runs: readonly { readonly folder: string; readonly label: string }[];
  readonly remarks: readonly string[];
  readonly settings: readonly (readonly [name: string, value: string])[];
}

/**
 * Reads compare.json from the folder `out`. Returns undefined if the file is missing or is not a
 * list of compared runs, as when a user saved the output of `nbos compare --json` under that name.
 * @throws NbosError format-version
 */
export function readComparisonIndex(out: string): ComparisonIndex | undefined {
  if (!existsSync(join(out, INDEX))) return undefined;
  const isInFolder = (run: { folder?: unknown } | null) =>
    typeof run?.folder === 'string' &&
    /^\w/.test(run.folder) &&
    basename(run.folder) === run.folder;
  try {
    return readVersionedJsonFile(join(out, INDEX), COMPARISON_FORMAT, {
      hint: '',
      hasShape: ({ runs, remarks, settings }) =>
        [runs, remarks, settings].every(Array.isArray) && (runs as []).every(isInFolder),
    }) as unknown as ComparisonIndex;
  } catch (error) {
    if (error instanceof NbosError && error.code === 'file-corrupt') return undefined;
    throw error;
  }
}

/** Removes compare.json, the runs that it lists, their figures, compare.csv and differences.csv. */
export function removeComparisonFiles(out: string): void {
  const index = readComparisonIndex(out);
  if (index === undefined) return;
  for (const { folder } of index.runs) removeRun(join(out, folder));
  removeRunFigures(out);
  for (const name of [...TABLES, INDEX]) rmSync(join(out, name), { force: true });
}
