import { type CsvValue, CsvWriter } from '../../traces/files/csv.ts';

/** Writes a table of results and returns its path. NaN, such as a percentile of no cells, is empty. */
export function writeCsv(
  path: string,
  columns: readonly string[],
  rows: readonly (readonly CsvValue[])[],
): string {
  const csv = CsvWriter.open(path, columns);
  for (const row of rows)
    csv.row(
      row.map((value) => (typeof value === 'number' && !Number.isFinite(value) ? '' : value)),
    );
  csv.close();
  return path;
}
