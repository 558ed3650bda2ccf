import { readFileSync } from 'node:fs';
import { parse } from 'csv-parse/sync';
import { NbosError } from '../../../core/errors.ts';
import { checkName, foldedName } from '../../../live/gateway/index.ts';
import { type Arguments, textOf, wordsOf } from '../../arguments.ts';

const HEADING = /^(name|user|username|login|account|e-?mail|id)$/i;

/**
 * The names on the command line and in the file of --from. All are checked before any is used.
 * @throws NbosError usage, file-not-found
 */
export function namesOf(given: Arguments): string[] {
  const file = textOf(given, 'from');
  const typed = wordsOf(given, 'names').map((name) => checked(name, ''));
  const names = [...new Set([...typed, ...(file === undefined ? [] : namesIn(file))])];
  if (names.length > 0) return names;
  throw new NbosError('usage', 'no user is named', 'Give names, or a list with --from FILE.');
}

function namesIn(file: string): string[] {
  let rows: { record: string[]; info: { lines: number } }[];
  try {
    rows = parse(readFileSync(file), {
      bom: true,
      comment: '#',
      comment_no_infix: true,
      delimiter: [',', ';', '\t'],
      info: true,
      relax_column_count: true,
      skip_records_with_empty_values: true,
    }) as never;
  } catch (error) {
    throw new NbosError(
      'file-not-found',
      `--from: ${file} cannot be read: ${(error as Error).message}`,
    );
  }
  if (HEADING.test(rows[0]?.record[0] ?? '')) rows.shift();
  return rows.map(({ record, info }) => checked(record[0]!, `${file}, line ${info.lines}: `));
}

function checked(text: string, place: string): string {
  const name = foldedName(text.trim());
  try {
    checkName(name);
  } catch (error) {
    const { message, hint } = error as NbosError;
    throw new NbosError('usage', place + message, `${hint} Nothing was changed.`);
  }
  return name;
}
