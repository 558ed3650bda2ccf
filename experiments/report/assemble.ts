import { join } from 'node:path';
import { columnsInFile } from '../../core/record/deprecated-columns.ts';
import { CsvWriter } from '../../traces/files/csv.ts';
import { writeWholeFile } from '../../traces/files/output.ts';
import type { Study } from '../builtin/study.ts';
import { PARAMETER_COLUMNS, parametersOf, type ResultRow } from '../run/result.ts';
import { ASSEMBLED, type AssembledReport, writePage } from './files.ts';
import type { Findings, Table } from './findings.ts';
import type { Page } from './page.ts';

/**
 * Writes results.csv (one row a run, in matrix order), the tables of an experiment as CSV, figures
 * and report.html. Each file appears whole; writing them twice, or from two processes at once,
 * changes nothing.
 */
export function writeAssembled(
  study: Study,
  rows: readonly ResultRow[],
  findings: Findings,
  out: string,
): string[] {
  const { tables, figures, verdicts = [], remarks } = findings;
  const files = [writeResults(join(out, 'results.csv'), rows)];
  for (const table of tables) if (!table.isForPeople) files.push(writeTable(out, table));
  const page: Page = {
    title: study.title,
    verdicts,
    remarks,
    tables,
    figures,
    settings: [
      ['command', study.command],
      ...study.matrices.map((m): [string, string] => [`experiment ${m.name}`, JSON.stringify(m)]),
    ],
  };
  const report: AssembledReport = {
    ...page,
    figures: figures.map(({ draw: _, ...words }) => words),
  };
  writeWholeFile(join(out, ASSEMBLED), `${JSON.stringify(report)}\n`);
  return [...files, ...writePage(out, page)];
}

function writeResults(path: string, rows: readonly ResultRow[]): string {
  const columns = columnsInFile('summary.csv')
    .filter(({ name }) => name !== 'seed')
    .map(({ name }) => name);
  const csv = CsvWriter.open(path, ['run', ...PARAMETER_COLUMNS, ...columns]);
  for (const row of rows) {
    const values = columns.map((name) => csvValue(row.summary[name]));
    csv.row([row.key, ...parametersOf(row), ...values]);
  }
  csv.close();
  return path;
}

/** A result that is not a number (a percentile of no cells) is an empty field. */
function csvValue(value: string | number | undefined | null): string | number {
  return typeof value === 'number' && !Number.isFinite(value) ? '' : (value ?? '');
}

function writeTable(out: string, table: Table): string {
  const path = join(out, `${table.name}.csv`);
  const csv = CsvWriter.open(path, table.columns);
  for (const row of table.rows) csv.row(row.map(csvValue));
  csv.close();
  return path;
}
