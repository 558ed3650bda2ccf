import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPORTS, type ReportName } from '../../../core/record/columns.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingPython } from '../e2e/parts.ts';
import { sources } from '../repository/source-files.ts';
import { libraryCases, TESTED_MODULE, testedLibraries, testedModule } from './libraries.ts';
import { REFERENCE_FOLDER, referenceFiles } from './pages.ts';
import { describedRoutes, registeredRoutes } from './routes.ts';
import { formatsPage } from './stored-formats.ts';

const committed = (name: string): string => readFileSync(join(REFERENCE_FOLDER, name), 'utf8');

testWithPart(test, missingPython, 'the generated files of docs/reference are up to date', () => {
  const files = referenceFiles();
  const generated = readdirSync(REFERENCE_FOLDER).filter(
    (name) => !name.endsWith('.md') || committed(name).startsWith('<!-- Generated'),
  );
  assert.equal(generated.sort(), Object.keys(files).sort());
  for (const [name, text] of Object.entries(files))
    assert.fixture(committed(name), text, `${name} is out of date: run npm run docs and commit`);
});

testWithPart(test, missingPython, 'the helper lists the libraries that the matrix tests', () => {
  const message = 'tested_libraries.py is out of date: run npm run docs and commit';
  assert.fixture(readFileSync(TESTED_MODULE, 'utf8'), testedModule(libraryCases()), message);
});

test('a library with a known failure does not count as tested', () => {
  const passing = { name: 'a/b', classes: [], libraries: ['a', 'b'], pins: '', known_failure: '' };
  const failing = { ...passing, libraries: ['b'], known_failure: 'loses its seed' };
  assert.equal(testedLibraries([passing, failing]), ['a']);
});

test('every column of every report has a row with its meaning', () => {
  for (const report of Object.keys(REPORTS) as ReportName[]) {
    const section = committed('columns.md').split(`## ${report}\n`)[1]!.split('\n## ')[0]!;
    for (const { name } of REPORTS[report])
      assert.match(
        section,
        new RegExp(`\\n[^|\\n]*\`${name}\`[^|\\n]* \\| \\S`),
        `${report}: ${name}`,
      );
  }
});

test('describedRoutes throws for an undocumented route, and for a stale description', () => {
  const more = registeredRoutes().set('GET /nbos/new', 'user');
  assert.throws(() => describedRoutes(more), /lacks GET \/nbos\/new$/);
  const fewer = registeredRoutes();
  fewer.delete('GET /healthz');
  assert.throws(() => describedRoutes(fewer), /must drop GET \/healthz$/);
});

test('only the health check, the login and invited hosts need no token', () => {
  const open = [...registeredRoutes()].filter(([, access]) => access === 'open');
  assert.equal(
    open.map(([route]) => route),
    [
      'GET /healthz',
      'GET /nbos/sign-in',
      'GET /nbos/sign-in/callback',
      'POST /',
      'POST /nbos/join',
      'POST /nbos/login',
    ],
  );
});

test('the response types that the reference names exist', () => {
  const types = sources()
    .filter(({ path }) => /^live\/protocol\/api\/(admin|workload|job)-types\.ts$/.test(path))
    .map(({ text }) => text)
    .join('');
  for (const { returns } of describedRoutes())
    if (returns !== undefined)
      assert.match(types, `export interface ${returns.replace('[]', '')} `);
});

test('formatsPage throws for a versioned format without a description', () => {
  const added = { path: 'live/new.ts', text: 'const NEW_FORMAT = 1;\n', lines: [] };
  assert.throws(() => formatsPage([...sources(), added]), /lacks live\/new\.ts$/);
});

test.run();
