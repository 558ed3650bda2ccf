import { execFile, spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { PROJECT_ROOT } from '../support/skip.ts';
import { System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { BareKernel } from './live-peers.ts';
import { untilQuiet } from './process-tree.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'libraries', 'bin', 'python');
/** A trial of the benchmark itself, with little data and a tiny model. */
const IS_SMALL = process.env['NBOS_BENCH_SMALL'] === '1';
const ROWS = IS_SMALL ? 100_000 : 2_000_000;
const MODEL = IS_SMALL ? 'dim=48, hidden_dim=96, n_layers=1' : '';
const STEPS = IS_SMALL ? 2 : 10;
/** The user reads each result for so long, while standbys load and verify. */
const THINK_MS = IS_SMALL ? 200 : 3_000;

const TRAIN = `for step in range(${STEPS}):
    rows = frame.sample(16)
    loss = model(encode(rows.text), labels=torch.tensor(rows.label.values)).loss
    loss.backward(); optimizer.step(); optimizer.zero_grad()
print(loss.item())`;
const UNCHANGING = ['frame.shape', 'frame.head()', 'model.num_parameters()'];
/** The model has DistilBERT's shape and random weights, so that nothing is downloaded. */
const CELLS = [
  `import threading, zlib, numpy as np, pandas as pd, torch
from transformers import DistilBertConfig, DistilBertForSequenceClassification`,
  `frame = pd.DataFrame({'text': [f'review number {n} ' * 6 for n in range(${ROWS})]})`,
  "frame['label'] = frame.text.str.contains('7').astype('int64')",
  ...UNCHANGING.slice(0, 2),
  `model = DistilBertForSequenceClassification(DistilBertConfig(${MODEL}))
optimizer = torch.optim.AdamW(model.parameters(), 5e-5)
def encode(texts):
    return torch.tensor([[zlib.crc32(word.encode()) % 30000 for word in text.split()] * 4
                         for text in texts])`,
  TRAIN,
  ...UNCHANGING,
  'threading.Thread(target=threading.Event().wait, daemon=True).start()',
  TRAIN,
  ...UNCHANGING,
];

/** What recording adds to a notebook that builds a frame of strings and trains on the CPU. */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return 'torch and transformers are missing: run .ci/install libraries';
  const plain = await onPlainKernel();
  return [
    ...compared('one server', await onSystem(['--hosts', '1']), plain),
    ...compared('three replicas', await onSystem([]), plain),
  ];
}

function compared(site: string, ours: number[], plain: number[]): BenchResult[] {
  const sum = (all: number[]): number => all.reduce((total, each) => total + each);
  const maxAdded = (cells: string[]) => {
    const added = CELLS.flatMap((code, at) => (cells.includes(code) ? ours[at]! - plain[at]! : []));
    const note = `each: ${added.map((each) => each.toFixed(2)).join(', ')}`;
    return { value: Math.max(...added), unit: 's', less: true, note };
  };
  return [
    costRatio(`${site}: all waiting, against a plain kernel`, sum(ours), sum(plain), 's', 1.2),
    {
      name: `${site}: added to a cell that changes nothing`,
      ...maxAdded(UNCHANGING),
      target: 0.1,
    },
    { name: `${site}: added to a cell that trains`, ...maxAdded([TRAIN]) },
  ];
}

/** The seconds that the user waits for each cell. */
async function play(runCell: (code: string) => Promise<unknown>): Promise<number[]> {
  const waits: number[] = [];
  for (const code of CELLS) {
    const from = performance.now();
    await runCell(code);
    waits.push((performance.now() - from) / 1000);
    await sleep(THINK_MS);
  }
  return waits;
}

async function onPlainKernel(): Promise<number[]> {
  // Fill the page cache first, so that the plain kernel does not pay for that alone.
  await promisify(execFile)(PYTHON, ['-c', CELLS[0]!]);
  const { kernel } = await BareKernel.start(async (folder, file) => {
    const env = { ...process.env, IPYTHONDIR: folder };
    const child = spawn(PYTHON, ['-m', 'ipykernel_launcher', '-f', file], { stdio: 'ignore', env });
    return () => void child.kill('SIGKILL');
  });
  return play((code) => kernel.execute(code)).finally(() => kernel.stop());
}

async function onSystem(flags: string[]): Promise<number[]> {
  const system = await System.up(['--python', PYTHON, ...flags]);
  try {
    const { client } = await system.notebook();
    await client.run('pass');
    await untilQuiet((await system.status()).gateway.pid);
    return await play(async (code) => {
      const { reply } = await client.run(code, { limitMs: 900_000 });
      if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
    });
  } finally {
    await system.stop();
  }
}
