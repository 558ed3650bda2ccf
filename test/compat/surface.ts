import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { works } from '../cli/here.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { fieldsOf } from './snapshot.ts';

/** A built checkout: this one, or that of a release. It is used only as a user would use it. */
export interface Build {
  readonly root: string;
  /** Runs a command line that must succeed in the folder `cwd`, and returns what it printed. */
  readonly nbos: (line: string, cwd: string) => Promise<string>;
}

export const THIS_BUILD: Build = {
  root: PROJECT_ROOT,
  nbos: (line, cwd) => works(line.split(' '), cwd),
};

/** Finds the entries of one snapshot. `scratch` is an empty folder. */
type Surface = (build: Build, scratch: string) => Promise<string[]>;

export const SURFACES: Readonly<Record<string, Surface>> = { commands, options, library, results };
/** Of the commands that take many seconds whatever their input. */
export const SLOW_SURFACES: Readonly<Record<string, Surface>> = { 'slow-results': slowResults };

/** Every command, with its flags. */
async function commands(build: Build, scratch: string, command = 'nbos'): Promise<string[]> {
  const line = command === 'nbos' ? '--help --all' : `${command.slice('nbos '.length)} --help`;
  const help = await build.nbos(line, scratch);
  const flags = [...help.matchAll(/^ {2}(?:(-\w), | {4})?(--[\w-]+)/gm)].flatMap(([, ...names]) =>
    names.filter(Boolean).map((name) => `${command} ${name}`),
  );
  const entries = [command, ...flags];
  for (const [, below] of help.matchAll(new RegExp(`^ {2}(${command} [a-z][\\w-]*)`, 'gm')))
    entries.push(
      ...(below === 'nbos completion' ? [below] : await commands(build, scratch, below)),
    );
  return entries;
}

/** Every option with its unit, and the names of the policies and placements. */
async function options(build: Build, scratch: string): Promise<string[]> {
  const json = async (line: string) => JSON.parse(await build.nbos(`${line} --json`, scratch));
  const table: { option: string; unit: string }[] = await json('config --defaults');
  const lists: Record<string, { name: string }[]> = await json('policy list');
  return [
    ...table.map(({ option, unit }) => `option ${option}${unit && ` [${unit}]`}`),
    ...Object.entries(lists).flatMap(([kind, all]) => all.map(({ name }) => `${kind} ${name}`)),
  ];
}

/** The exports and declared types of the package, and the fields of what its functions return. */
async function library({ root }: Build): Promise<string[]> {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const load = (path: string) => import(pathToFileURL(join(root, path)).href);
  const entries: string[] = [];
  for (const [entry, { types, default: code }] of Object.entries<Record<string, string>>(exports)) {
    const name = join('notebookos', entry);
    entries.push(name);
    if (types === undefined || code === undefined) continue;
    entries.push(...Object.keys(await load(code)).map((each) => `${name} exports ${each}`));
    const text = readFileSync(join(root, types), 'utf8');
    const others = [...text.matchAll(/^export type \* from '(.*)\.ts'/gm)].map(([, path]) =>
      readFileSync(join(root, types, '..', `${path}.d.ts`), 'utf8'),
    );
    const declared = [text, ...others].flatMap(declaredIn);
    entries.push(...declared.map((each) => `${name} declares ${each}`));
  }
  const { compare, simulate, synthesize } = await load(exports['.'].default);
  const trace = synthesize({ profile: 'adobe-15s', sessions: 4, hours: 2, seed: 1 });
  const config = { hosts: 8 };
  const compared = await compare({ trace, policies: ['reservation', 'lcp'], config, seeds: 2 });
  const overloaded = await compare({ trace, policies: ['reservation'], config: { hosts: 1 } });
  const measures: { measure: { name: string } }[] = compared.policies[0].measures;
  return [
    ...entries,
    ...fieldsOf(await simulate({ trace, policy: 'notebookos', config }), 'simulate()'),
    ...fieldsOf(compared, 'compare()'),
    ...fieldsOf({ warnings: overloaded.warnings }, 'compare()'),
    ...measures.map(({ measure }) => `compare() measures ${measure.name}`),
  ];
}

function declaredIn(declarations: string): string[] {
  const lists = [...declarations.matchAll(/^export (?:type )?\{([^}]*)\}/gm)];
  const own = declarations.matchAll(
    /^export (?:declare )?(?:interface|type|const|function|class) (\w+)/gm,
  );
  return [
    ...lists.flatMap(([, list]) => list!.split(',')).map((each) => each.trim().split(' ').at(-1)!),
    ...[...own].map(([, name]) => name!),
  ].filter(Boolean);
}

