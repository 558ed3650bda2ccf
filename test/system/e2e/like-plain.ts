import {
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import seedrandom from 'seedrandom';

/** The random notebook of like-plain.real.test.ts, and what happens around it. */

/** The ways in which a kernel's process ends. */
const ENDINGS = ['hibernate', 'crash', 'reopen', 'restart the site', 'move', 'fork'] as const;

export type Step = { readonly name: string } & (
  | { readonly is: 'cell'; readonly code: string }
  | { readonly is: 'checkpoint'; readonly mb: number; readonly fits: boolean }
  | { readonly is: 'change'; make(folder: string): void }
  | { readonly is: (typeof ENDINGS)[number]; readonly mustEnd?: boolean }
  | { readonly is: 'compare' | 'idle days' | 'crowd' | 'fill disk' | 'fill memory' | 'make room' }
);

interface Probe {
  readonly code: string;
  /** Only an error that matches excuses a difference. Without it, the value is always equal. */
  readonly cause?: RegExp;
  /** Whether the value must be equal again once modules and packages are as at first. */
  readonly returns?: boolean;
}

const STEPS = 30;
const NETS = `import enum
HISTORY, CONFIG = [], {'rate': 1}
class Mode(enum.Enum):
    FAST = enum.auto()
    EXACT = enum.auto()
class Net:
    def __init__(self): self.weights, self.config = [7], CONFIG
    def predict(self): return sum(self.weights)
best = Net()
`;
const TRACKING = `SEEN = []
open('results.txt', 'w').close()
def record(value):
    SEEN.append(value)
    with open('results.txt', 'a') as file: print(value, file=file)
`;
/** A library whose calls have the names of settings, but change their arguments or write files. */
const GRAPHS = `class Graph:
    def __init__(self): self.nodes = {}
def set_attributes(graph, value): graph.nodes = dict.fromkeys(graph.nodes, value)
def register_node(graph, node): graph.nodes[node] = len(graph.nodes)
def use_defaults(options): options.update(rate=0)
def configure(path): open(path, 'w').close()
def enable_log(path, line):
    with open(path, 'a') as file: print(line, file=file)
_hidden = [0]
def set_depth(depth): _hidden[0] = depth
def depth(): return _hidden[0]
`;
const STORE = `import functools, graphs, io, logging, queue, sqlite3, threading
graph, jobs, text = graphs.Graph(), queue.Queue(), io.StringIO()
log, lock = logging.getLogger('store'), threading.Lock()
db = sqlite3.connect(':memory:', isolation_level=None)
db.execute('create table rows (value)')
def make_counter(total=0):
    def add(n=0):
        nonlocal total
        total += n
        return total
    return add
add = make_counter()
def recent(*items, seen=[]):
    seen += items
    return seen
split = functools.cache(lambda: tuple(recent()))
`;

/** With LATE, what is new in Python 3.15. The helper must not use a lazy import for her. */
const MARKS = `lazy import late.inner
UNSET, _hidden = sentinel('UNSET'), sentinel('HIDDEN')
def is_unset(value=_hidden): return value is _hidden or value is UNSET
def use(n): late.inner.SEEN.append(n)
`;
const LATE = ['late/__init__', 'late/inner', 'late/first', 'late/second', 'later'];

/** Its import makes an object that cannot be saved. */
const REMOTE = `import graphs, socket
client = graphs.Graph()
client.link = socket.socket()
`;

export const FIRST_CELL = `import logging, numpy, sys, tempfile
layers, frozen, batches, scratch, split = [[1], [2]], set(), None, None, None
table, rows = numpy.zeros(1), []
sys.path.append(os.path.abspath('site-packages'))
sys.path.append(os.path.abspath('lib/site-packages'))
import calendar, fitter, graphs, nets, store
graph, options = graphs.Graph(), {}
net, mode, model, numbers, tracker = nets.Net(), nets.Mode.EXACT, fitter.Model(), [], None
results = {'best': net}
model.fit()
tokens = numpy.memmap('tokens.bin', 'uint8', 'r+')
lines = open('lines.txt')
import marks
lazy import late.first
lazy import late.second
lazy from later import SEEN as later_seen
MISSING = sentinel('MISSING')
blanks, fixed = [MISSING], frozendict(numbers=numbers, default=MISSING)
logging.basicConfig(filename='runs/train.log', format='%(message)s')`;

const NETS_MISSING =
  /`(net|nets|mode|results)[`.].* could not be loaded|module nets.* not be loaded/;
