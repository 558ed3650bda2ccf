import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { namesOf } from '../../cli/live/people/list.ts';

function namesIn(text: string): string[] {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-class-'));
  try {
    writeFileSync(join(folder, 'class.csv'), text);
    return namesOf({ from: join(folder, 'class.csv') });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

test('the headings of a spreadsheet choose the column, and become no users', () => {
  for (const text of [
    'am12',
    'am12,user',
    'name\nam12',
    'NetID,Name\nam12,Ann Miller',
    'Student ID;Name\nam12;Ann Miller',
    'Surname,Student no.,User name\nMiller,7,am12',
  ])
    assert.equal(namesIn(text), ['am12'], text);
});

test('a list without a column of user names, or with a gap in it, is refused', () => {
  assert.throws(() => namesIn('Surname,First name\nMiller,Ann'), /none of the headings/);
  assert.throws(() => namesIn('Surname,Login\nMiller'), /line 2/);
});

test.run();
