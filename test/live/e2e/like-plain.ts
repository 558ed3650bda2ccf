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

export type Step = { readonly name: string } & (
  | { readonly is: 'cell'; readonly code: string }
  | { readonly is: 'checkpoint'; readonly mb: number; readonly fits: boolean }
  | { readonly is: 'change'; make(folder: string): void }
  | { readonly is: 'hibernate' | 'crash' | 'compare' | 'fill disk' | 'fill memory' | 'make room' }
);

interface Probe {
  readonly code: string;
  /** A note that matches excuses a difference. Without it, the value must always be equal. */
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

export const FIRST_CELL = `import logging, numpy, sys
table, rows = numpy.zeros(1), []
sys.path.append(os.path.abspath('site-packages'))
import fitter, nets
net, mode, model, numbers, tracker = nets.Net(), nets.Mode.EXACT, fitter.Model(), [], None
results = {'best': net}
model.fit()
tokens = numpy.memmap('tokens.bin', 'uint8', 'r+')
lines = open('lines.txt')
logging.basicConfig(filename='runs/train.log', format='%(message)s')`;

const NETS_MISSING =
  /`(net|nets|mode|results)[`.].* could not be loaded|module nets.* not be loaded/;
const FITTER_MISSING = /`model`.* could not be loaded/;

export const PROBES: readonly Probe[] = [
  { code: 'numbers' },
  { code: 'table.sum(), table.size, len(rows), rows[-1:]' },
  ...[
    'net.weights',
    'mode.name',
    "results.get('best') is net",
    'nets.HISTORY',
    'nets.best.weights',
    'net.config is nets.CONFIG is nets.best.config',
  ].map((code) => ({ code, cause: NETS_MISSING, returns: true })),
  { code: 'net.predict()', cause: /module nets was edited|`net`.* not be loaded/, returns: true },
  { code: 'model.mean', cause: FITTER_MISSING, returns: true },
  {
    code: 'model.predict()',
    cause: /fitter was \S+ and is|`model`.* not be loaded/,
    returns: true,
  },
  { code: 'tracker and tracker.SEEN', cause: /`import tracking`/ },
  { code: 'tokens.tolist()', cause: /tokens\.bin|`tokens`/ },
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
  return Array.from({ length: STEPS }, (): Step => {
    const n = Math.floor(random() * 100);
    const is = pick([
      ...(['cell', 'cell', 'cell', 'cell', 'change', 'change'] as const),
      ...(['hibernate', 'hibernate', 'crash', 'compare', 'compare'] as const),
    ]);
    if (is === 'cell') {
      const code = pick(cellsWith(n));
      return { is, code, name: code };
    }
    if (is !== 'change') return { is, name: is };
    const [name, make] = pick(Object.entries(changesWith(n)));
    return { is, name, make };
  });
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
