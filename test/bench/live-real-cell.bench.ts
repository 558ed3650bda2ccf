import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { replyMs } from './live-cell.bench.ts';
import { BareKernel } from './live-peers.ts';
import { cpuMs, ownCpuMs, untilQuiet } from './process-tree.ts';

const PYTHON = join(PROJECT_ROOT, '.cache', 'libraries', 'bin', 'python');
const IMPORTS = 'import torch, transformers\nfrom transformers import AutoModel, AutoTokenizer';
/** A method makes the helper check the libraries. A shown result is also saved, as `Out[n]`. */
const CELLS = { pass: 'pass', call: 'x = [].copy()', shown: 'len([])' };
const LONG_SESSION = 3_000;
const RUN_ALL = 100;
const ROUNDS = 5;
const CELLS_A_ROUND = 20;
const LIMIT = { limitMs: 600_000 };

interface Kernel {
  /** The process that runs the cells. */
  readonly pid: number;
  /** Resolves with the ms until the reply. */
  run(code: string): Promise<number>;
  runAll(code: string): Promise<unknown>;
}

interface Cost {
  cpuMs: number;
  readonly waits: number[];
}

/**
 * Run All, and cells beside torch and transformers, against a bare ipykernel.
 *
 * Unless a cell is plain, the helper then compares the library dictionaries whose version has
 * changed; from Python 3.14 on they have none, and it compares all. Late cells cost more because
 * the helper checks up to 1,000 results in `Out`.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!existsSync(PYTHON)) return 'torch and transformers are missing: run .ci/install libraries';
  let pid = 0;
  const { kernel } = await BareKernel.start(async (folder, file) => {
    const env = { ...process.env, IPYTHONDIR: folder };
    const child = spawn(PYTHON, ['-m', 'ipykernel_launcher', '-f', file], { stdio: 'ignore', env });
    pid = child.pid!;
    return () => void child.kill('SIGKILL');
  });
  const bare: Kernel = {
    pid,
    run: (code) => kernel.execute(code),
    runAll: (code) => kernel.execute(code, RUN_ALL),
  };
  let system: System | undefined;
  try {
    system = await System.up(['--python', PYTHON, '--set', 'prewarmPool=none']);
    return [await runAll(system, bare), ...(await besideLibraries(system, bare))];
  } finally {
    await kernel.stop();
    await system?.stop();
  }
}

async function notebook(system: System, first: string): Promise<Kernel> {
  const client: NotebookClient = (await system.notebook()).client;
  const { reply, text } = await client.run(`${first}\nimport os; print(os.getpid())`, LIMIT);
  if (reply['status'] !== 'ok') throw new Error(`the first cell failed: ${reply['evalue']}`);
  await untilQuiet((await system.status()).gateway.pid);
  return {
    pid: Number(/^\d+$/m.exec(text)?.[0]),
    run: (code) => {
      // The client searches these for each reply.
      client.received.length = 0;
      return replyMs(client, code);
    },
    runAll: (code) => Promise.all(Array.from({ length: RUN_ALL }, () => client.run(code, LIMIT))),
  };
}

/** Counts gateway, agents and all three replicas, once V8 has compiled their code. */
async function runAll(system: System, bare: Kernel): Promise<BenchResult> {
  const ours = await notebook(system, '');
  const { pid } = (await system.status()).gateway;
  const rounds = async (count: number): Promise<void> => {
    for (let round = 0; round < count; round++)
      for (const each of [ours, bare]) await each.runAll('pass');
  };
  await rounds(3 * ROUNDS);
  const [before, bareBefore] = [cpuMs(pid), cpuMs(bare.pid)];
  await rounds(ROUNDS);
  const [mine, peer] = [cpuMs(pid) - before, cpuMs(bare.pid) - bareBefore];
  const name = `Run All of ${RUN_ALL} cells, CPU against bare`;
  return costRatio(name, mine / ROUNDS, peer / ROUNDS, 'ms');
}

async function besideLibraries(system: System, bare: Kernel): Promise<BenchResult[]> {
  await bare.run(IMPORTS);
  const old = await notebook(system, IMPORTS);
  const { pass, call, shown, peer } = await inTurns({
    pass: [old, CELLS.pass],
    call: [old, CELLS.call],
    shown: [old, CELLS.shown],
    peer: [bare, CELLS.shown],
  });
  const done = Object.keys(CELLS).length * ROUNDS * CELLS_A_ROUND;
  for (let cell = done; cell < LONG_SESSION; cell += RUN_ALL) await old.runAll(CELLS.shown);
  const young = await notebook(system, IMPORTS);
  const { late, early } = await inTurns({ late: [old, CELLS.shown], early: [young, CELLS.shown] });
  return [
    costRatio('len([]), p50 against bare', median(shown.waits), median(peer.waits), 'ms'),
    costRatio('len([]), CPU in the kernel against pass', shown.cpuMs, pass.cpuMs, 'ms'),
    costRatio('x = [].copy(), the same', call.cpuMs, pass.cpuMs, 'ms'),
    costRatio(
      'len([]) after 3,000 cells, against the first 100',
      late.cpuMs,
      early.cpuMs,
      'ms',
      1.1,
    ),
  ];
}

/** Alternates between the cases, so that all meet the same load. */
async function inTurns<Name extends string>(
  cases: Record<Name, [Kernel, string]>,
): Promise<Record<Name, Cost>> {
  const costs = {} as Record<Name, Cost>;
  for (let round = 0; round < ROUNDS; round++)
    for (const name of Object.keys(cases) as Name[]) {
      const [kernel, code] = cases[name];
      costs[name] ??= { cpuMs: 0, waits: [] };
      const before = ownCpuMs(kernel.pid);
      for (let cell = 0; cell < CELLS_A_ROUND; cell++)
        costs[name].waits.push(await kernel.run(code));
      costs[name].cpuMs += (ownCpuMs(kernel.pid) - before) / (ROUNDS * CELLS_A_ROUND);
    }
  return costs;
}
