import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { PROJECT_ROOT } from '../support/skip.ts';
import { LONG_HOST_TIMEOUT, System } from '../system/e2e/system.ts';
import { type BenchResult, median } from './bench.ts';
import { BareKernel } from './live-peers.ts';
import { cpuMs, isWorking, proportionalMb } from './process-tree.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'training', 'bin', 'python');
const ROUNDS = 5;
const CELL_MS = 600_000;
/** Longer than `collectAfterMs`, so that the check of all variables after a cell is counted. */
const AFTER_CELL_MS = 1_500;
/** The system counts as idle when it uses at most `IDLE_CPU_MS` in `IDLE_MS`. */
const IDLE_MS = 300;
const IDLE_CPU_MS = 20;

/** A model of the shape of distilgpt2, 328 MB. A child makes it, to keep the kernel's memory clean. */
const MAKE = `
import os
from transformers import GPT2Config, GPT2LMHeadModel
if os.fork() == 0:
    try:
        GPT2LMHeadModel(GPT2Config(n_layer=6)).save_pretrained('model')
    finally:
        os._exit(0)
os.wait()`;
const LOAD = `
import torch
from transformers import GPT2LMHeadModel
# Threads that spin while they wait would blur the CPU time.
torch.set_num_threads(1)
model = GPT2LMHeadModel.from_pretrained('model')`;
const USE = `
with torch.no_grad():
    token = int(model(torch.tensor([[1, 2, 3]])).logits[0, -1].argmax())`;
const CHANGE = `
with torch.no_grad():
    for weight in model.parameters():
        weight.add_(0.001)`;
const SAVE = `
import os
with open('checkpoint.pt', 'wb') as file:
    torch.save(model.state_dict(), file)
    file.flush()
    os.fsync(file.fileno())`;
const HASH = `
import hashlib, time
started = time.thread_time()
for weight in model.parameters():
    hashlib.sha256(weight.detach().numpy()).digest()
with open('hash-ms', 'w') as file:
    file.write(str((time.thread_time() - started) * 1000))`;

/** A notebook on a plain kernel or on NotebookOS. */
interface Subject {
  /** Runs a cell; the wait for its reply in ms. */
  run(code: string): Promise<number>;
  /** Resolves when nothing is left to do for the cells so far. */
  settle(): Promise<void>;
  /** CPU time of all processes so far. */
  cpuMs(): number;
  kernelsMb(): Promise<number>;
}

interface Cost {
  waitMs: number;
  cpuMs: number;
}

interface Costs {
  use: Cost;
  /** of the cell that changes the weights and of the next one, which uses them */
  change: Cost;
  memoryMb: number;
}

/**
 * What saving a model's weights adds to the cells of a plain kernel.
 *
 * Changed weights cost a page fault, a hash and a write in the kernel, and another hash on each
 * other machine before the reply. The write costs most in a virtual machine that returns free
 * memory to its hypervisor. One standby holds the imported libraries.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return `${PYTHON} is missing: run .ci/install training`;
  const folder = mkdtempSync(join(tmpdir(), 'nbos-training-'));
  try {
    const plain = await onPlainKernel(folder);
    return resultsOf(await onSystem(folder), plain);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function resultsOf(
  ours: Costs & { savedMs: number },
  plain: Costs & { saveMs: number; hashMs: number },
): BenchResult[] {
  const ratio = (name: string, value: number, peer: number, unit: string, target: number) => {
    const note = `${value.toFixed(0)} ${unit} against ${peer.toFixed(0)} ${unit}`;
    return { name, value: value / peer, unit: 'x', target, less: true, note };
  };
  const waitMs = ours.change.waitMs - plain.change.waitMs;
  const changeCpuMs = ours.change.cpuMs - plain.change.cpuMs;
  return [
    ratio('328 MB changed: added wait, against torch.save', waitMs, plain.saveMs, 'ms', 1.5),
    ratio('328 MB changed: added CPU, against one SHA-256', changeCpuMs, plain.hashMs, 'ms', 4),
    {
      name: '328 MB from from_pretrained, used: added CPU',
      value: ours.use.cpuMs - plain.use.cpuMs,
      unit: 'ms',
      target: 100,
      less: true,
      note: `${ours.use.cpuMs.toFixed(0)} ms against ${plain.use.cpuMs.toFixed(0)} ms`,
    },
    ratio('memory of 3 replicas, against a plain kernel', ours.memoryMb, plain.memoryMb, 'MB', 1.5),
    { name: '328 MB changed: "saved in" of nbos status', value: ours.savedMs, unit: 'ms' },
  ];
}

async function costsOf(subject: Subject): Promise<Costs> {
  // The first use loads more modules.
  await subject.run(LOAD + USE);
  await subject.settle();
  const use = await costOf(subject, [USE]);
  const memoryMb = await subject.kernelsMb();
  return { use, memoryMb, change: await costOf(subject, [CHANGE, USE]) };
}

/**
 * Medians over rounds of these cells, with all the work that follows them. A round without cells
 * follows each: it shows what heartbeats and this benchmark's own requests cost in that time.
 */
