import { NbosError } from '../../../core/errors.ts';
import type { ClassTable, ClassTableRow } from './class-list-table.ts';
import { assertValidUserName, lowerCaseUserName } from './names.ts';

/** A student number that a spreadsheet has formatted, such as 2.02E+07, 1234.0 or 1.234.567. */
const FORMATTED_NUMBER = /^(\d(\.\d+)?e\+\d+|\d+\.0+|\d{1,3}([.']\d{3})+)$/;
const TOTAL = /^(Total|TOTAL|Summe|Gesamt)$/;

/**
 * The user names in a class list. `note` is told what was chosen or skipped.
 * @throws NbosError usage
 */
export function userNamesInClassList(
  file: string,
  { headings, column, rows, skipped }: ClassTable,
  note: (text: string) => void,
): string[] {
  if (headings.length > 1)
    note(`${file}: the user names are in the column "${headings[column] ?? ''}"`);
  for (const { line, as } of skipped) note(`${file}, line ${line}: skipped as a ${as}`);
  const people = new Map<string, ClassTableRow>();
  const clashes: string[] = [];
  for (const row of rows) {
    const place = `${file}, line ${row.line}: `;
    if (row.lastLine > row.line)
      note(
        `${place}quotes join lines ${row.line} to ${row.lastLine} into one row, which gives only the user "${row.fields[column] ?? ''}". If they are several people, remove the quotes`,
      );
    if (isNoPerson(row, headings)) {
      note(`${place}skipped, because it is no person`);
      continue;
    }
    if (column > 0 && headings.length > 0 && row.fields.slice(headings.length).some(Boolean))
      throw refused(`${place}more fields than headings`, 'Put quotes around "Miller, Ann".');
    const text = row.fields[column] ?? '';
    if (text === '' || TOTAL.test(text))
      throw refused(`${place}this row has no user name`, 'Add the name, or delete the row.');
    const name = parseUserName(text, place);
    if (FORMATTED_NUMBER.test(name))
      throw refused(`${place}${name} is a formatted number`, 'Format the column as text.');
    const first = people.get(name);
    if (first === undefined) people.set(name, row);
    else if (lowerCaseUserName(first.fields.join()) === lowerCaseUserName(row.fields.join()))
      note(`${place}${name} repeats line ${first.line}, and counts once`);
    else clashes.push(`${name} (lines ${first.line} and ${row.line})`);
  }
  if (clashes.length === 0) return [...people.keys()];
  throw refused(
    `${file}: different rows have the same user name: ${clashes.join(', ')}`,
    'Leave one row for each name, or choose another column.',
  );
}

/** Repeated headings, and the rows that Canvas adds to a gradebook: points, and its test student. */
function isNoPerson({ fields }: ClassTableRow, headings: readonly string[]): boolean {
  if (fields.join() === headings.join()) return true;
  if (!headings.includes('SIS Login ID') || !headings.includes('ID')) return false;
  const [id, login = ''] = ['ID', 'SIS Login ID'].map((each) => fields[headings.indexOf(each)]);
  return (!id && !login) || /^[\da-f]{40}$/.test(login) || fields[0] === 'Student, Test';
}

function refused(message: string, hint: string): NbosError {
  return new NbosError('usage', message, `${hint} Nothing was changed.`);
}

/** The user name that somebody means by `text`. @throws NbosError usage */
export function parseUserName(text: string, place = ''): string {
  const name = lowerCaseUserName(text.trim());
  try {
    assertValidUserName(name);
  } catch (error) {
    const { message, hint } = error as NbosError;
    throw refused(place + message, hint);
  }
  return name;
}