const CLUSTER = '--hosts 8 --set timelineMs=600000';
const POLICY = `export default {
  name: 'own', summary: 'a policy of a user', defaults: { replicas: 1 }, container: 'session',
  commit: 'placement', replicated: false, stateRead: 'never', stateWrite: 'none',
  deviceLoad: 'once', migrates: false, dynamicRequests: false, billing: 'reserved',
};`;

/** The --json fields of the simulator's commands; the files that they write; columns and fields. */
async function results(build: Build, scratch: string): Promise<string[]> {
  const experiment = {
    name: 'e',
    traces: [{ path: 'trace' }],
    policies: ['reservation', 'notebookos'],
    clusters: [{ hosts: 8, timelineMs: 600_000 }],
    seeds: 2,
  };
  writeFileSync(join(scratch, 'e.json'), JSON.stringify(experiment));
  const entries: string[] = [];
  const run = async (command: string, words: string) =>
    entries.push(...(await jsonFields(build, scratch, command, words)));
  await run('trace synthesize', '--sessions 4 --hours 2 --out trace');
  await run('trace check', 'trace');
  await run('trace describe', 'trace --hosts 8');
  await run('trace sample', 'trace --window 1h --out sampled');
  await run('simulate', `--trace trace ${CLUSTER} --window 2h --peak 64 --events --out run`);
  await run('trace import', 'run/cells.csv --out imported');
  const [session] = readFileSync(join(scratch, 'run', 'cells.csv'), 'utf8')
    .split('\n')[1]!
    .split(',');
  await run('explain', `run --session ${session} --cell 0`);
  await run('report', 'run');
  await run(
    'compare',
    `--trace trace ${CLUSTER} --policies reservation,lcp --seeds 2 --out comparison`,
  );
  await run('report', 'comparison');
  const overloaded = '--trace trace --hosts 1 --policies reservation';
  const warned = await jsonFields(build, scratch, 'compare', overloaded);
  entries.push(...warned.filter((field) => field.includes(' .warnings')));
  await run('experiment validate', 'e.json');
  await run('experiment run', 'e.json --out experiment');
  await run('experiment show', 'e.json --out experiment');
  await run('policy list', '');
  await run('config', '--defaults');
  const folders = ['trace', 'run', 'comparison', 'experiment'];
  return [
    // The defaults of options have every type and shape; the snapshot of options lists them.
    ...entries.filter((entry) => !entry.includes('[].default')),
    ...folders.flatMap((folder) => contentsOf(scratch, folder)),
  ];
}

async function slowResults(build: Build, scratch: string): Promise<string[]> {
  writeFileSync(join(scratch, 'own.mjs'), POLICY);
  const entries = [
    ...(await jsonFields(build, scratch, 'demo', '--out demo')),
    ...readdirSync(join(scratch, 'demo')).flatMap((name) =>
      name[0] === '.' ? [] : `demo/${name}`,
    ),
    ...(await jsonFields(build, scratch, 'policy check', './own.mjs')),
  ];
  // The first release has no such command. If this build lacks it, its entries count as gone.
  if (!(await build.nbos('--help --all', scratch)).includes('nbos plan')) return entries;
  await build.nbos('trace synthesize --sessions 4 --hours 2 --out trace', scratch);
  await build.nbos(`simulate --trace trace ${CLUSTER} --out run`, scratch);
  const plan = '--from run --target delay.p95<10min --seeds 1 --hosts 8';
  return [...entries, ...(await jsonFields(build, scratch, 'plan', plan))];
}

async function jsonFields(
  build: Build,
  cwd: string,
  command: string,
  words: string,
): Promise<string[]> {
  const printed = await build.nbos([command, words, '--json'].filter(Boolean).join(' '), cwd);
  return fieldsOf(JSON.parse(printed), `nbos ${command} --json `);
}

function contentsOf(scratch: string, folder: string): string[] {
  const paths = readdirSync(join(scratch, folder), { recursive: true, encoding: 'utf8' });
  return paths.flatMap((path) => {
    const file = join(scratch, folder, path);
    if (!statSync(file).isFile()) return [];
    const name = join(folder, path.replace(/^runs\/[^/]+/, 'runs/KEY'));
    return [name, ...partsOf(name, readFileSync(file, 'utf8')).map((part) => `${name} ${part}`)];
  });
}

function partsOf(name: string, text: string): string[] {
  // The snapshot of options lists the members of `config`. The cells of report.json have any type.
  if (name.endsWith('.json'))
    return fieldsOf(JSON.parse(text)).filter((field) => !/^\.config\.|\.rows\[/.test(field));
  if (!name.endsWith('.csv')) return [];
  const [columns, ...rows] = text
    .trimEnd()
    .split('\n')
    .map((line) => line.split(','));
  const measure = columns!.indexOf('measure');
  return [
    ...columns!.map((column) => `column ${column}`),
    ...(measure < 0 ? [] : rows.map((row) => `measure ${row[measure]}`)),
  ];
}
