import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { bareCode, FOLDERS, sources } from './source-files.ts';

const ALL = sources();
const LINE_COLUMNS = 100;

test('lines have at most 100 columns', () => {
  const wrong = ALL.flatMap(({ path, lines }) =>
    lines.flatMap((line, at) =>
      line.length > LINE_COLUMNS && !isLongText(line) ? [`${path}:${at + 1} ${line.length}`] : [],
    ),
  );
  assert.equal(wrong, []);
});

/** A quoted sentence or a pattern is not broken only to fit. */
function isLongText(line: string): boolean {
  return /^\s*(\w+: )?(['"`/].*['"`/][dgimsuvy]*[,;)]*|.*['"`].{30,}['"`].*)$/.test(line);
}

test('no banner comments and no notes to self', () => {
  const wrong = ALL.filter(({ path }) => path !== 'test/system/repository/style.test.ts').flatMap(
    ({ path, lines }) =>
      lines.flatMap((line, at) =>
        /^\s*(\/\/|\/?\*+)\s*[-=*#~_]{4,}|\/\/ ?(TODO|FIXME|XXX|HACK)\b/.test(line)
          ? [`${path}:${at + 1} ${line.trim()}`]
          : [],
      ),
  );
  assert.equal(wrong, []);
});

test('no object literal is spread only to keep its fields on one line', () => {
  const wrong = ALL.filter(({ text }) => /\.\.\.\{/.test(bareCode(text))).map(({ path }) => path);
  assert.equal(wrong, []);
});

test('no file or declaration has a vague name such as utils, helpers or manager', () => {
  const vague = /(^|[-_./])(utils?|helpers|common|manager|misc)([-_./]|$)/i;
  const vagueNames =
    /\b(?:class|function|interface|type|const|let)\s+(\w*(?:Utils?|Helpers?|Manager|Misc)|utils?|helpers?|misc)\b/;
  const wrong = ALL.flatMap(({ path, text }) => {
    const declared = vagueNames.exec(bareCode(text))?.[1];
    return [
      ...(vague.test(path.replace(/^(test\/)?util\/|\.ts$/g, '')) ? [path] : []),
      ...(declared ? [`${path}: ${declared}`] : []),
    ];
  });
  assert.equal(wrong, []);
});

test('an index.ts contains no functions, classes or conditions', () => {
  const wrong = ALL.filter(({ path }) => path.endsWith('/index.ts'))
    .filter(({ text }) => /=>|\bfunction\b|\bclass\b|\bif\b/.test(bareCode(text)))
    .map(({ path }) => path);
  assert.equal(wrong, []);
});

test('product code throws no plain Error or TypeError, which have no error code', () => {
  const wrong = ALL.filter(({ path }) => !path.startsWith('test/')).flatMap(({ path, lines }) =>
    lines.flatMap((line, at) =>
      /throw (new )?(Error|TypeError)\(/.test(line) ? [`${path}:${at + 1}`] : [],
    ),
  );
  assert.equal(wrong, []);
});

test('every top folder has a README', () => {
  const used = FOLDERS.filter((folder) => ALL.some(({ path }) => path.startsWith(`${folder}/`)));
  assert.equal(
    used.filter((folder) => !existsSync(join(PROJECT_ROOT, folder, 'README.md'))),
    [],
  );
});

test('every test file ends with a call of run()', () => {
  const wrong = ALL.filter(({ path }) => path.endsWith('.test.ts'))
    .filter(({ text }) => !/\w+\.run\(\);\n$/.test(text))
    .map(({ path }) => path);
  assert.equal(wrong, []);
});

test.run();
