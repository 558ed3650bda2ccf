import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';

/** What may be passed on with the program, changed or not, as long as its notice goes with it. */
const FREE = new Set([
  ...['0BSD', 'Apache-2.0', 'BSD-2-Clause', 'BSD-3-Clause', 'BlueOak-1.0.0', 'ISC', 'MIT'],
  'Unlicense',
]);
/** Packages with other licences, and why we may use them all the same. */
const EXCEPTIONS: Readonly<Record<string, string>> = {
  '@expo-google-fonts/arimo': 'OFL-1.1 lets the font be passed on, and be embedded in any PDF',
  zeromq: 'MPL-2.0 covers the libzmq in it, which is used as it is',
};

interface Manifest {
  name?: string;
  license?: string | { type: string };
  licenses?: readonly { type: string }[];
}

/** What a package says of its licence, '' when it says nothing. */
function licenceOf({ license, licenses }: Manifest): string {
  if (typeof license === 'string') return license;
  return license?.type ?? licenses?.map(({ type }) => type).join(' OR ') ?? '';
}

/** Whether an expression of licences, such as "(MIT OR GPL-3.0)", leaves the choice of a free one. */
function isFree(expression: string): boolean {
  const plain = expression.replace(/[()]/g, '').trim();
  return plain
    .split(/\s+OR\s+/)
    .some((choice) => choice.split(/\s+AND\s+/).every((licence) => FREE.has(licence)));
}

test('the licences of all installed packages permit redistribution', () => {
  const lock = JSON.parse(readFileSync(join(PROJECT_ROOT, 'package-lock.json'), 'utf8'));
  const manifests = Object.keys(lock.packages)
    .filter((path) => path !== '')
    .map((path) => join(PROJECT_ROOT, path, 'package.json'))
    // Programs for other systems are not installed.
    .filter((file) => existsSync(file))
    .map((file): Manifest => JSON.parse(readFileSync(file, 'utf8')));
  assert.ok(manifests.length > 100, `${manifests.length} packages`);
  const others = manifests.filter((manifest) => !isFree(licenceOf(manifest)));
  const named = others.map((manifest) => `${manifest.name}: ${licenceOf(manifest) || 'none'}`);
  const known = (line: string): boolean => line.split(':')[0]! in EXCEPTIONS;
  assert.equal(
    named.filter((line) => !known(line)),
    [],
  );
  assert.is(
    named.filter(known).length,
    Object.keys(EXCEPTIONS).length,
    'an exception is not needed',
  );
});

test('isFree evaluates SPDX licence expressions with AND and OR', () => {
  for (const free of ['MIT', '(MIT OR GPL-3.0)', 'MIT AND ISC']) assert.ok(isFree(free), free);
  for (const other of ['', 'GPL-3.0', 'MIT AND MPL-2.0', 'SEE LICENSE IN x'])
    assert.not(isFree(other), other);
});

test.run();
