import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { BareKernel, hasModule, PYTHON } from './live-peers.ts';
import { cpuMs, untilQuiet } from './process-tree.ts';

const ROUNDS = Number(process.env['NBOS_BENCH_ROUNDS'] ?? 3);
const CELL_MS = 600_000;
const THINK_MS = 2_000;
/** DistilBERT with random weights, 268 MB, so that nothing is downloaded. */
const MAKE = `
from transformers import DistilBertConfig, DistilBertForSequenceClassification as Model
Model(DistilBertConfig()).save_pretrained('model')`;
const TRAIN = `
model.train()
for start in range(0, 48, 8):
    loss = model(tokens[start:start + 8], labels=labels[start:start + 8]).loss
    loss.backward()
    optimizer.step()
    optimizer.zero_grad()
    losses.append(loss.item())`;
/** This cell interrupts a save while another program writes to the disk. */
const ON_BUSY_DISK = 'losses[-1], busy disk';
const BUSY_FILE_BYTES = 256 << 20;
const CELLS = {
  imports: `import numpy as np, pandas as pd, torch
from transformers import DistilBertForSequenceClassification`,
  data: `rng = np.random.default_rng(0)
texts = [f'review {n}' for n in range(2000)]
frame = pd.DataFrame({'text': texts, 'label': rng.integers(2, size=2000)})
tokens = torch.tensor(rng.integers(30_000, size=(2000, 32)))
labels = torch.tensor(frame.label.to_numpy())`,
  model: `model = DistilBertForSequenceClassification.from_pretrained('model')
optimizer = torch.optim.AdamW(model.parameters(), lr=2e-5)
losses = []`,
  'first training': TRAIN,
  'losses[-1]': 'losses[-1]',
  'frame.head()': 'frame.head()',
  'second training': TRAIN,
  [ON_BUSY_DISK]: 'losses[-1]',
};
const LOOKS = ['losses[-1]', 'frame.head()', ON_BUSY_DISK];

type Costs = Record<string, { waitMs: number; cpuMs: number }>;

/**
 * A person fine-tunes DistilBERT on the CPU, and thinks for two seconds between cells. The peer is
 * a plain kernel, in turns with NotebookOS. CPU time is that of all processes while a cell runs.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('torch, transformers, pandas'))
    return `${PYTHON} lacks torch, transformers or pandas: set NBOS_BENCH_PYTHON`;
  const folder = mkdtempSync(join(tmpdir(), 'nbos-finetune-'));
  try {
    spawnSync(PYTHON, ['-c', MAKE], { cwd: folder });
    const ours: Costs[] = [];
    const plain: Costs[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      plain.push(await onPlainKernel(folder));
      ours.push(await onSystem(folder));
    }
    return resultsOf(ours, plain);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function resultsOf(ours: readonly Costs[], plain: readonly Costs[]): BenchResult[] {
  const all = Object.keys(CELLS);
  const sum = (rounds: readonly Costs[], names: string[], field: 'waitMs' | 'cpuMs'): number =>
    median(rounds.map((costs) => names.reduce((total, name) => total + costs[name]![field], 0)));
  const ratio = (field: 'waitMs' | 'cpuMs', name: string, target?: number): BenchResult =>
    costRatio(name, sum(ours, all, field), sum(plain, all, field), 'ms', target);
  const added = (name: string): BenchResult => {
    const more = (field: 'waitMs' | 'cpuMs'): number =>
      sum(ours, [name], field) - sum(plain, [name], field);
    return {
      name: `${name}: added wait`,
      value: more('waitMs'),
      unit: 'ms',
      less: true,
      ...(LOOKS.includes(name) && { target: 100 }),
      note: `to ${sum(plain, [name], 'waitMs').toFixed(0)} ms; added CPU ${more('cpuMs').toFixed(0)} ms`,
    };
  };
  return [
    ratio('waitMs', 'all cells: wait', 1.1),
    ratio('cpuMs', 'all cells: CPU'),
    ...all.map(added),
  ];
}

/** Writes and syncs a large file again and again, until the returned function is called. */
function keepDiskBusy(folder: string): () => Promise<void> {
  const content = Buffer.alloc(BUSY_FILE_BYTES, 1);
  let isStopped = false;
  const writing = (async () => {
    while (!isStopped) await writeFile(join(folder, 'busy'), content, { flush: true });
  })();
  return () => {
    isStopped = true;
    return writing;
  };
}

async function costsOf(
  pid: number,
  folder: string,
  run: (code: string) => Promise<unknown>,
): Promise<Costs> {
  const costs: Costs = {};
  await untilQuiet(pid);
  for (const [name, code] of Object.entries(CELLS)) {
    const stopWriting = name === ON_BUSY_DISK ? keepDiskBusy(folder) : undefined;
    await sleep(THINK_MS);
    const cpuBefore = cpuMs(pid);
    const from = performance.now();
    await run(code);
    costs[name] = { waitMs: performance.now() - from, cpuMs: cpuMs(pid) - cpuBefore };
    await stopWriting?.();
  }
  return costs;
}

async function onPlainKernel(cwd: string): Promise<Costs> {
  let pid = 0;
  const { kernel } = await BareKernel.start(async (_sockets, file) => {
    const child = spawn(PYTHON, ['-m', 'ipykernel_launcher', '-f', file], { cwd, stdio: 'ignore' });
    pid = child.pid!;
    return () => void child.kill('SIGKILL');
  });
  return costsOf(pid, cwd, (code) => kernel.execute(code)).finally(() => kernel.stop());
}

async function onSystem(workspace: string): Promise<Costs> {
  const place = ['--python', PYTHON, '--workspace', workspace];
  const system = await System.up([
    '--hosts',
    '1',
    '--policy',
    'auto',
    ...place,
    ...LONG_HOST_TIMEOUT,
  ]);
  try {
    const { client } = await system.notebook({});
    await client.run('pass');
    return await costsOf((await system.status()).gateway.pid, workspace, async (code) => {
      const { reply } = await client.run(code, { limitMs: CELL_MS, metadata: { cellId: 'a' } });
      if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
    });
  } finally {
    await system.stop();
  }
}
