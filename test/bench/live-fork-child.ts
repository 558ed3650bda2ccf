/** Runs for live-fork.bench.ts, with `cpu` or on a pretend machine with `cuda`, and writes JSON. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ForkAnswer } from '../../live/protocol/wire/fork.ts';
import type { NotebookClient } from '../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { cpuMs, untilQuiet } from './process-tree.ts';

const [python = '', device = '', resultFile = ''] = process.argv.slice(2);
const ROUNDS = Number(process.env['NBOS_BENCH_ROUNDS'] ?? 3);
/** An undo hashes the files again whose last check is older than a minute. */
const STALE_MS = 61_000;
const CELL_MS = 600_000;
/** Longer than the delay before a preloaded process is replaced. */
const THINK_MS = 3_000;
const AS_EXEC = { nbos: { notices: true, guest: true } };

/** Weights, gradients and the two moments of Adam have 268 MB each. Pretend GPUs compute nothing. */
const BUILD = `
model = torch.nn.Sequential(*(torch.nn.Linear(2048, 2048) for _ in range(16)))
optimizer = torch.optim.Adam(model.parameters())
for weight in model.parameters():
    weight.grad = torch.rand_like(weight)
del weight
optimizer.step()
model.to('${device}')
optimizer.load_state_dict(optimizer.state_dict())
first = model[0].weight.detach().cpu()[0, 0].item()`;
const SAVE = `torch.save([model.state_dict(), optimizer.state_dict(),
    [each.grad for each in model.parameters()]], 'checkpoint.pt')`;
const CHECK = 'assert model[0].weight.detach().cpu()[0, 0].item() == first';
/** The setting makes the undo replace the process. */
const MISTAKE = `
torch.set_float32_matmul_precision('medium')
model[0].weight.data.copy_(torch.rand(2048, 2048));`;
const FROZEN = `import torch
epoch, model = 0, torch.nn.Module()
model.base = torch.nn.ParameterList(
    torch.nn.Parameter(torch.rand(2048, 2048).cuda(), False) for _ in range(64))
model.adapter = torch.nn.Parameter(torch.zeros(8).cuda(), False)`;
const PEER = `import time, torch; torch.load('checkpoint.pt'); print(time.process_time() * 1000)`;

const MEASURED = ['fork', 'undo', 'undo a minute later'] as const;

interface Cost {
  waitMs: number;
  cpuMs: number;
}

function progress(text: string): void {
  console.error(`  ${device}: ${text}`);
}

async function run(client: NotebookClient, ...cells: string[]): Promise<string> {
  let printed = '';
  for (const code of cells) {
    const { reply, text } = await client.run(code, { limitMs: CELL_MS, metadata: AS_EXEC });
    if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
    printed += text;
  }
  return printed;
}

async function peerCost(cwd: string): Promise<Cost> {
  const from = performance.now();
  const { stdout } = await promisify(execFile)(python, ['-c', PEER], { cwd });
  return { waitMs: performance.now() - from, cpuMs: Number(stdout) };
}

async function measure(system: System, workspace: string): Promise<BenchResult[]> {
  const { pid } = (await system.status()).gateway;
  const costOf = async (work: () => Promise<unknown>): Promise<Cost> => {
    await sleep(THINK_MS);
    await untilQuiet(pid);
    const from = performance.now();
    const cpuBefore = cpuMs(pid);
    await work();
    return { waitMs: performance.now() - from, cpuMs: cpuMs(pid) - cpuBefore };
  };
  const { id, client } = await system.notebook({ JPY_SESSION_NAME: join(workspace, 'a.ipynb') });
  progress('building the model');
  await run(client, 'import torch', BUILD, SAVE, CHECK);
  const costs: Record<(typeof MEASURED)[number] | 'peer', Cost[]> = {
    fork: [],
    undo: [],
    'undo a minute later': [],
    peer: [],
  };
  for (let round = 0; round < ROUNDS; round++) {
    let fork = '';
    const forkAndCheck = async (): Promise<void> => {
      const request = { method: 'POST', body: '{"name": "b.ipynb"}' };
      fork = (await system.json<ForkAnswer>(`/nbos/kernels/${id}/fork`, request)).kernel;
      await run(await system.client(fork), CHECK);
    };
    costs.fork.push(await costOf(forkAndCheck));
    await system.json(`/api/kernels/${fork}?final`, { method: 'DELETE' });
    const undoAndCheck = async (): Promise<void> => {
      const said = await run(client, '%undo', CHECK);
      if (!said.includes('new process')) throw new Error(`the process was kept: ${said}`);
    };
    await run(client, MISTAKE);
    costs.undo.push(await costOf(undoAndCheck));
    await costOf(async () => costs.peer.push(await peerCost(workspace)));
    progress(`round ${round + 1} of ${ROUNDS} is done`);
    if (round < ROUNDS - 1) continue;
    await run(client, MISTAKE);
    progress('waiting a minute');
    await sleep(STALE_MS);
    costs['undo a minute later'].push(await costOf(undoAndCheck));
  }
  await system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });
  const middle = (what: keyof typeof costs, field: keyof Cost): number =>
    median(costs[what].map((each) => each[field]));
  return MEASURED.flatMap((what) =>
    (['waitMs', 'cpuMs'] as const).map((field) =>
      costRatio(
        `${device}: ${what} and a cell, ${field === 'cpuMs' ? 'CPU' : 'wait'}, against torch.load`,
        middle(what, field),
        middle('peer', field),
        'ms',
        device === 'cpu' && field === 'waitMs' ? 0.5 : undefined,
      ),
    ),
  );
}

/** What a step that changes only an adapter costs beyond a step that does not name the model. */
async function measureFrozen(system: System): Promise<BenchResult> {
  const { pid } = (await system.status()).gateway;
  const { client } = await system.notebook({});
  progress('loading frozen weights');
  await run(client, FROZEN, 'epoch');
  const costOf = async (code: string): Promise<number> => {
    await untilQuiet(pid);
    const before = cpuMs(pid);
    // The second cell waits until the first is saved.
    await run(client, code, 'epoch');
    return cpuMs(pid) - before;
  };
  const extra: number[] = [];
  for (let round = 1; round <= ROUNDS; round++) {
    const step = await costOf(`model.adapter.copy_(torch.full([8], ${round}.));`);
    extra.push(step - (await costOf(`epoch = ${round}`)));
  }
  const name = 'cuda: changing an adapter beside 1 GB of frozen weights, extra CPU';
  return { name, value: median(extra), unit: 'ms', less: true, target: 300 };
}

const workspace = mkdtempSync(join(tmpdir(), 'nbos-fork-'));
const system = await System.up([
  ...['--hosts', '1', '--policy', 'auto', '--python', python, '--workspace', workspace],
  ...(device === 'cuda' ? ['--gpu-device', 'nvidia'] : []),
  ...LONG_HOST_TIMEOUT,
]);
try {
  const results = await measure(system, workspace);
  if (device === 'cuda') results.push(await measureFrozen(system));
  writeFileSync(resultFile, JSON.stringify(results));
} finally {
  await system.stop();
  rmSync(workspace, { recursive: true });
}
