import { copyFileSync, existsSync, linkSync, readdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { columnsInFile } from '../../core/record/deprecated-columns.ts';
import { makeFolder, writeWholeFile } from '../../traces/files/output.ts';
import { readVersioned } from '../../traces/files/versioned.ts';
import { removeRun, removeRunFigures } from '../../traces/runs/run-folder.ts';
import type { ResultRow } from '../store/result.ts';
import { RESULT } from '../store/store.ts';
import { writeCsv } from './csv.ts';
import { IN_DIFFERENCES, measuredAgainstReservation } from './deprecated-measures.ts';

/** Deprecated files that a comparison still writes, because users' programs read them. */
export const DEPRECATED_COMPARISON_FILES = [
  { name: 'compare.csv', use: 'results.csv' },
  { name: 'differences.csv', use: 'intervals.csv' },
  { name: 'compare.json', use: 'report.json' },
  { name: '<policy>/', use: 'runs/<key>/' },
] as const;

export const COMPARISON_FORMAT = { format: 'nbos-comparison', version: 1 } as const;
const INDEX = 'compare.json';
const TABLES = ['compare.csv', 'differences.csv'] as const;

const DIFFERENCE_COLUMNS = [
  'policy',
  'measure',
  'unit',
  'seeds',
  'mean',
  'low',
  'high',
  'difference',
  'difference_low',
  'difference_high',
  'work_differs',
] as const;

/**
 * The content of compare.json, which lists the runs of a policy comparison. Result folders in
 * format version 1 have no other list of their runs.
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
    return readVersioned(join(out, INDEX), COMPARISON_FORMAT, {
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

/**
 * Writes a comparison's deprecated outputs: compare.csv, differences.csv, compare.json and one run
 * folder per policy. Returns the paths of the three files. If one of these files already exists,
 * writes nothing and warns.
 */
export function writeComparisonFiles(
  out: string,
  rows: readonly ResultRow[],
  warn: (warning: string) => void,
): string[] {
  const { seed, resample, policy: first } = rows[0]!;
  const ofFirstSeed = rows.filter((row) => row.seed === seed);
  const folders = ofFirstSeed.map(({ summary }) => String(summary['policy']));
  const taken = [...TABLES, INDEX].find((name) => existsSync(join(out, name)));
  if (taken !== undefined) {
    warn(
      `${join(out, taken)} is not part of this comparison, so its deprecated files are left out`,
    );
    return [];
  }
  const linked = ofFirstSeed.flatMap((row, at) => {
    const folder = folders[at]!;
    if (linkRun(row.folder, join(out, folder))) return [{ folder, label: folder }];
    warn(
      `${join(out, folder)} is in use, so the run of ${row.policy.label} is only in ${row.folder}`,
    );
    return [];
  });
  const columns = columnsInFile('summary.csv').map(({ name }) => name);
  const summaries = rows.map(({ summary }) => columns.map((name) => summary[name]));
  const differences = ofFirstSeed.map((row) => differencesOf(row, rows));
  const seeds = rows.filter((row) => row.policy.label === first.label).map((row) => row.seed);
  const index: ComparisonIndex = {
    runs: linked,
    remarks: [
      ...folders
        .filter((_, at) => differences[at]!.some((row) => row.at(-1) === 1))
        .map(
          (policy) =>
            `${policy} completed busy GPU-hours that differ from reservation's by more than 1 %: what it saved (*) is not for the same work.`,
        ),
      ...(seeds.length > 1
        ? [`Figures show seed ${seed}; differences.csv has means over ${seeds.length} seeds.`]
        : []),
    ],
    settings: [
      ['compared with', folders[0]!],
      ['seeds', seeds.join(', ')],
      ['sessions drawn anew with each seed', resample ? 'yes' : 'no'],
    ],
  };
  const files = [
    writeCsv(join(out, TABLES[0]), columns, summaries),
    writeCsv(join(out, TABLES[1]), DIFFERENCE_COLUMNS, differences.flat()),
  ];
  const text = JSON.stringify({ ...COMPARISON_FORMAT, ...index }, null, 2);
  writeWholeFile(join(out, INDEX), `${text}\n`);
  return [...files, join(out, INDEX)];
}

/** The rows of differences.csv for the policy of one run. */
function differencesOf(
  { policy, summary }: ResultRow,
  rows: readonly ResultRow[],
): (string | number)[][] {
  const runs = rows.map((row) => ({ policy: row.policy.label, summary: row.summary }));
  return IN_DIFFERENCES.map((measure) => {
    const { value, difference, workDiffers } = measuredAgainstReservation(
      measure,
      policy.label,
      runs,
    );
    return [
      summary['policy']!,
      measure.name,
      measure.unit,
      value.count,
      value.mean,
      value.low,
      value.high,
      difference.mean,
      difference.low,
      difference.high,
      workDiffers ? 1 : 0,
    ];
  });
}

/**
 * Mirrors a run folder at `to`; returns false if another run or a file has that name. Hard links
 * take no space, and are safe because no writer changes a file in place.
 */
function linkRun(from: string, to: string): boolean {
  const names = readdirSync(from, { withFileTypes: true })
    .filter((entry) => entry.isFile() && entry.name !== RESULT)
    .map(({ name }) => name);
  const isFile = existsSync(to) && !existsSync(`${to}/`);
  if (isFile || names.some((name) => existsSync(join(to, name)))) return false;
  makeFolder(to);
  for (const name of names) {
    try {
      linkSync(join(from, name), join(to, name));
    } catch {
      // Some file systems have no hard links.
      copyFileSync(join(from, name), join(to, name));
    }
  }
  return true;
}
