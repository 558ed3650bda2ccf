import { execFile, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { loadavg, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { PROJECT_ROOT } from '../support/skip.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../system/e2e/system.ts';
import type { BenchResult } from './bench.ts';
import { BareKernel } from './live-peers.ts';
import { cpuMs } from './process-tree.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'libraries', 'bin', 'python');
const MODEL = 'distilbert/distilbert-base-uncased';
/** Words of the notebooks' names, to run only some. */
const WANTED = process.env['NBOS_BENCH_ONLY']?.split(',');
/** The goal: recording adds at most so much to a cell, or this share of its time on a plain kernel. */
const GOAL_S = 1;
const GOAL_SHARE = 0.1;
const LIMIT_MS = 1_800_000;

/** A cell, and what its user does before sending it. */
interface Step {
  readonly name: string;
  readonly code: string;
  /**
   * `saved`: waits until all cells are saved. A number: sends the cell so many seconds after a save
   * has begun. Otherwise the cell follows the one before it at once.
   */
  readonly after?: 'saved' | number;
}

interface Notebook {
  readonly name: string;
  /** Not measured. */
  readonly imports: string;
  readonly steps: readonly Step[];
}

const TRAIN = `for step in range(8):
    batch = tokenizer(texts, padding='max_length', max_length=32, return_tensors='pt')
    model(**batch, labels=labels).loss.backward()
    optimizer.step(); optimizer.zero_grad()`;

const NOTEBOOKS: readonly Notebook[] = [
  {
    name: 'DistilBERT',
    imports: `import torch
from transformers import AutoTokenizer, DistilBertForSequenceClassification as Model`,
    steps: [
      {
        name: 'load',
        code: `torch.manual_seed(0)
tokenizer, model = AutoTokenizer.from_pretrained('${MODEL}'), Model.from_pretrained('${MODEL}').train()
optimizer = torch.optim.AdamW(model.parameters(), 5e-5)
texts = [f'review {n}: a {"fine" if n % 2 else "dull"} film' for n in range(4)]
labels = torch.arange(4) % 2`,
      },
      { name: 'eight steps', code: TRAIN },
      { name: 'eight more, at once', code: TRAIN },
      { name: 'eight more, during a save', code: TRAIN, after: 2 },
      { name: 'eight more, once saved', code: TRAIN, after: 'saved' },
    ],
  },
  {
    name: '3 GB array',
    imports: 'import numpy as np',
    steps: [
      { name: 'make', code: 'a = np.arange(375_000_000.)' },
      { name: 'set one element, once saved', code: 'a[0] = 1', after: 'saved' },
      { name: 'read one, early in a save', code: 'a[1]', after: 1 },
      { name: 'read one, later in a save', code: 'a[2]', after: 8 },
      { name: 'change all, once saved', code: 'a += 1', after: 'saved' },
    ],
  },
  {
    name: '2 GB frame',
    imports: 'import numpy as np, pandas as pd',
    steps: [
      {
        name: 'make',
        code: `frame = pd.DataFrame({f'x{n}': np.arange(10_000_000.) + n for n in range(23)})
frame['text'] = pd.Series([f'label {n}' for n in range(1000)] * 10_000)`,
      },
      { name: 'head, during a save', code: 'print(frame.head())', after: 2 },
      { name: 'head, once saved', code: 'print(frame.head())', after: 'saved' },
      { name: 'add a column', code: "frame['y'] = frame.x1 * 2" },
      { name: 'set one value, once saved', code: "frame.loc[5, 'x3'] = 0", after: 'saved' },
    ],
  },
  {
    name: 'a million dicts',
    imports: 'pass',
    steps: [
      {
        name: 'make',
        code: "rows = [dict(id=i, text=f'row {i}', tokens=[i, i + 1]) for i in range(1_000_000)]",
      },
      { name: 'len, at once', code: 'len(rows)' },
      { name: 'len, during a save', code: 'len(rows)', after: 1.5 },
      { name: 'len, once saved', code: 'len(rows)', after: 'saved' },
      { name: 'len, late in the next save', code: 'len(rows)', after: 6 },
      { name: 'change one, once saved', code: "rows[5]['id'] = 0", after: 'saved' },
    ],
  },
];

/** In seconds. */
interface Cost {
  /** From sending the cell until its reply. */
  wait: number;
  /** Of that, the cell's own code. */
  own: number;
  /** CPU time of the kernel's process during the wait. */
  cpu: number;
  /** Whether the kernel was saving when the cell was sent. */
  wasSaving?: boolean;
}

/**
 * What recording adds to cells with a large state, on a new site with one server.
 *
 * Each notebook runs on a plain kernel, and then here. The time of a cell's own code varies with
 * the machine's load, so it is shown beside the wait.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return 'torch and transformers are missing: run .ci/install libraries';
  const folder = mkdtempSync(join(tmpdir(), 'nbos-large-'));
  const flags = ['--hosts', '1', '--python', PYTHON, '--workspace', folder];
  const system = await System.up([...flags, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
  const results: BenchResult[] = [];
  try {
    for (const notebook of NOTEBOOKS) {
      if (WANTED?.some((word) => notebook.name.includes(word)) === false) continue;
      // Download the model and fill the page cache, so that neither kernel pays for that.
      if (notebook.name === 'DistilBERT')
        await promisify(execFile)(PYTHON, [
          '-c',
          `${notebook.imports}\n${notebook.steps[0]!.code}`,
        ]);
      const plain = await onPlainKernel(notebook, folder);
      results.push(...compared(notebook, await onSystem(notebook, system, folder), plain));
    }
  } finally {
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
  return [...results, { name: 'load average, last five minutes', value: loadavg()[1]!, unit: '' }];
}

function compared(
  { name, steps }: Notebook,
  { costs, savedS }: { costs: Cost[]; savedS: number },
  plain: Cost[],
): BenchResult[] {
  const rows = steps.map((step, at): BenchResult => {
    const [ours, theirs] = [costs[at]!, plain[at]!];
    const both = (key: 'wait' | 'own' | 'cpu'): string =>
      `${ours[key].toFixed(2)} against ${theirs[key].toFixed(2)}`;
    const missedSave = ours.wasSaving === false ? '; NO SAVE WAS RUNNING' : '';
    return {
      name: `${name}: added to "${step.name}"`,
      value: ours.wait - theirs.wait,
      unit: 's',
      less: true,
      target: Math.max(GOAL_S, GOAL_SHARE * theirs.wait),
      note: `wait ${both('wait')}; own code ${both('own')}; CPU ${both('cpu')}${missedSave}`,
    };
  });
  return [...rows, { name: `${name}: from the last reply until saved`, value: savedS, unit: 's' }];
}

/** Runs a cell that writes its own duration into a file, and binds no name for that. */
async function costOf(
  code: string,
  execute: (code: string) => Promise<unknown>,
  pid: number,
  folder: string,
): Promise<Cost> {
  const file = join(folder, 'times');
  const stamp = (mode: string): string =>
    `with open(${JSON.stringify(file)}, '${mode}') as _file: print(time.monotonic(), file=_file)\ndel _file`;
  rmSync(file, { force: true });
  const [cpuBefore, from] = [cpuMs(pid), performance.now()];
  await execute(`${stamp('w')}\n${code}\n${stamp('a')}`);
  const [wait, cpu] = [performance.now() - from, cpuMs(pid) - cpuBefore];
  const [began, ended] = readFileSync(file, 'utf8').trim().split('\n').map(Number);
  if (ended === undefined) throw new Error(`this cell failed:\n${code}`);
  return { wait: wait / 1000, own: ended - began!, cpu: cpu / 1000 };
}

async function onPlainKernel({ imports, steps }: Notebook, folder: string): Promise<Cost[]> {
  let pid = 0;
  const { kernel } = await BareKernel.start(async (sockets, file) => {
    const env = { ...process.env, IPYTHONDIR: sockets };
    const child = spawn(PYTHON, ['-m', 'ipykernel_launcher', '-f', file], { stdio: 'ignore', env });
    pid = child.pid!;
    return () => void child.kill('SIGKILL');
  });
  try {
    await kernel.execute(`import time\n${imports}`);
    const costs: Cost[] = [];
    for (const { code } of steps)
      costs.push(await costOf(code, (each) => kernel.execute(each), pid, folder));
    return costs;
  } finally {
    await kernel.stop();
  }
}

async function onSystem({ imports, steps }: Notebook, system: System, folder: string) {
  const { id, client } = await system.notebook();
  const execute = (code: string) => client.run(code, { limitMs: LIMIT_MS });
  const lags = async (): Promise<boolean> =>
    (await system.kernel(id)).pinKinds?.includes('lag') === true;
  const untilSaved = async (): Promise<void> => {
    // The status follows the reply.
    await sleep(500);
    const isStored = async () => !(await lags()) && (await system.kernel(id)).store?.saved;
    await system.until('all cells are saved', isStored, LIMIT_MS);
  };
  await execute(`import time\n${imports}`);
  await untilSaved();
  const { pid } = (await system.kernel(id)).replicas[0]!;
  const costs: Cost[] = [];
  for (const { name, code, after } of steps) {
    if (after === 'saved') await untilSaved();
    // A save begins a second after the reply (`collectAfterMs`).
    if (typeof after === 'number') await sleep(1_000 * (1 + after));
    const saving = typeof after === 'number' && { wasSaving: await lags() };
    costs.push({ ...(await costOf(code, execute, pid, folder)), ...saving });
    console.error(`${name}: ${JSON.stringify(costs.at(-1))}`);
  }
  const from = performance.now();
  await sleep(500);
  await system.until('all cells are saved', async () => !(await lags()), LIMIT_MS);
  const savedS = (performance.now() - from) / 1000;
  const { unreplicated } = await system.kernel(id);
  if (unreplicated.length > 0) throw new Error(`not saved: ${JSON.stringify(unreplicated)}`);
  await system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
  return { costs, savedS };
}
