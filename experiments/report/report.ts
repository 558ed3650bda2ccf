import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { importNoteText, sortNotesByShare } from '../../traces/native/import-notes.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';
import { RUN_FILE, readRun, removeRunFigures } from '../../traces/runs/run-folder.ts';
import type { Figure } from '../figures/index.ts';
import { clusterLabelOfConfig } from '../matrix/matrix.ts';
import { firstRunFolderIn } from '../store/manifest.ts';
import type { ResultRow } from '../store/result-row.ts';
import { type ComparisonIndex, readComparisonIndex } from './comparison-index.ts';
import { sameWorkNote } from './comparison-tables.ts';
import { analyzePolicyComparison } from './default-analysis.ts';
import { loadRun } from './load-run.ts';
import { outdatedRunWarnings } from './outdated-runs.ts';
import { type ReportIndex, readReportIndex } from './report-index.ts';
import { readPanels, writeReportPageFiles } from './report-page-files.ts';

/**
 * Writes report.html and figures/*.svg for the results in `folder`, and returns their paths. The
 * folder may hold one run, several run folders, or an experiment. Throws `run-incomplete`,
 * `file-not-found`, `file-corrupt`, `format-version`, `file-unwritable`.
 */
export async function writeReport(folder: string): Promise<string[]> {
  if (!existsSync(folder))
    throw new NbosError('file-not-found', `${folder}: no such folder`, 'Name a folder of results.');
  if (!statSync(folder).isDirectory())
    throw new NbosError(
      'file-not-found',
      `${folder} is a file; expected a folder of results`,
      'Name the folder that simulate, compare or experiment run wrote.',
    );
  const index = readReportIndex(folder);
  if (index !== undefined) return rewriteIndexed(folder, index);
  if (existsSync(join(folder, RUN_FILE))) return writeRunsReport(folder, [await rowOf(folder)]);
  // The report of `nbos demo --server` is complete, and its runs are not kept to draw it again.
  if (['days.csv', 'report.html', 'figures'].every((name) => existsSync(join(folder, name))))
    return [join(folder, 'report.html')];
  const rows: ResultRow[] = [];
  const comparison = readComparisonIndex(folder);
  const names = comparison?.runs.map((run) => run.folder) ?? runFoldersIn(folder);
  for (const name of names) rows.push(await rowOf(join(folder, name), name));
  if (rows.length > 0) return writeRunsReport(folder, rows, comparison);
  throw new NbosError(
    'run-incomplete',
    `${folder} holds neither a finished run, nor folders of runs, nor a finished experiment`,
    'Name the folder that simulate, compare or experiment run wrote; an experiment must be complete.',
  );
}

/**
 * Names of the subfolders that hold finished runs. The folder `reservation` comes first, because
 * the report uses the first run as its baseline.
 */
function runFoldersIn(folder: string): string[] {
  return readdirSync(folder)
    .filter((name) => existsSync(join(folder, name, RUN_FILE)))
    .sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
}

function rank(name: string): number {
  return name === 'reservation' ? 0 : 1;
}

/**
 * Loads a single run's folder as if it were a result of an experiment, so that the report code for
 * experiments also works for single runs.
 */
async function rowOf(folder: string, label?: string): Promise<ResultRow> {
  const { record, config, summary, policy } = await loadRun(folder);
  const { name = 'a trace', hash = '' } = (record['trace'] ?? {}) as Partial<Trace>;
  return {
    matrix: '',
    trace: { label: name, spec: { path: hash } },
    policy: { label: label ?? policy, policy, config: {} },
    cluster: {
      label: record['live'] ? 'live site' : clusterLabelOfConfig(config),
      config: {},
    },
    options: { label: '', config: {} },
    seed: config.seed,
    resample: false,
    reports: [],
    key: '',
    config,
    summary,
    notes: sortNotesByShare((record['notes'] ?? []) as ImportNote[]).map(importNoteText),
    warnings: (record['warnings'] ?? []) as string[],
    timings: {},
    folder,
  };
}

async function writeRunsReport(
  folder: string,
  rows: readonly ResultRow[],
  comparison?: ComparisonIndex,
): Promise<string[]> {
  const { tables, figures, verdicts = [], remarks } = await analyzePolicyComparison(rows);
  const { trace } = rows[0]!;
  removeRunFigures(folder);
  return writeReportPageFiles(folder, {
    title: `${rows.map(({ policy }) => policy.label).join(', ')} on ${trace.label}`,
    verdicts: verdicts.map((each) => ({ ...each, isSingleRun: comparison === undefined })),
    remarks: [
      ...(await outdatedRunWarnings(rows.map((row) => row.folder))),
      ...(comparison?.remarks ?? []),
      ...withVersionRemark(remarks, rows),
    ],
    tables: tables.filter(({ isForPeople }) => isForPeople),
    figures,
    runs: rows.map((row) => relative(folder, row.folder) || '.'),
    settings: [
      ...(comparison?.settings ?? []),
      ['trace', `${trace.label} (SHA-256 ${(trace.spec as { path: string }).path || 'unknown'})`],
      ...rows.map(({ policy, config }): [string, string] => [
        `options of ${policy.label}`,
        JSON.stringify(config),
      ]),
    ],
  });
}

/**
 * Adds a caveat to a report's remarks if any run is in format version 1, whose GPU-hours and costs
 * count only until the trace ends.
 */
function withVersionRemark(
  remarks: readonly string[],
  rows: readonly ResultRow[],
): readonly string[] {
  const earlier = rows.filter(({ folder }) => readRun(folder).version === 1);
  if (earlier.length === 0) return remarks;
  const names = earlier.map(({ policy }) => policy.label).join(', ');
  const baseline = rows[0]!.policy.label;
  return [
    `${names}: stored in version 1 of the run format, in which GPU-hours and money count until ` +
      'the trace ends. Later runs count until all work is done, so compare them by the rows ' +
      `"when the trace ends".${rows.length > 1 ? ` "Saved" is against ${baseline}.` : ''}`,
    ...remarks.filter((remark) => remark !== sameWorkNote(baseline)),
  ];
}

async function rewriteIndexed(folder: string, report: ReportIndex): Promise<string[]> {
  const figures = report.figures.map((figure): Figure => {
    const panels = readPanels(folder, figure.name);
    return { ...figure, draw: () => panels };
  });
  // Check only the first run for outdated results: all runs of an experiment come from one release.
  const remarks = [...(await outdatedRunWarnings(firstRunFolderIn(folder))), ...report.remarks];
  return writeReportPageFiles(folder, { ...report, figures, remarks });
}
