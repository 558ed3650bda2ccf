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
      'again, with a move to a new process before every cell. A test passes if its results equal those of an ordinary Jupyter ' +
      "kernel. For state that cannot be saved, the test checks that NotebookOS refuses to move the kernel (*pins* it), and that the kernel's status says why. The tests " +
      'run on CPUs, and cover only the classes and the state that are listed here.',
    table(
      [
        'Import name',
        'Classes that are restored',
        'Titles of other tests in which state is restored',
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
      "* A kernel cannot move if an untested library's own code pickles one of your objects, because that code may leave something out.",
      "* A kernel cannot move if an untested library's global state, such as a counter, a cache or a random generator, has changed since " +
        "the import. Changes to a library's loggers and simple settings are saved, so they do not prevent a move.",
      '* A kernel cannot move to a new process once a cell has called an untested library that may keep hidden state, for example in native code. If NotebookOS cannot tell whether a cell has ' +
        'called an untested library, it assumes that the cell has. Merely importing an untested native library in a cell does not prevent a move. A kernel cannot move or hibernate if one of your own modules imports an untested native library at its top level.',
    ].join('\n'),
    'A kernel uses a library if a cell imports it, a module beside the notebook imports it at its ' +
      'top level, or a variable holds one of its objects. The standard library, your own modules ' +
      'and the dependencies that a library loads never count as untested libraries.',
    failures.length > 0 ? '## Known failures' : '',
    failures.length > 0 ? 'A library with a known failure does not count as tested.' : '',
    table(['Import name', 'Case', 'What goes wrong'], failures),
  ]);
}
