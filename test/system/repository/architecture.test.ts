import { readFileSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { join, posix } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';
import {
  bareCode,
  HELPER_PACKAGE,
  helperSources,
  importsOf,
  type Source,
  sources,
} from './source-files.ts';

const ALL = sources();
const HELPER = helperSources();
const PRODUCT = ALL.filter(({ path }) => folderOf(path) !== 'test');

/** Which folders a folder may import from; dependencies run one way. */
const BELOW: Record<string, readonly string[]> = {
  core: [],
  util: ['core'],
  traces: ['core', 'util'],
  sim: ['core', 'util', 'traces'],
  live: ['core', 'util', 'traces'],
  web: ['core', 'util', 'traces', 'sim', 'live'],
  experiments: ['core', 'util', 'traces', 'sim'],
  test: ['core', 'util', 'traces', 'sim', 'live', 'experiments', 'cli', 'web'],
  cli: ['util', 'traces', 'sim', 'live', 'experiments', 'core'],
};

/** What files of data need of core: words, sizes, options and columns, but no decisions. */
const CORE_FOR_TRACES =
  /^core\/(errors|number-text|state\/resources|hash|jobs\/recorded-job|config\/.*|record\/.*)\.ts$/;

function folderOf(path: string): string {
  return path.split('/')[0]!;
}

function isIn(folder: string): (source: Source) => boolean {
  return (source) => folderOf(source.path) === folder;
}

test('top-level folders import only the folders in the layers below them', () => {
  const wrong = ALL.flatMap((source) =>
    importsOf(source)
      .filter((each) => each.ours)
      .filter(({ target }) => {
        const [from, to] = [folderOf(source.path), folderOf(target)];
        return from !== to && !BELOW[from]!.includes(to);
      })
      .map(({ target }) => `${source.path} imports ${target}`),
  );
  assert.equal(wrong, []);
});

test('traces and util take only data types from core', () => {
  const wrong = [...ALL.filter(isIn('traces')), ...ALL.filter(isIn('util'))].flatMap((source) =>
    importsOf(source)
      .filter(({ target }) => target.startsWith('core/') && !CORE_FOR_TRACES.test(target))
      .map(({ target }) => `${source.path} imports ${target}`),
  );
  assert.equal(wrong, []);
});

test('no file is part of an import cycle, type imports included', () => {
  const graph = new Map(
    [...PRODUCT, ...HELPER].map((source) => [
      source.path,
      importsOf(source).flatMap((each) => (each.ours ? [each.target] : [])),
    ]),
  );
  const done = new Set<string>();
  const cycles: string[] = [];
  const visit = (path: string, above: readonly string[]): void => {
    if (above.includes(path)) cycles.push([...above.slice(above.indexOf(path)), path].join(' > '));
    if (done.has(path) || above.includes(path)) return;
    for (const next of graph.get(path) ?? []) visit(next, [...above, path]);
    done.add(path);
  };
  for (const path of graph.keys()) visit(path, []);
  assert.equal(cycles, []);
});

/** The sibling folders that contain two files, or undefined if one file lies above the other. */
function siblingFolders(from: string, to: string): [string, string] | undefined {
  const [a, b] = [posix.dirname(from).split('/'), posix.dirname(to).split('/')];
  const depth = a.findIndex((name, at) => name !== b[at]) + 1;
  if (depth === 0 || depth > b.length) return undefined;
  return [a.slice(0, depth).join('/'), b.slice(0, depth).join('/')];
}

test('no two folders import each other, subfolders included, unless one lies in the other', () => {
  const crossings = PRODUCT.flatMap((source) =>
    importsOf(source).flatMap(({ ours, target }) => {
      const folders = ours ? siblingFolders(source.path, target) : undefined;
      return folders === undefined ? [] : [{ folders, text: `${source.path} imports ${target}` }];
    }),
  );
  const edges = new Set(crossings.map(({ folders }) => folders.join(' ')));
  assert.ok(edges.has('live/agent live/protocol'));
  const mutual = crossings
    .filter(({ folders: [from, to] }) => edges.has(`${to} ${from}`))
    .map(({ text }) => text);
  assert.equal(mutual, []);
});

/** The helper's folders, lowest first. '.' stands for the files at its top. */
const HELPER_LAYERS =
  '. buffers wire gpu pickling namespace process libraries verify need shell'.split(' ');

test("imports run one way between the helper's folders", () => {
  const layerOf = (path: string): number =>
    HELPER_LAYERS.indexOf(posix.dirname(posix.relative(HELPER_PACKAGE, path)));
  const imports = HELPER.filter(({ path }) => !path.endsWith('/install.py')).flatMap((source) =>
    importsOf(source).map(({ target }) => [source.path, target] as const),
  );
  assert.ok(imports.length > 300);
  assert.equal(
    imports.filter(([from, to]) => layerOf(to) < 0 || layerOf(to) > layerOf(from)),
    [],
  );
});

test('only one module of the Python helper accesses raw memory', () => {
  const raw =
    /\b(from_address|string_at|memmove|memset|pythonapi|py_object|words_of|word_at)\b|(_bytes|_at|cast)\(id\(/;
  const files = HELPER.filter(({ text }) => raw.test(text)).map(({ path }) => path);
  assert.equal(files, [`${HELPER_PACKAGE}/internals.py`]);
});

/** The functions that may discard any exception, by the reason why that hides no lost state. */
const MAY_DISCARD = {
  'the value is then saved in a slower way, or reported':
    'card_of copies_on_write data_of_member find_witness joins load_or_break look made_again ' +
    'part_of_package shape_of handle_park',
  'the object has no such part':
    'ask_psutil attributes_of module_names namespace_of ranges_of_array take',
  'all variables are then checked': 'begin_cell',
  'it keeps the process': 'run_probes',
  'a value that needs the module reports it': 'give import_named import_now',
  'no value depends on it':
    'do_execute bytes_beside cached_bytes empty_caches empty_caches end_on_cards ' +
    'find_fields flush_output make_array_view no_output trace_of versions_of',
};

test('the helper reports exceptions through problems.py, unless they can hide no lost state', () => {
  const discards =
    /^( +)(except( (Base)?Exception)?:\n(?!(.*\n){0,2} *raise\n)|.*suppress\((Base)?Exception\))/gm;
  const found = HELPER.flatMap(({ text }) =>
    [...text.matchAll(discards)].map(({ index, 1: indent }) => {
      const outer = new RegExp(String.raw`(?<=^ {0,${indent!.length - 1}}(async )?def )\w+`, 'gm');
      return text.slice(0, index).match(outer)!.at(-1);
    }),
  );
  // The wrapper of `do_execute` has two such handlers.
  const allowed = `do_execute ${Object.values(MAY_DISCARD).join(' ')}`.split(' ');
  assert.equal(found.sort(), allowed.sort());
});

test("every file in the helper's libraries/ is imported, and so registered", () => {
  const [index, ...files] = HELPER.filter(({ path }) => path.includes('/libraries/'));
  assert.equal(
    importsOf(index!).map(({ target }) => target),
    files.map(({ path }) => path),
  );
});

/** The imports of files in `folder` by the rest of the product. */
function importsInto(folder: string): { path: string; target: string }[] {
  return PRODUCT.filter(({ path }) => !path.startsWith(folder)).flatMap((source) =>
    importsOf(source)
      .filter(({ target }) => target.startsWith(folder))
      .map(({ target }) => ({ path: source.path, target })),
  );
}

const CROSSINGS = [...importsInto('live/gateway/'), ...importsInto('live/agent/')];

test('the gateway and the agent do not import each other', () => {
  const wrong = CROSSINGS.filter(({ path }) => /^live\/(gateway|agent)\//.test(path));
  assert.equal(wrong, []);
});

/** What a file may import directly, because it must not load a whole gateway or agent. */
const DIRECT: Record<string, RegExp> = {
  // Most commands load these tables of defaults.
  'live/options.ts': /\/(limits|options)\.ts$/,
  'live/site/settings.ts': /\/docker-settings\.ts$/,
  // Loaded on demand.
  'live/site/docker-options.ts': /\/kernel-factory\.ts$/,
  // Runs in a browser.
  'web/cell-output.tsx': /\/output-text\.ts$/,
};

test('outsiders use the gateway and the agent through their index.ts', () => {
  const wrong = CROSSINGS.filter(
    ({ path, target }) => !/^live\/\w+\/index\.ts$/.test(target) && !DIRECT[path]?.test(target),
  );
  assert.equal(wrong, []);
});

/** Where `words` stand in code, outside comments and quotes. */
function uses(source: Source, words: RegExp): string[] {
  return bareCode(source.text)
    .split('\n')
    .flatMap((line, at) => {
      const found = words.exec(line);
      return found === null ? [] : [`${source.path}:${at + 1} ${found[0]}`];
    });
}

const IMPURE =
  /\b(async|await|Promise|Date|Math\.random|setTimeout|setInterval|setImmediate|queueMicrotask|performance|console|process|globalThis|require|fetch|crypto)\b(?!:)/;

test('core is pure: no async code, clocks, randomness, I/O or third-party imports', () => {
  const core = ALL.filter(isIn('core'));
  assert.ok(core.length > 10);
  assert.equal(
    core.flatMap((source) => uses(source, IMPURE)),
    [],
  );
  const foreign = core.flatMap((source) =>
    importsOf(source)
      .filter((each) => !each.ours)
      .map(({ target }) => `${source.path} imports ${target}`),
  );
  assert.equal(foreign, []);
});

const LIFECYCLE = 'live/gateway/control/kernels/lifecycle/';

/** Files outside the state machine whose pure functions and constants it uses. */
const PURE_HELPERS = [
  /^core\/(backoff|kernels\/replica-count)\.ts$/,
  /^(core\/errors|live\/(protocol\/(exit-diagnosis|log\/(entries|silent-host-grace|state-loss-texts|reasons-to-keep-process|entry-and-cell-summaries))|gateway\/(limits|control\/kernels\/(execute-request|replica-start-request))))\.ts$/,
  /^core\/state\/(room-for-running-work|session)\.ts$/,
  /\/(api\/job-types|kernels\/cell)\.ts$/,
];

test('the state machine of a kernel does no I/O, and calls no other part of the gateway', () => {
  const isInside = (path: string): boolean => path.startsWith(LIFECYCLE);
  const files = ALL.filter(
    ({ path }) => isInside(path) || /control\/kernels\/(kernel|lifecycle-state)\.ts$/.test(path),
  );
  assert.ok(files.length > 10);
  const wrong = files.flatMap((source) => [
    // A replica's position has a field that is called `process`.
    ...uses(source, IMPURE).filter((use) => !use.endsWith(' process')),
    ...uses(source, /(?<!\.)\bprocess\./),
    ...importsOf(source)
      .filter(({ typeOnly }) => isInside(source.path) && !typeOnly)
      .filter(({ target }) => !isInside(target) && !PURE_HELPERS.some((pure) => pure.test(target)))
      .map(({ target }) => `${source.path} imports ${target}`),
  ]);
  assert.equal(wrong, []);
});

/** These files fill in a kernel before any other part sees it. */
const BUILDERS = /^live\/gateway\/control\/kernels\/(recovery-from-reports|kernel-table)\.ts$/;

/** Who may write each group of a kernel's fields. The runner passes `mutable` to the state machine. */
const WRITERS: Record<string, string> = {
  '.mutable,': 'kernel-actions/lifecycle-runner.ts',
  '.mutable.cellQueue': 'cells/',
  '.mutable.clients': 'delivery/',
  '.mutable.routing': 'kernel-actions/message-router.ts',
  '.mutable.activity': 'kernel-actions/',
};

test("each group of a kernel's fields has one writer", () => {
  const writes = ALL.filter(
    ({ path }) => path.startsWith('live/gateway/') && !BUILDERS.test(path),
  ).flatMap((source) => uses(source, /(?<=kernel)\.mutable\b[^.]|(?<!\.)\.mutable\.\w+/));
  assert.ok(writes.length > 20);
  const wrong = writes.filter(
    (use) => !use.startsWith(`live/gateway/control/${WRITERS[use.split(' ')[1]!]}`),
  );
  assert.equal(wrong, []);
});

test('only the state machine of a kernel writes its lifecycle and replica state', () => {
  const owners = String.raw`\b(life|rest|replica|member)`;
  const writes = new RegExp(
    String.raw`${owners}(\.\w+)+ (\|\||&&|\?\?)?= |Object\.assign\([\w.]*${owners}\b|` +
      String.raw`\b(members|life\.\w+)\.(set|delete|clear|push|shift|splice)\(`,
  );
  const others = ALL.filter(
    ({ path }) =>
      path.startsWith('live/gateway/') && !path.startsWith(LIFECYCLE) && !BUILDERS.test(path),
  );
  assert.equal(
    others.flatMap((source) => uses(source, writes)),
    [],
  );
});

const SUPERVISOR = 'live/agent/supervisor/';

test("the supervisor's state machine does no I/O", () => {
  const files = ALL.filter(({ path }) => path === `${SUPERVISOR}step.ts`);
  for (const source of files)
    for (const { target, typeOnly } of importsOf(source)) {
      const next = ALL.find(({ path }) => path === target)!;
      if (!typeOnly && target.startsWith(SUPERVISOR) && !files.includes(next)) files.push(next);
    }
  assert.ok(files.length > 8);
  const impure = files.flatMap((source) => uses(source, IMPURE));
  // Its state has a field that is called `process`.
  assert.equal(
    impure.filter((use) => !use.endsWith(' process')),
    [],
  );
});

test('replica code never starts, parks or leases directly: the supervisor does', () => {
  const calls =
    /\b(runtime\??\.(start|stop|pause|resume)|(cards|cuda)\??\.(park|restore)|devices\.(take|release|suspend|reclaim|bind|unbind|forget))\(/;
  const files = ALL.filter(({ path }) => path.startsWith('live/agent/replica/'));
  assert.equal(
    files.flatMap((source) => uses(source, calls)),
    [],
  );
});

test('the simulator uses no wall clock, timers or Math.random', () => {
  const wrong = ALL.filter(isIn('sim')).flatMap((source) =>
    uses(source, /\b(Date|Math\.random|setTimeout|setInterval)\b/),
  );
  assert.equal(wrong, []);
});

test('no program file draws from Math.random', () => {
  const files = ALL.filter((source) => folderOf(source.path) !== 'test');
  assert.equal(
    files.flatMap((source) => uses(source, /\bMath\.random\b/)),
    [],
  );
});

test('every package that the program imports is declared in package.json', () => {
  const manifest = JSON.parse(readFileSync(join(PROJECT_ROOT, 'package.json'), 'utf8'));
  // Examples import the package itself, as its users do.
  const own = manifest.name as string;
  const known = new Set([own, ...Object.keys(manifest.dependencies), ...builtinModules]);
  const typeOnly = new Set(['yargs']);
  // The page is bundled with what it imports, and dashboards are committed as files.
  const program = ALL.filter(
    ({ path }) => !['test', 'web'].includes(folderOf(path)) && !path.startsWith('live/monitoring/'),
  );
  const wrong = program.flatMap((source) =>
    importsOf(source)
      .filter((each) => !each.ours && !(each.typeOnly && typeOnly.has(each.target)))
      .map(({ target }) => target.replace(/^node:/, ''))
      .filter((target) => !known.has(target) && !known.has(packageOf(target)))
      .map((target) => `${source.path} imports ${target}`),
  );
  assert.equal(wrong, []);
});

function packageOf(target: string): string {
  const parts = target.split('/');
  return parts.slice(0, target.startsWith('@') ? 2 : 1).join('/');
}

test.run();
