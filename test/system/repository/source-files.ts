import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { PROJECT_ROOT } from '../../support/skip.ts';

export const FOLDERS = [
  'core',
  'util',
  'traces',
  'sim',
  'experiments',
  'live',
  'web',
  'cli',
  'test',
] as const;

/** A source file by its path from the root, with `/` on every system. */
export interface Source {
  readonly path: string;
  readonly text: string;
  readonly lines: readonly string[];
}

/** Every TypeScript source of the project, in order of path. */
export function sources(): Source[] {
  const paths = FOLDERS.filter((folder) => existsSync(join(PROJECT_ROOT, folder))).flatMap(
    (folder) =>
      (readdirSync(join(PROJECT_ROOT, folder), { recursive: true }) as string[])
        .filter((file) => /\.tsx?$/.test(file))
        .map((file) => posix.join(folder, file.replaceAll('\\', '/'))),
  );
  return paths.sort().map(readSource);
}

export const HELPER_PACKAGE = 'live/helper/nbos_helper';

/** The Python modules of the helper, in order of path. */
export function helperSources(): Source[] {
  const files = readdirSync(join(PROJECT_ROOT, HELPER_PACKAGE), { recursive: true }) as string[];
  const paths = files.filter((file) => file.endsWith('.py'));
  return paths.sort().map((file) => readSource(posix.join(HELPER_PACKAGE, file)));
}

function readSource(path: string): Source {
  const text = readFileSync(join(PROJECT_ROOT, path), 'utf8');
  return { path, text, lines: text.replace(/\n$/, '').split('\n') };
}

export interface Import {
  /** path from the root for a file of ours, else the package's name as written */
  readonly target: string;
  readonly ours: boolean;
  readonly typeOnly: boolean;
}

const STATEMENT =
  /^(?:import|export)\s+(type\s)?(?:[^'";]*?\sfrom\s+)?'([^']+)'|\bimport\('([^']+)'\)/gms;

/** What a file imports or re-exports, static and dynamic. */
export function importsOf(source: Source): Import[] {
  if (source.path.endsWith('.py')) return pythonImportsOf(source);
  return [...source.text.matchAll(STATEMENT)].map(([, type, fixed, lazy]) => {
    const written = fixed ?? lazy!;
    const ours = written.startsWith('.');
    const target = ours ? posix.join(dirname(source.path), written) : written;
    return { target, ours, typeOnly: type !== undefined };
  });
}

/** The relative imports of a Python module. An imported name may itself be a module. */
function pythonImportsOf({ path, text }: Source): Import[] {
  const statements = text
    .replaceAll(/#.*/g, '')
    .matchAll(/^ *from (\.+)([\w.]*) import (\([^)]*\)|.*)/gm);
  return [...statements].flatMap(([, dots, module, names]) => {
    const base = posix.join(path, '../'.repeat(dots!.length), module!.replaceAll('.', '/'));
    const targets = names!
      .match(/(?<!as )\b(?!as\b)\w+/g)!
      .map((name) =>
        [posix.join(base, name), base]
          .flatMap((each) => [`${each}.py`, `${each}/__init__.py`])
          .find((file) => existsSync(join(PROJECT_ROOT, file))),
      );
    return [...new Set(targets)].map((target) => ({
      target: target!,
      ours: true,
      typeOnly: false,
    }));
  });
}

/** The text without comments and without what stands inside quotes; lines stay where they are. */
export function bareCode(text: string): string {
  const blank = (match: string): string => match.replaceAll(/[^\n]/g, ' ');
  return text.replaceAll(
    /\/\*[\s\S]*?\*\/|\/\/[^\n]*|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"/g,
    blank,
  );
}
