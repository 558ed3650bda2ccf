import { readFileSync } from 'node:fs';
import { parse } from 'csv-parse/sync';

/** The rows of a CSV file by column name, read as a user's script would, without our readers. */
export function rowsIn(path: string): Record<string, string>[] {
  return parse(readFileSync(path), { columns: true });
}
