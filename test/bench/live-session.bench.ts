import { execFile, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { tryOrDefault } from '../../live/agent/kernel/process-tree/process-tree.ts';
import { residentMb } from '../../live/agent/kernel/process-tree/resident-memory.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { BareKernel } from './live-peers.ts';
import { childrenOf, cpuMs } from './process-tree.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'libraries', 'bin', 'python');
const MODEL = 'distilbert/distilbert-base-uncased';
const CPU_GOAL = 1.5;
const MEMORY_GOAL = 1.25;
const PAUSE_MS = 120_000;
const SAMPLE_MS = 100;
const LIMIT_MS = 1_800_000;

const LOAD = `import numpy as np, pandas as pd, torch
from transformers import AutoModel, AutoTokenizer
torch.set_num_threads(1)
tokenizer = AutoTokenizer.from_pretrained('${MODEL}')
encoder = AutoModel.from_pretrained('${MODEL}').requires_grad_(False).eval()`;
const TRAIN = `optimizer = torch.optim.Adam(head.parameters(), lr=lr)
for step in range(500):
    loss = torch.nn.functional.cross_entropy(head(features), labels)
    optimizer.zero_grad(); loss.backward(); optimizer.step()`;

/** The cells of a session. The user pauses after each group. */
const SESSION = [
  [
    LOAD,
    `frame = pd.DataFrame(np.random.default_rng(0).random((1_000_000, 10))).add_prefix('x')`,
    'print(frame.describe())',
  ],
  [
    `texts = [f'the value of this row is {x:.2f}' for x in frame.x0[:64]]
labels = torch.tensor((frame.x0[:64] > 0.5).tolist()).long()
features = encoder(**tokenizer(texts, padding=True, return_tensors='pt')).last_hidden_state[:, 0]`,
    `head, lr = torch.nn.Linear(768, 2), 0.001\n${TRAIN}`,
  ],
  ['lr = 0.01'],
  [TRAIN, 'print(loss.item(), frame.shape)'],
];

function descendantsOf(pid: number): number[] {
  return tryOrDefault(() => childrenOf(pid), []).flatMap((child) => [
    child,
    ...descendantsOf(child),
  ]);
}

/** The bytes that these processes and their ended children have sent to disks, in MB. */
function writtenMb(pids: readonly number[]): number {
  const bytesOf = (pid: number): number =>
    Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1]);
  return pids.reduce((sum, pid) => sum + bytesOf(pid), 0) / 2 ** 20;
}

/** The CPU seconds of a process without its children. */
function ownSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1)!.split(' ');
  return (Number(fields[11]) + Number(fields[12])) / 100;
}

/**
 * The whole cost of one session on a new site of one host, beside a plain ipykernel. The kernel's
 * side is every process that the service starts, so it includes verification. Memory is private
 * memory, without cached files.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return 'torch and transformers are missing: run .ci/install libraries';
  // Download the model and compile the libraries, so that neither kernel pays for that.
  await promisify(execFile)(PYTHON, ['-c', SESSION.flat().join('\n')]);
  const folder = mkdtempSync(join(tmpdir(), 'nbos-session-'));
  const flags = ['--hosts', '1', '--python', PYTHON, '--workspace', folder];
  const system = await System.up([...flags, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
  let plainPid = 0;
  let plain: BareKernel | undefined;
  try {
    ({ kernel: plain } = await BareKernel.start(async (sockets, file) => {
      const env = { ...process.env, IPYTHONDIR: sockets };
      const child = spawn(PYTHON, ['-m', 'ipykernel_launcher', '-f', file], {
        stdio: 'ignore',
        env,
      });
      plainPid = child.pid!;
      return () => void child.kill('SIGKILL');
    }));
    return await measure(system, plain, plainPid);
  } finally {
    await plain?.stop();
    await system.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}

async function measure(
  system: System,
  plain: BareKernel,
  plainPid: number,
): Promise<BenchResult[]> {
  const service = (await system.status()).gateway.pid;
  const before = { all: cpuMs(service) / 1000, service: ownSeconds(service) };
  const peakMb = { ours: 0, plain: 0, service: 0 };
  const sampling = setInterval(() => {
    const pids = { ours: descendantsOf(service), plain: [plainPid], service: [service] };
    for (const side of ['ours', 'plain', 'service'] as const)
      peakMb[side] = Math.max(peakMb[side], residentMb(pids[side]) ?? 0);
  }, SAMPLE_MS).unref();
  const { id, client } = await system.notebook();
  for (const cells of SESSION) {
    for (const code of cells) await plain.execute(code);
    for (const code of cells) {
      const { reply } = await client.run(code, { limitMs: LIMIT_MS });
      if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
    }
    await sleep(PAUSE_MS);
    const oursMs = cpuMs(service) - 1000 * (before.all + ownSeconds(service) - before.service);
    console.error(`CPU so far: ${Math.round(oursMs)} against ${cpuMs(plainPid)} ms`);
  }
  clearInterval(sampling);
  const { saving, stateBytes } = await system.kernel(id);
  if (saving?.state !== 'verifying' && saving?.state !== 'saved')
    throw new Error(`the session is not saved: ${saving?.reason}`);
  const serviceSeconds = ownSeconds(service) - before.service;
  const seconds = cpuMs(service) / 1000 - before.all - serviceSeconds;
  return [
    costRatio("CPU of the kernel's side", seconds, cpuMs(plainPid) / 1000, 's', CPU_GOAL),
    costRatio("peak memory of the kernel's side", peakMb.ours, peakMb.plain, 'MB', MEMORY_GOAL),
    { name: 'CPU of the gateway and the agent', value: serviceSeconds, unit: 's' },
    { name: 'peak memory of the gateway and the agent', value: peakMb.service, unit: 'MB' },
    {
      name: 'written by all processes',
      value: writtenMb([service, ...descendantsOf(service)]),
      unit: 'MB',
      note: `plain kernel ${writtenMb([plainPid]).toFixed(1)} MB; the variables have ${Math.round(stateBytes / 2 ** 20)} MB`,
    },
  ];
}
