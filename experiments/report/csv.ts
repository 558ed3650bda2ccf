import { type CsvValue, CsvWriter } from '../../util/files/csv.ts';

/** Writes a CSV file and returns its path. NaN and infinite numbers become empty fields. */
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
