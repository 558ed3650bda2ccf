import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { readUserNames } from '../../cli/live/people/read-user-names.ts';
import { userNamesInClassList } from '../../live/gateway/users/class-list.ts';
import { readClassTable } from '../../live/gateway/users/class-list-table.ts';

async function namesIn(text: string | Buffer, column?: string): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-class-'));
  try {
    writeFileSync(join(folder, 'class.csv'), text);
    return await readUserNames({ from: join(folder, 'class.csv'), column, quiet: true });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

test('a class list is read from the column with the username heading, without the headings', async () => {
  for (const text of [
    'am12',
    '# the class\nam12\nAM12',
    'name,link,until\nam12,https://example.org,2030-01-01',
    'Name;Username;Group\r\nMiller, Ann;am12;1\r\n',
    'Name, Vorname;Kennung\rMiller, Ann;am12',
    'sep=;\nCS101;;\n;;\nNachname;Vorname;Anmeldename\nMüller;Ann;am12\n;;',
    '#,Name,Login,Quiz 1; part a\n1,"Miller,\nAnn",am12',
    `Student,ID,SIS User ID,SIS Login ID,Section,Quiz (7)\n,,,,,Manual Posting\n    Points Possible,,,,,10\n"Miller, Ann",5,77,am12,A,\n"Student, Test",6,,${'a'.repeat(40)},A,`,
    'name\nam12',
    'NetID,Name\nam12,Ann Miller',
    'Student ID;Name\nam12;Ann Miller',
    'Surname,Student no.,User name\nMiller,7,am12',
  ])
    assert.equal(await namesIn(text), ['am12'], text);
});

test('a class list is read in Latin-1 and UTF-16, and its names are Unicode-normalized', async () => {
  assert.equal(await namesIn(Buffer.from('Name;Login\r\nJ;jörg', 'latin1')), ['jörg']);
  assert.equal(await namesIn(Buffer.from('\ufeffName\tLogin\r\nJ\tjörg', 'utf16le')), ['jörg']);
  assert.equal(await namesIn('jörg'.normalize('NFD')), ['jörg']);
});

test('a username that looks like a heading does not drop the names above it', async () => {
  assert.equal(await namesIn('ann\nlogin\nbob'), ['ann', 'login', 'bob']);
});

test('each line that gives no user is named', async () => {
  const text =
    'CS101,\nGroup,Login\n#1,ann\n# left,bob\n#N/A,cy\n"A,dee\nB",eve\n#REF!,fay\n######,gus';
  const table = await readClassTable('list', Readable.from([Buffer.from(text)]));
  const notes: string[] = [];
  const names = userNamesInClassList('list', table, (note) => notes.push(note));
  assert.equal(names, ['ann', 'cy', 'eve', 'fay', 'gus']);
  assert.equal(notes.slice(1), [
    'list, line 1: skipped as a title',
    'list, line 4: skipped as a comment',
    'list, line 6: quotes join lines 6 to 7 into one row, which gives only the user "eve". If they are several people, remove the quotes',
  ]);
  assert.equal(await namesIn('#1,ann\n#2,bob', '2'), ['ann', 'bob']);
});

test('an ambiguous class list is refused with the reason', async () => {
  for (const [text, cause] of [
    ['Alpha, Sam;salpha\nBeta, Sam;sbeta', 'column 2: "salpha", "sbeta"'],
    ['Nachname;Vorname\nMiller;Ann', 'column 1: "Nachname", "Miller"'],
    ['Name;Vorname\nMiller;Ann', 'no heading says'],
    ['Nachname\nMiller', 'may be a heading'],
    ['Teilnehmer\nann\nbob', 'may be a heading'],
    ['user_id,login_id\n7,ann', 'several columns'],
    ['Surname,Login\nMiller', 'line 2'],
    ['Login,Points\nann,1\nTotal,1', 'line 3: this row has no user name'],
    ['ann\nno name', 'line 2: "no name"'],
    ['Name,Login\nAlpha, Sam,salpha', 'line 2: more fields'],
    ['Student ID\n2.02E+07', 'formatted number'],
    ['Login,Name\nann,Ann\n#N/A,Bob', 'line 3: "#n/a" is not a valid'],
    ['Login,Name\nann,"Ann\nbob,Bob\ncy,"Miller, Cy"\ndee,Dee', 'line 2: a quote is opened'],
    ['Login,Name\nann,Ann\n\nbob,"Bob\ncy,Cy', 'line 4: a quote is opened'],
    ['Name,Login\nAlpha,sam\nBeta,Sam', 'sam (lines 2 and 3)'],
  ])
    assert.match(await namesIn(text!).then(String, String), cause!);
});

test('--column selects the username column by number or heading', async () => {
  assert.equal(await namesIn('Alpha, Sam;salpha\nBeta, Sam;sbeta', '2'), ['salpha', 'sbeta']);
  for (const column of ['konto', '2'])
    assert.equal(await namesIn('Nachname;Konto\nMiller;am12', column), ['am12']);
  assert.match(await namesIn('Login\nann', 'x').then(String, String), 'no column has the heading');
});

test.run();
