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

/** Titles of cases that many libraries have. The page names each once, with its libraries. */
const SET_UP_CALLS = /^repeated calls /;
const CLOSED_OBJECTS = /^objects that a `with` block has closed$/;

export function librariesPage(cases: readonly LibraryCase[]): string {
  const title = (each: LibraryCase): string => each.name.slice(each.name.indexOf('/') + 1);
  const libraries = testedLibraries(cases).map((library) => {
    const own = cases.filter((each) => each.libraries.includes(library));
    const moving = own.filter((each) => !each.pins);
    const classes = moving
      .flatMap((each) => each.classes)
      .filter((name) => name.startsWith(`${library}.`))
      .map((name) => code(name.slice(name.lastIndexOf('.') + 1)));
    const states = [...new Set(moving.filter((each) => each.classes.length === 0).map(title))];
    const cells = [
      [...new Set(classes)].sort().join(', '),
      states.filter((each) => !SET_UP_CALLS.test(each) && !CLOSED_OBJECTS.test(each)).join('; '),
      own
        .filter((each) => each.pins)
        .map(title)
        .join('; '),
    ];
    const isIndirect = moving.length > 0 && classes.length + states.length === 0;
    return { name: code(library), states, cells, isIndirect };
  });
  const rows = libraries
    .filter(({ cells }) => cells.some((cell) => cell !== ''))
    .map(({ name, cells }) => [name, ...cells]);
  const namesOf = (some: typeof libraries): string => some.map(({ name }) => name).join(', ');
  const withCase = (pattern: RegExp): string =>
    namesOf(libraries.filter(({ states }) => states.some((each) => pattern.test(each))));
  const failures = cases
    .filter((each) => each.known_failure)
    .map((each) => [each.libraries.map(code).join(', '), title(each), each.known_failure]);
  return page('Libraries whose state is tested', [
    'Each [test case](../../test/system/libraries/README.md) creates objects, changes them and uses them ' +
      'again, with a move to a new process before every cell. A case passes if its results equal those of a plain ' +
      'kernel, or if the kernel stays on its host (it is *pinned*) and its status says why. The tests ' +
      'run on CPUs, and cover only the classes and the state that are listed here.',
    table(
      [
        'Import name',
        'Classes that are restored',
        'Other state that is restored after a move',
        'What keeps a kernel from hibernating or moving',
      ],
      rows,
    ),
    [
      `* The tests cover [calls that change settings](saving-rules.md#set-up-calls) in ${withCase(SET_UP_CALLS)}.`,
      `* The tests cover objects that a \`with\` block has closed, in ${withCase(CLOSED_OBJECTS)}.`,
      `* ${namesOf(libraries.filter((each) => each.isIndirect))} are tested only through other libraries that use them.`,
    ].join('\n'),
    '## Other libraries',
    'Objects of other libraries are saved too. An untested library [keeps a kernel from moving or hibernating]' +
      '(../guarantees.md#silent-losses) in three cases:',
    [
      '* An untested library keeps a kernel in place if it pickles one of your objects with its own code, which may leave something out.',
      '* An untested library keeps a kernel in place if its global state has changed since its import, such as a counter, a cache or a ' +
        "random generator. Changes to a library's loggers and simple settings are saved, so they never keep a kernel in place.",
      '* If an untested library has state that cannot be inspected, as in native code, the kernel stays in place once a cell may have ' +
        'called that library. Merely importing an untested native library leaves the kernel free to move, but any use of the library in one of your own modules keeps the kernel in place.',
    ].join('\n'),
    'A kernel uses a library if a cell imports it, a module beside the notebook imports it at its ' +
      'top level, or a variable holds one of its objects. The standard library, your own modules ' +
      'and the dependencies that a library loads never count as untested libraries.',
    failures.length > 0 ? '## Known failures' : '',
    failures.length > 0 ? 'A library with a known failure does not count as tested.' : '',
    table(['Import name', 'Case', 'What goes wrong'], failures),
  ]);
}
