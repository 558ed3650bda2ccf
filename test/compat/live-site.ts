import type { System } from '../system/e2e/system.ts';
import { fieldsOf } from './snapshot.ts';

/** What a test needs to know about the site that `record-live.ts` had a release store. */
export interface SiteFacts {
  /** The token of the user ann. It opens nothing but this test data. */
  readonly token: string;
  /** Where ann saved a file. */
  readonly file: string;
  readonly kernels: { readonly admin: string; readonly ann: string; readonly archived?: string };
  /** Whether the release had backups, quotas, workloads and two gateways. */
  readonly hasUpkeep: boolean;
  /** A job of ann's. Releases with jobs also store a secret, a named state and an invitation. */
  readonly job?: string;
  /**
   * The kernel of a second site with one host, in `single/`. Releases with JupyterLab also store
   * ann's settings and workspace in it, and her login in `state/`.
   */
  readonly single?: string;
  /** A machine that the gateway of a third site, in `renting/`, has failed to give back. */
  readonly rented?: string;
  /** The path of an administrator's notebook whose kernel was shut down. */
  readonly closed?: string;
  /** A notebook of ann's that she has read, and whose cell an administrator has interrupted. */
  readonly shared?: SharedNotebook;
}

export interface SharedNotebook {
  readonly path: string;
  /** The metadata of ann's reading, which had the cells `a` and `b`. The file also has `c`. */
  readonly metadata: object;
  readonly kernel: string;
  /** The request of the interrupted cell, whose output no page has saved. */
  readonly msgId: string;
}

/** The body that saves a notebook with a raw cell for each id. */
export function notebookWith(ids: readonly string[], metadata: object = {}): object {
  const cells = ids.map((id) => ({ id, cell_type: 'raw', source: id, metadata: {} }));
  return { type: 'notebook', content: { nbformat: 4, nbformat_minor: 5, metadata, cells } };
}

/** Starts a gateway that rents one machine. The path of its program follows. */
export const RENTING = ['gateway', '--port', '0', '--hosts', '1', '--provision-command'];
export const GPU_COSTS = { parkMs: 1_234, parkGbPerS: 5.5 };
export const FILE_TEXT = 'written by ann\n';
export const SECRET = 'only test data';
/** Tokens, jobs and invitations must outlive the test that uses them. */
export const LIFE_DAYS = 36_500;
export const LAB_SETTING = {
  path: '/lab/api/settings/@jupyterlab/apputils-extension:themes',
  raw: '{ "theme": "JupyterLab Dark" } // of ann',
};
export const LAB_WORKSPACE = { data: { open: 'ann.ipynb' }, metadata: { id: 'thesis' } };
export const VOTER_STATE = { term: 3, change: 5, sealed: 'sealed state' };

/** Later releases store `pieces` in packs and the changes of `rows` as patches. */
export const CELLS = [
  `import collections, dataclasses, enum, functools, json as js, random, re
import numpy as np
number = 42; large = bytearray(range(256)) * 6000; first = [1]; alias = {'is': first}
@dataclasses.dataclass
class Point:
    x: int
    def twice(self): return 2 * self.x
class Colour(enum.Enum): RED = 1
def adder(n): return lambda x: x + n + number
@functools.lru_cache
def cached(x): return x + 1
point = Point(4); add = adder(3); colour = Colour.RED; pattern = re.compile('a+')
tally = collections.defaultdict(list, a=[1]); dice = random.Random(7)
array = np.arange(20000) % 7; view = array[5:9]
rows = [{'at': at, 'word': 'same'} for at in range(6000)]
pieces = [np.full(2100, at % 3) for at in range(300)]`,
  'count = len(rows)',
  `rows[7]['word'] = 'changed'`,
  `rows[8]['word'] = 'changed too'`,
];

export const CHECK = `
assert number == 42 and large == bytearray(range(256)) * 6000 and alias['is'] is first
assert point.twice() == 8 and Point(4) == point and colour is Colour.RED
assert add(1) == 46 and cached(1) == 2 and pattern.match('aa') and js.dumps(tally) == '{"a": [1]}'
assert dice.getstate() == random.Random(7).getstate()
assert view.tolist() == [5, 6, 0, 1] and array.sum() == 59997
assert [row['word'] for row in rows[6:9]] == ['same', 'changed', 'changed too']
assert len(rows) == 6000 and pieces[299].sum() == 4200
print('whole')`;

const PATHS = [
  '/api',
  '/api/status',
  '/api/me',
  '/api/kernelspecs',
  '/api/kernels',
  '/api/kernels/:id',
  '/api/sessions',
  '/api/contents',
  '/healthz',
  '/nbos/status',
  '/nbos/tokens',
  '/nbos/users',
  '/nbos/parts',
  '/nbos/kernels/:id/cells',
  '/nbos/kernels/:id/cells/last',
  '/nbos/kernels/:id/log',
];
const COMMANDS = ['status', 'hosts', 'kernels', 'token list', 'logs :id'];

/** The JSON fields and metrics that programs see of a running system, as snapshot entries. */
export async function surfaceOf(system: System, kernel: string): Promise<string[]> {
  const entries: string[] = [];
  const add = (source: string, json: unknown): number =>
    entries.push(source, ...fieldsOf(json).map((field) => `${source} ${field}`));
  for (const path of PATHS) {
    const response = await system.fetch(path.replace(':id', kernel));
    const isJson = response.headers.get('content-type')?.startsWith('application/json');
    const text = await response.text();
    if (response.ok) add(`GET ${path}`, isJson ? JSON.parse(text) : undefined);
  }
  for (const command of COMMANDS) {
    const words = [...command.replace(':id', kernel).split(' '), '--json'];
    const { status, stdout } = await system.nbos(words);
    if (status === 0) add(`nbos ${command} --json`, JSON.parse(stdout));
  }
  const metrics = await (await system.fetch('/metrics')).text();
  for (const [, name] of metrics.matchAll(/^# TYPE (nbos_\S+)/gm)) entries.push(`metric ${name}`);
  // A kernel has reasons to stay on its host only at times, so these lists may be empty.
  const passing = /\.(pinned|pinKinds)\[\]: /;
  return entries.filter((entry) => !entry.includes(kernel) && !passing.test(entry));
}