async function costOf(subject: Subject, cells: readonly string[]): Promise<Cost> {
  const waits: number[] = [];
  const cpus: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const busy = await roundOf(subject, cells);
    const idle = await roundOf(subject, []);
    waits.push(busy.waitMs);
    cpus.push(busy.cpuMs - idle.cpuMs * (busy.tookMs / idle.tookMs));
  }
  return { waitMs: median(waits), cpuMs: median(cpus) };
}

async function roundOf(
  subject: Subject,
  cells: readonly string[],
): Promise<Cost & { tookMs: number }> {
  const [cpuBefore, from] = [subject.cpuMs(), performance.now()];
  let waitMs = 0;
  for (const code of cells) waitMs += await subject.run(code);
  await subject.settle();
  return { waitMs, cpuMs: subject.cpuMs() - cpuBefore, tookMs: performance.now() - from };
}

async function onPlainKernel(folder: string): Promise<Costs & { saveMs: number; hashMs: number }> {
  let pid = 0;
  const { kernel } = await BareKernel.start(async (_sockets, file) => {
    const words = ['-m', 'ipykernel_launcher', '-f', file];
    const child = spawn(PYTHON, words, { cwd: folder, stdio: 'ignore' });
    pid = child.pid!;
    return () => void child.kill('SIGKILL');
  });
  try {
    const subject: Subject = {
      run: (code) => kernel.execute(code),
      settle: () => pause(AFTER_CELL_MS),
      cpuMs: () => cpuMs(pid),
      kernelsMb: async () => proportionalMb(pid),
    };
    await kernel.execute(MAKE);
    const costs = await costsOf(subject);
    const { waitMs: saveMs } = await costOf(subject, [SAVE]);
    await kernel.execute(HASH);
    return { ...costs, saveMs, hashMs: Number(readFileSync(join(folder, 'hash-ms'), 'utf8')) };
  } finally {
    await kernel.stop();
  }
}

async function onSystem(folder: string): Promise<Costs & { savedMs: number }> {
  const noPool = ['--set', 'prewarmPool=none'];
  const system = await System.up([
    '--python',
    PYTHON,
    '--workspace',
    folder,
    ...noPool,
    ...LONG_HOST_TIMEOUT,
  ]);
  try {
    const { id, client } = await system.notebook();
    const { pid } = (await system.status()).gateway;
    const isSaved = async (): Promise<boolean> => {
      const { replicas, store } = await system.kernel(id);
      const ready = replicas.filter(({ process }) => process === 'ready');
      return ready.length === 3 && store?.saved === true;
    };
    const settle = async (): Promise<void> => {
      await pause(AFTER_CELL_MS);
      await system.until('all is saved', async () => (await isIdle(pid)) && isSaved(), CELL_MS);
    };
    await settle();
    const subject: Subject = {
      run: async (code) => {
        const from = performance.now();
        const { reply } = await client.run(code, { limitMs: CELL_MS });
        if (reply['status'] !== 'ok') throw new Error(`a cell failed: ${JSON.stringify(reply)}`);
        return performance.now() - from;
      },
      settle,
      cpuMs: () => cpuMs(pid),
      kernelsMb: async () =>
        (await system.kernel(id)).replicas.reduce((sum, each) => sum + proportionalMb(each.pid), 0),
    };
    const costs = await costsOf(subject);
    await subject.run(CHANGE);
    // The time of saving reaches the gateway beside the reply.
    await pause(IDLE_MS);
    const { savedMs, unreplicated } = await system.kernel(id);
    if (unreplicated.length > 0) throw new Error(`not saved: ${JSON.stringify(unreplicated)}`);
    return { ...costs, savedMs };
  } finally {
    await system.stop();
  }
}

/** On a busy machine a standby with work to do may get no CPU for a while. */
async function isIdle(pid: number): Promise<boolean> {
  return (await cpuShare(pid, IDLE_MS)) * IDLE_MS <= IDLE_CPU_MS && !isWorking(pid);
}

/** How much of a CPU the processes use during the next `ms`. */
async function cpuShare(pid: number, ms: number): Promise<number> {
  const before = cpuMs(pid);
  await pause(ms);
  return (cpuMs(pid) - before) / ms;
}
