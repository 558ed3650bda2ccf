import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { code, page, table } from './markdown.ts';

export const TESTED_MODULE = join(PROJECT_ROOT, 'live/helper/nbos_helper/tested_libraries.py');

/** The fields of `Case` in test/system/libraries/case_files.py that the generated files need. */
export interface LibraryCase {
  readonly name: string;
  readonly classes: readonly string[];
  readonly libraries: readonly string[];
  readonly pins: string;
  readonly known_failure: string;
}

export function libraryCases(): LibraryCase[] {
  const reader = join(PROJECT_ROOT, 'test/system/libraries/case_files.py');
  return JSON.parse(execFileSync('python3', ['-B', reader], { encoding: 'utf8' }));
}

/** Top-level import names of the libraries that have a case and no known failure. */
export function testedLibraries(cases: readonly LibraryCase[]): string[] {
  const failing = cases.filter((each) => each.known_failure).flatMap((each) => each.libraries);
  const all = new Set(cases.flatMap((each) => each.libraries));
  return [...all].filter((library) => !failing.includes(library)).sort();
}

export function testedModule(cases: readonly LibraryCase[]): string {
  return [
    '"""Top-level import names of the libraries whose state is tested in test/system/libraries.',
    '',
    'Generated from the cases by `npm run docs`. Do not edit.',
    '"""',
    '',
    'TESTED: frozenset[str] = frozenset((',
    ...testedLibraries(cases).map((library) => `    '${library}',`),
    '))',
    '',
  ].join('\n');
}

const SET_UP_CALLS = '[set-up calls](saving-rules.md#set-up-calls)';

export function librariesPage(cases: readonly LibraryCase[]): string {
  const title = (each: LibraryCase): string => each.name.slice(each.name.indexOf('/') + 1);
  const rows = testedLibraries(cases).map((library) => {
    const own = cases.filter((each) => each.libraries.includes(library));
    const moving = own.filter((each) => !each.pins);
    const classes = moving
      .flatMap((each) => each.classes)
      .filter((name) => name.startsWith(`${library}.`))
      .map((name) => code(name.slice(name.lastIndexOf('.') + 1)));
    const withoutClass = moving
      .filter((each) => each.classes.length === 0)
      .map((each) => title(each).replace(/^repeated calls .*/, SET_UP_CALLS));
    const pinning = own.filter((each) => each.pins).map(title);
    const saved = [...new Set(classes)].sort().join(', ');
    const states =
      [...new Set(withoutClass)].join('; ') ||
      (saved || moving.length === 0 ? '' : 'its use by other libraries in this table');
    return [code(library), saved, states, pinning.join('; ')];
  });
  const failures = cases
    .filter((each) => each.known_failure)
    .map((each) => [each.libraries.map(code).join(', '), title(each), each.known_failure]);
  return page('Libraries whose state is tested', [
    'Each [test case](../../test/system/libraries/README.md) creates objects, changes them and uses them ' +
      'again, with a move to a new process before every cell. The results equal those of a plain ' +
      'kernel, or the kernel stays on its host (it is *pinned*) and its status says why. The cases ' +
      'run on CPUs, and cover only the classes and the state that are listed here.',
    table(
      [
        'Import name',
        'Classes that are restored',
        'Also restored',
        'What keeps a kernel in its process',
      ],
      rows,
    ),
    '## Other libraries',
    'Objects of other libraries move too. If the library pickles an object with its own code, the ' +
      'kernel [keeps its process where it can](../guarantees.md#a-library-is-not-tested), and a ' +
      'new process names the variable. State that such a library keeps outside its objects may be ' +
      'reset without a note.',
    'A kernel uses a library if a cell imports it, a module beside the notebook imports it at its ' +
      'top level, or a variable holds one of its objects. The standard library, your own modules ' +
      'and the dependencies that a library loads do not count.',
    failures.length > 0 ? '## Known failures' : '',
    failures.length > 0 ? 'A library with a known failure does not count as tested.' : '',
    table(['Import name', 'Case', 'What goes wrong'], failures),
  ]);
}