const FITTER_MISSING = /`model`.* could not be loaded/;

export const PROBES: readonly Probe[] = [
  { code: 'numbers' },
  { code: 'graph.nodes, options, calendar.firstweekday(), os.getenv("CUDA_HOME")' },
  { code: 'store.graph.nodes, store.jobs.queue, store.text.getvalue()' },
  { code: 'store.add(), store.recent(), store.db.execute("select * from rows").fetchall()' },
  {
    code: 'graphs.depth()',
    cause: /`graphs\.set_depth\(\)`.* had set up|graphs\._hidden/,
  },
  { code: 'remote.client.nodes', cause: /`remote\.client`.* has made (it|them) anew/ },
  { code: 'table.sum(), table.size, len(rows), rows[-1:]' },
  ...[
    'net.weights',
    'mode.name',
    "results.get('best') is net",
    'nets.HISTORY',
    'nets.best.weights',
    'net.config is nets.CONFIG is nets.best.config',
  ].map((code) => ({ code, cause: NETS_MISSING, returns: true })),
  { code: 'net.predict()', cause: /module `nets` was edited|`net`.* not be loaded/, returns: true },
  { code: 'model.mean', cause: FITTER_MISSING, returns: true },
  {
    code: 'model.predict()',
    cause: /fitter was \S+ and is|`model`.* not be loaded/,
    returns: true,
  },
  { code: 'split and split == store.split()', cause: /cached results of .* are lost/ },
  { code: '[id(each) in frozen for each in layers]', cause: /frozen(: it has|` had) the id/ },
  { code: 'batches and batches.gi_frame.f_locals.get("n")', cause: /batches(: |`.*\()generator/ },
  { code: 'scratch and os.path.isdir(scratch.name)', cause: /scratch(: |`.*\()temporary/ },
  { code: 'tracker and tracker.SEEN', cause: /`import tracking`/ },
  { code: 'tokens.tolist()', cause: /tokens\.bin|`tokens`/ },
  { code: 'sorted((k, m.SEEN) for k, m in list(sys.modules.items()) if k.startswith("late"))' },
  { code: '[(each, each is MISSING, marks.is_unset(each)) for each in blanks], marks.is_unset()' },
  { code: 'fixed, fixed["numbers"] is numbers, fixed["default"] is MISSING' },
  { code: 'lines.tell()', cause: /lines\.txt|`lines`/ },
];

function write(folder: string, name: string, text: string): void {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  const before = existsSync(path) ? statSync(path).mtimeMs / 1000 : undefined;
  writeFileSync(`${path}.new`, text);
  // Python takes its compiled copy of a module for current while the time and size are the same.
  if (before !== undefined) utimesSync(`${path}.new`, before + 2, before + 2);
  // A save that finds a module's file missing keeps the old code, so the seed would not repeat.
  renameSync(`${path}.new`, path);
}

/** Without a version, removes the package. */
function install(folder: string, version?: string): void {
  const packages = join(folder, 'site-packages');
  rmSync(packages, { recursive: true, force: true });
  mkdirSync(packages);
  if (version === undefined) return;
  const methods = `def fit(self): self.mean = 4\n    def predict(self): return self.mean * ${version}`;
  write(packages, 'fitter/__init__.py', `class Model:\n    ${methods}\n`);
  write(packages, `fitter-${version}.dist-info/METADATA`, '');
}

export function repairCode(folder: string): void {
  write(folder, 'nets.py', NETS);
  install(folder, '1.0');
}

export function writeFiles(folder: string): void {
  repairCode(folder);
  write(folder, 'tracking.py', TRACKING);
  write(folder, 'lib/site-packages/graphs.py', GRAPHS);
  write(folder, 'store.py', STORE);
  write(folder, 'remote.py', REMOTE);
  write(folder, 'marks.py', MARKS);
  for (const name of LATE) write(folder, `${name}.py`, 'SEEN = []\n');
  write(folder, 'tokens.bin', 'a'.repeat(40));
  write(folder, 'lines.txt', 'line\n'.repeat(STEPS));
  mkdirSync(join(folder, 'runs'));
}

function cellsWith(n: number): string[] {
  return [
    `numbers.append(${n})`,
    `net.weights.append(${n})`,
    `results = {'last': ${n}}`,
    `nets.HISTORY.append(${n}); nets.best.weights.append(${n})`,
    `model.mean += ${n}`,
    `tokens[${n % 40}] = ${n}; tokens.flush()`,
    'lines.readline()',
    `logging.warning('epoch ${n}')`,
    `if tracker is None: import tracking as tracker\ntracker.record(${n})`,
  ];
}

/** First and later uses of lazy imports, sentinels and frozen dictionaries. */
function newValuesWith(n: number): string[] {
  return [
    ...['late', 'late.first', 'late.second'].map((name) => `${name}.SEEN.append(${n})`),
    `later_seen.append(${n})`,
    `marks.use(${n})`,
    `blanks.append(${['MISSING', 'marks.UNSET', 'marks._hidden', "sentinel('MISSING')"][n % 4]})`,
    `fixed |= {'n${n}': [${n}]}`,
  ];
}

/** Library calls, later work on what they have changed, and the objects of a module. */
function callsWith(n: number): string[] {
  return [
    `graphs.set_attributes(graph, ${n})`,
    `graphs.register_node(graph, ${n})`,
    `graphs.register_node(store.graph, ${n})`,
    'graphs.use_defaults(options)',
    "graphs.configure('progress.csv')",
    `graphs.enable_log('progress.csv', ${n})`,
    `graphs.set_depth(${n})`,
    `graph.nodes[${n}] = options['rate'] = -${n}`,
    `with open('progress.csv', 'a') as _log: print(${n}, file=_log)`,
    `calendar.setfirstweekday(${n % 7})`,
    `os.environ['CUDA_HOME'] = '/opt/cuda-${n}'`,
    `store.jobs.put(${n}); store.text.write('${n}')`,
    `store.db.execute('insert into rows values (${n})')`,
    `store.add(${n}); store.recent(${n})`,
    `import remote; remote.client.nodes[${n}] = 1`,
  ];
}

/** Cells after which only this process gives plain Jupyter's results, and one that ends that. */
const TYING_CELLS = [
  'frozen = {id(layers[0])}',
  'batches = (n for n in range(99)); next(batches)',
  "scratch = tempfile.TemporaryDirectory(dir='/tmp')",
  'split = store.split(); store.recent(0)',
  'frozen, batches, scratch, split = set(), None, None, None; store.split.cache_clear()',
];

function changesWith(n: number): Record<string, (folder: string) => void> {
  const edit = (from: string, to: string) => (folder: string) =>
    write(folder, 'nets.py', NETS.replace(from, to));
  return {
    'edit a method': edit('sum(self.weights)', `sum(self.weights) + ${n}`),
    'add a member': edit('    FAST', '    NEW = enum.auto()\n    FAST'),
    'rename a class': (folder) => write(folder, 'nets.py', NETS.replaceAll('Net', 'Model')),
    'break the module': edit('best = Net()', 'def unfinished('),
    'repair the code': repairCode,
    'upgrade the package': (folder) => install(folder, `${n + 2}.0`),
    'remove the package': (folder) => install(folder),
    'replace the mapped file': (folder) => write(folder, 'tokens.bin', 'b'.repeat(n + 1)),
    'replace the open file': (folder) => write(folder, 'lines.txt', `other ${n}\n`),
    'delete the log': (folder) => rmSync(join(folder, 'runs'), { recursive: true, force: true }),
  };
}

export function stepsOf(seed: number): Step[] {
  const random = seedrandom.alea(`like plain ${seed}`);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
  // A stream of its own, so that a kept seed has the steps with which it found a fault.
  const drawValue = seedrandom.alea(`new values ${seed}`);
  return Array.from({ length: STEPS }, (): Step => {
    const n = Math.floor(random() * 100);
    const is = pick([
      ...(['cell', 'cell', 'cell', 'cell', 'change', 'change'] as const),
      ...(['hibernate', 'hibernate', 'crash', 'compare', 'compare'] as const),
    ]);
    if (is === 'cell') {
      const values = newValuesWith(n);
      const code = `${pick(cellsWith(n))}\n${values[Math.floor(drawValue() * values.length)]}`;
      return { is, code, name: code };
    }
    if (is !== 'change') return { is, name: is };
    const [name, make] = pick(Object.entries(changesWith(n)));
    return { is, name, make };
  });
}

/** The steps of `stepsOf`, between which days pass and a neighbour takes the host's only GPU. */
export function busyStepsOf(seed: number): Step[] {
  const random = seedrandom.alea(`busy ${seed}`);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
  const steps = stepsOf(seed).slice(0, STEPS / 2);
  return steps.flatMap((step): Step[] => {
    const code = pick([...TYING_CELLS, TYING_CELLS.at(-1)!]);
    const is = pick(['idle days', 'crowd', 'reopen', 'compare'] as const);
    return [step, { is: 'cell', code, name: code }, { is, name: is }];
  });
}

/** Ends the process once in every way, and then at random among the steps of `stepsOf`. */
export function endingStepsOf(seed: number): Step[] {
  const random = seedrandom.alea(`endings ${seed}`);
  const shuffled = <T>(items: readonly T[]): T[] =>
    items
      .map((item) => ({ item, place: random() }))
      .sort((a, b) => a.place - b.place)
      .map(({ item }) => item);
  const calls = (count: number): Step => {
    const code = shuffled(callsWith(1 + Math.floor(random() * 99)))
      .slice(0, count)
      .join('\n');
    return { is: 'cell', code, name: code };
  };
  const compare: Step = { is: 'compare', name: 'compare' };
  const first = shuffled(ENDINGS).flatMap((is): Step[] => [
    calls(5),
    calls(5),
    { is, name: is, mustEnd: true },
    compare,
  ]);
  const later = stepsOf(seed).flatMap((step): Step[] => {
    const is = step.is === 'hibernate' ? shuffled(ENDINGS)[0]! : undefined;
    return is ? [calls(3), { is, name: is }] : [step];
  });
  return [...first, ...later];
}

/** A small machine, and the steps of `stepsOf` mixed with large values and a neighbour's actions. */
export function tightDayOf(seed: number) {
  const random = seedrandom.alea(`tight ${seed}`);
  const between = (min: number, max: number) => min + Math.floor(random() * (max - min));
  const diskMb = between(60, 160);
  const memoryMb = between(900, 1_400);
  const tableMb = between(10, 150);
  const rowsMb = between(5, 100);
  const cell = (code: string): Step => ({ is: 'cell', code, name: code });
  const extras = (n: number): Step[] => [
    cell(`table = None; table = numpy.arange(${tableMb} << 17) + ${n}`),
    cell(`table[-1] += ${n}`),
    cell(`rows = None; rows = [f'{n + ${n}:0960}' for n in range(${rowsMb} << 10)]`),
    cell("if 'nbos' in sys.modules: sys.modules['nbos'].verify()"),
    { is: 'checkpoint', name: 'write a checkpoint', mb: Math.floor(diskMb / 4), fits: true },
    { is: 'checkpoint', name: 'write too large a checkpoint', mb: 2 * diskMb, fits: false },
    ...(['fill disk', 'fill memory', 'make room'] as const).map((is) => ({ is, name: is })),
  ];
  const steps = stepsOf(seed).flatMap((step) => {
    const all = extras(between(1, 100));
    return [all[between(0, all.length)]!, step];
  });
  return { diskMb, memoryMb, valuesMb: tableMb + rowsMb, steps };
}
