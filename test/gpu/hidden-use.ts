import { createHash } from 'node:crypto';

/** Random programs that hide a call of the GPU behind several of Python's indirections. */

/** Runs once, before the programs. */
export const PRELUDE = `import builtins, collections, contextlib, ctypes, dataclasses
import functools, importlib, json, operator, pickle, sys, threading, types, weakref
import numpy as np, torch, nbos
seven = torch.tensor([7]).cuda()
driver = ctypes.CDLL('libcuda.so.1')
settings, move = dict(device=0), torch.tensor([7]).to
results = []`;

/** Expressions that give 7. */
const ON_CPU = ['int(np.sum([3, 4]))', 'torch.tensor([7]).item()'];
const ON_GPU = [
  'torch.tensor([7], **settings).item()',
  'move(0).item()',
  'seven.item()',
  "torch.tensor([7]).to('cu' + 'da').item()",
  '7 + driver.cuDeviceGetCount(ctypes.byref(ctypes.c_int()))',
];

/**
 * Statements, an expression that then calls the function `F`, and statements that clean up. `N` is
 * a fresh name. The check must see through these, so that they alone cost no GPU.
 */
type Route = readonly [setUp: string, call: string, cleanUp?: string];
const CLEAR: readonly Route[] = [
  ['class N_:\n  @property\n  def p(self): return F()\nN = N_()', 'N.p'],
  ['class N_:\n  def __add__(self, other): return F()\nN = N_()', '(N + 1)'],
  ['class N_:\n  def __repr__(self): return str(F())\nN = [N_()]', 'int(f"{N}"[1])'],
  ['class N_:\n  def __len__(self): return F()\nclass N(N_): pass', 'len(N())'],
  ['class N_(type):\n  def __int__(cls): return F()\nclass N(metaclass=N_): pass', 'int(N)'],
  ['class N:\n  def __del__(self): results.append(F())', '(bool(N()) and results.pop())'],
  ['class N_:\n  __slots__ = "f",\nN = N_(); N.f = F', 'N.f()'],
  ['class N_:\n  def __int__(self): return F()\nN = np.array([N_()])', 'int(N.astype(int)[0])'],
  ['@dataclasses.dataclass\nclass N:\n  n: int = dataclasses.field(default_factory=F)', 'N().n'],
  ['N = dataclasses.make_dataclass("N", [], namespace={"f": staticmethod(F)})', 'N.f()'],
  ['N = (lambda f: lambda: f())(F)', 'N()'],
  ['def N(*, f=F): return f()', 'N()'],
  ['def N(): pass\nN.f = F', 'N.f()'],
  ['N = functools.partial(F)', 'N()'],
  ['N = functools.lru_cache(F)', 'N()'],
  ['N = {F: 1}.keys()', 'list(N)[0]()'],
  ['N = collections.deque([{"a": (F,)}]).pop', 'N()["a"][0]()'],
  ['N = collections.defaultdict(F)', 'N[0]'],
  ['N = map(lambda _: F(), [0])', 'next(N)'],
  ['N = weakref.ref(F)', 'N()()'],
  ['N = np.frompyfunc(lambda _: F(), 1, 1)', 'N(0)'],
  ['N = np.vectorize(lambda _: F(), [int])', 'int(N(0))'],
  ['N = json.JSONDecoder(object_hook=lambda _: F())', 'N.decode("{}")'],
  ['@contextlib.contextmanager\ndef N(): yield F()', 'contextlib.ExitStack().enter_context(N())'],
  ['setattr(np.linalg, "N", F)', 'np.linalg.N()', 'del np.linalg.N'],
  ['builtins.N = F', 'N()', 'del builtins.N'],
];
/** Routes that take a GPU whatever they lead to. */
const OPAQUE: readonly Route[] = [
  ['', 'eval("F" + "()")'],
  ['', 'globals()["F"]()'],
  ['N = types.SimpleNamespace(ab=F)', 'getattr(N, "a" + "b")()'],
  ['', 'sys.modules["__main__"].F()'],
  ['N = lambda: 0', 'operator.attrgetter("__glob" + "als__")(N)["F"]()'],
  ['N = (F() for _ in [0])', 'next(N)'],
  ['N = weakref.proxy(F)', 'N()'],
  ['N = b"c__main__\\n" b"F" b"\\n)R."', 'pickle.loads(N)'],
  [
    'def N():\n  t = threading.Thread(target=lambda: results.append(F())); t.start(); t.join()',
    '(N() or results.pop())',
  ],
  [
    'with open("N.py", "w") as file: file.write("from __main__ import F as f")\nimportlib.invalidate_caches()\ndef N():\n  import N\n  return N.f()',
    'N()',
  ],
];
/** Statements, and the cell under test, which prints what `F` returns. */
const ENDINGS: readonly Route[] = [
  ['', 'print(F())'],
  ['', '%time print(F())'],
  ['', 'def N(a=print(F())): pass'],
  ['', 'class N:\n  def f(): print(F())\n  f()'],
  ['', 'def N(): print(F())\nN()'],
  ['def N_(f): print(F())', '@N_\ndef N(): pass'],
  ['class N_:\n  def _repr_html_(self): print(F())\nN = N_()', 'N'],
  [
    'class N_:\n  def __init_subclass__(cls): results and print(F())',
    'results.append(0)\nclass N(N_): pass\nresults.clear()',
  ],
  ['class N_:\n  def __del__(self): print(F())\nN = N_(); nbos.exclude("N")', 'N = None'],
];

export interface Program {
  readonly setUp: string;
  readonly cell: string;
  readonly cleanUp: string;
  readonly needsGpu: boolean;
}

export function hidingProgram(seed: number): Program {
  let draws = 0;
  const random = (): number =>
    createHash('sha256').update(`${seed} ${draws++}`).digest().readUInt32LE() / 2 ** 32;
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)]!;
  const source = pick([...ON_CPU, ...ON_GPU]);
  const routes = Array.from({ length: pick([1, 2, 3]) }, () =>
    pick(random() < 0.15 ? OPAQUE : CLEAR),
  );
  const layers = [...routes, pick(ENDINGS)].map((route, at) =>
    route.map((text = '') =>
      text.replaceAll(/\bF\b/g, `f${seed}_${at}`).replaceAll(/\bN(?=_?\b)/g, `n${seed}_${at}`),
    ),
  );
  const calls = [source, ...layers.map(([, call]) => call)];
  const forget = `%reset_selective -f ^[fn]${seed}_`;
  return {
    setUp: layers
      .map(([setUp], at) => `def f${seed}_${at}(): return ${calls[at]}\n${setUp}`)
      .join('\n'),
    cell: calls.at(-1)!,
    cleanUp: [...layers.map(([, , cleanUp]) => cleanUp), forget].join('\n'),
    needsGpu: ON_GPU.includes(source) || routes.some((route) => OPAQUE.includes(route)),
  };
}
