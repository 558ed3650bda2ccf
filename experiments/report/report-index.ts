import { existsSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { writeFileAtomicallySync } from '../../util/files/output.ts';
import { readVersionedJsonFile } from '../../util/files/versioned-json.ts';
import type { Figure } from '../figures/index.ts';
import type { ReportPageContent } from './page.ts';
import { figureFiles, pdfBeside } from './report-page-files.ts';

/** The file that holds the content of an experiment's or comparison's report page. */
export const REPORT_INDEX_FILE = 'report.json';
/**
 * Format of report.json. Files of version 1 have no `format` field, and may lack `verdicts` and
 * each figure's `caption` and `policies`.
 */
export const REPORT_FORMAT = { format: 'nbos-report', version: 2 } as const;

/** The content of report.json: a report page without its drawings, which are files in figures/. */
export interface ReportIndex extends Omit<ReportPageContent, 'figures'> {
  readonly figures: readonly Omit<Figure, 'draw'>[];
}

/** Writes report.json, from which `writeReport` can later rebuild report.html. */
export function writeReportIndex(folder: string, page: ReportPageContent): void {
  const figures = page.figures.map(({ draw: _, ...words }) => words);
  const text = JSON.stringify({ ...REPORT_FORMAT, ...page, figures });
  writeFileAtomicallySync(join(folder, REPORT_INDEX_FILE), `${text}\n`);
}

/**
 * Reads a folder's report.json, and fills in the fields that older format versions lack. Returns
 * undefined if the file does not exist.
 * @throws NbosError file-corrupt, format-version
 */
export function readReportIndex(folder: string): ReportIndex | undefined {
  const path = join(folder, REPORT_INDEX_FILE);
  if (!existsSync(path)) return undefined;
  const stored = readVersionedJsonFile(path, REPORT_FORMAT, {
    hint: 'Move it away, then run the comparison or experiment again: stored runs are reused.',
    hasShape: ({ title, remarks, tables, figures, settings }) =>
      typeof title === 'string' && [remarks, tables, figures, settings].every(Array.isArray),
  }) as unknown as ReportIndex;
  // Reject table and figure names that contain a path: files of these names are written and
  // removed.
  for (const { name } of [...stored.tables, ...stored.figures])
    if (typeof name !== 'string' || basename(name) !== name)
      throw new NbosError('file-corrupt', `${path}: "${name}" is not a file name`, 'Correct it.');
  const figures = stored.figures.map(({ caption = '', policies = [], ...figure }) => {
    return { ...figure, caption, policies };
  });
  return { ...stored, verdicts: stored.verdicts ?? [], figures };
}

/** Removes the tables and figures that the folder's report.json lists, except the paths `kept`. */
export function removeIndexedFiles(folder: string, kept: readonly string[]): void {
  const { tables = [], figures = [] } = readReportIndex(folder) ?? {};
  const listed = [
    ...tables.filter((table) => !table.isForPeople).map(({ name }) => join(folder, `${name}.csv`)),
    ...figures.flatMap(({ name }) => figureFiles(folder, name)),
  ];
  for (const path of listed.filter((each) => !kept.includes(each)))
    for (const file of [path, pdfBeside(path)]) rmSync(file, { force: true });
}
