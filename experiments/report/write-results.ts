import { join } from 'node:path';
import { SUMMARY_COLUMNS } from '../../core/record/columns.ts';
import { isRevenueMeasure } from '../../sim/record/measures.ts';
import type { PolicyDisplayNames } from '../figures/drawing/series-styles.ts';
import { PARAMETER_COLUMNS, parameterValuesOf, type ResultRow } from '../store/result-row.ts';
import { writeCsv } from './csv.ts';
import type { Findings, ResultTable } from './findings.ts';
import type { ReportPageContent } from './page.ts';
import { removeIndexedFiles, writeReportIndex } from './report-index.ts';
import { writeReportPageFiles } from './report-page-files.ts';
import { groupsShownInFigures } from './run-figures.ts';
import type { Study } from './study.ts';
import { sweptOptions, withSweptOptions } from './swept-options.ts';

/**
 * Writes results.csv (one row per run, in matrix order), the experiment's tables as CSV, the
 * figures and report.html, and removes stale tables and figures. Files are written atomically, so
 * repeated or concurrent calls are safe.
 */
export function writeExperimentResults(
  study: Study,
  rows: readonly ResultRow[],
  findings: Findings,
  out: string,
  names?: PolicyDisplayNames,
): string[] {
  const { tables, figures, verdicts = [], remarks, finding } = findings;
  const files = [writeResults(join(out, 'results.csv'), rows)];
  for (const table of tables.filter(({ isForPeople }) => !isForPeople)) {
    const inFile = withSweptOptions(table, rows);
    files.push(writeCsv(join(out, `${table.name}.csv`), inFile.columns, inFile.rows));
  }
  const page: ReportPageContent = {
    title: study.title,
    ...(finding !== undefined && { finding }),
    verdicts,
    remarks,
    tables: rows.every(({ config }) => config.fixed) ? tables.map(withoutSalesRows) : tables,
    figures,
    runs: groupsShownInFigures(findings.shownRows ?? rows).map(
      (group) => `runs/${group.rows[0]!.key}`,
    ),
    settings: [
      ['command', study.command],
      ...study.matrices.map((m): [string, string] => [`experiment ${m.name}`, JSON.stringify(m)]),
    ],
  };
  files.push(...writeReportPageFiles(out, page, names));
  removeIndexedFiles(out, files);
  writeReportIndex(out, page);
  return files;
}

function withoutSalesRows(table: ResultTable): ResultTable {
  const at = table.columns.indexOf('measure');
  return { ...table, rows: table.rows.filter((row) => !isRevenueMeasure(row[at])) };
}

function writeResults(path: string, rows: readonly ResultRow[]): string {
  const columns = SUMMARY_COLUMNS.map(({ name }) => name).filter((name) => name !== 'seed');
  const swept = sweptOptions(rows);
  return writeCsv(
    path,
    ['run', ...PARAMETER_COLUMNS, ...columns, ...swept.map(({ column }) => column)],
    rows.map((row) => [
      row.key,
      ...parameterValuesOf(row),
      ...columns.map((name) => row.summary[name]),
      ...swept.map((option) => option.valueIn(row)),
    ]),
  );
}
