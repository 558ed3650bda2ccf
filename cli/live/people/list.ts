import { readFileSync } from 'node:fs';
import { parse } from 'csv-parse/sync';
import { NbosError } from '../../../core/errors.ts';
import { checkName, foldedName } from '../../../live/gateway/index.ts';
import { type Arguments, textOf, wordsOf } from '../../arguments.ts';

/** Headings of the column with the users' names, best first, without spaces and punctuation. */
const ACCOUNT_HEADINGS = [
  /^(user(name|id)|(sis)?login(name|id)?|account(name)?|netid|uid)$/,
  /^(student|matriculation)(id|no|number)$/,
];
/** Ambiguous headings, which mean user names only in the first column. */
const FIRST_HEADING = /^(name|user|email|id)$/;
/** Headings of other columns. They show that the first row is a header, and not a user. */
const OTHER_HEADING = /^((sur|first|last|full|given|family)?name|email(address)?)$/;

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
  const column = headedColumn(rows[0]?.record ?? [], file);
  if (column !== undefined) rows.shift();
  return rows.map(({ record, info }) =>
    checked(record[column ?? 0] ?? '', `${file}, line ${info.lines}: `),
  );
}

/** The column with the users' names, or undefined if the first row has no headings. */
function headedColumn(row: readonly string[], file: string): number | undefined {
  const words = row.map((text) => text.toLowerCase().replace(/[\s._-]/g, ''));
  for (const heading of ACCOUNT_HEADINGS) {
    const column = words.findIndex((word) => heading.test(word));
    if (column !== -1) return column;
  }
  if (FIRST_HEADING.test(words[0] ?? '')) return 0;
  if (!words.some((word) => OTHER_HEADING.test(word))) return undefined;
  throw new NbosError(
    'usage',
    `${file}: none of the headings "${row.join(', ')}" is known to stand for user names`,
    'Give that column the heading "username". Nothing was changed.',
  );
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
