import { NbosError } from '../../../core/errors.ts';
import { checkName, foldedName } from '../../../live/gateway/index.ts';
import { type Arguments, printNote, textOf, wordsOf } from '../../arguments.ts';
import { type Row, readClassTable } from './class-table.ts';

/** A student number that a spreadsheet has formatted, such as 2.02E+07, 1234.0 or 1.234.567. */
const FORMATTED_NUMBER = /^(\d(\.\d+)?e\+\d+|\d+\.0+|\d{1,3}([.']\d{3})+)$/;
const TOTAL = /^(Total|TOTAL|Summe|Gesamt)$/;

/**
 * The names on the command line and in the file of --from. All are checked before any is used.
 * @throws NbosError usage, file-not-found, file-corrupt
 */
export async function namesOf(given: Arguments): Promise<string[]> {
  const file = textOf(given, 'from');
  const typed = wordsOf(given, 'names').map((name) => checked(name, ''));
  const names = [...new Set([...typed, ...(file === undefined ? [] : await namesIn(file, given))])];
  if (names.length > 0) return names;
  throw new NbosError('usage', 'no user is named', 'Give names, or a list with --from FILE.');
}

async function namesIn(file: string, given: Arguments): Promise<string[]> {
  const { headings, column, rows } = await readClassTable(file, textOf(given, 'column'));
  if (headings.length > 1)
    printNote(given, `${file}: the user names are in the column "${headings[column] ?? ''}"`);
  const people = new Map<string, Row>();
  const clashes: string[] = [];
  for (const row of rows) {
    const place = `${file}, line ${row.line}: `;
    if (isNoPerson(row, headings)) {
      printNote(given, `${place}skipped, because it is no person`);
      continue;
    }
    if (column > 0 && headings.length > 0 && row.fields.slice(headings.length).some(Boolean))
      throw refused(`${place}more fields than headings`, 'Put quotes around "Miller, Ann".');
    const text = row.fields[column] ?? '';
    if (text === '' || TOTAL.test(text))
      throw refused(`${place}this row has no user name`, 'Add the name, or delete the row.');
    const name = checked(text, place);
    if (FORMATTED_NUMBER.test(name))
      throw refused(`${place}${name} is a formatted number`, 'Format the column as text.');
    const first = people.get(name);
    if (first === undefined) people.set(name, row);
    else if (foldedName(first.fields.join()) === foldedName(row.fields.join()))
      printNote(given, `${place}${name} repeats line ${first.line}, and counts once`);
    else clashes.push(`${name} (lines ${first.line} and ${row.line})`);
  }
  if (clashes.length === 0) return [...people.keys()];
  throw refused(
    `${file}: different rows have the same user name: ${clashes.join(', ')}`,
    'Leave one row for each name, or choose another --column.',
  );
}

/** Repeated headings, and the rows that Canvas adds to a gradebook: points, and its test student. */
function isNoPerson({ fields }: Row, headings: readonly string[]): boolean {
  if (fields.join() === headings.join()) return true;
  if (!headings.includes('SIS Login ID') || !headings.includes('ID')) return false;
  const [id, login = ''] = ['ID', 'SIS Login ID'].map((each) => fields[headings.indexOf(each)]);
  return (!id && !login) || /^[\da-f]{40}$/.test(login) || fields[0] === 'Student, Test';
}

function refused(message: string, hint: string): NbosError {
  return new NbosError('usage', message, `${hint} Nothing was changed.`);
}

function checked(text: string, place: string): string {
  const name = foldedName(text.trim());
  try {
    checkName(name);
  } catch (error) {
    const { message, hint } = error as NbosError;
    throw refused(place + message, hint);
  }
  return name;
}
