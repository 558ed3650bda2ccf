import { execFile } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ForkAnswer } from '../../live/protocol/wire/fork.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import type { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';
import { type BenchResult, median } from './bench.ts';
import { hasModule, PYTHON } from './live-peers.ts';

/** A Python with kishu, ipykernel, NumPy and pandas. Kishu pins old versions of other packages. */
const KISHU = process.env['NBOS_KISHU_PYTHON'];
const NUMPY = 'import numpy as np; rng = np.random.default_rng(0)';
const array = (mb: number): string => `rng.random(${mb * 125_000})`;
const NOTEBOOKS = {
  'dropna on 80 MB': {
    cells: [
      `${NUMPY}; import pandas as pd`,
      `df = pd.DataFrame(${array(80)}.reshape(-1, 10)); df.iloc[::7, 0] = None`,
    ],
    mistake: 'df = df.dropna()',
    check: 'assert len(df) == 1_000_000',
  },
  'one of ten 20 MB arrays in a dict': {
    cells: [NUMPY, `layers = {n: ${array(20)} for n in range(10)}`, 'layers[0] += 1'],
    mistake: 'layers[1] *= 0',
    check: 'assert layers[1][0] > 0',
  },
  'a list beside 200 MB': {
    cells: [NUMPY, `data = ${array(200)}`, 'rates = [1]'],
    mistake: 'rates.clear()',
    check: 'assert rates == [1]',
  },
};

/**
 * What the history costs a cell, and how fast undo and fork are.
 *
 * Each undo is timed once, on a kernel without a GPU, which keeps its process. Arrays are mapped
 * from files that were hashed less than a minute earlier; older files are hashed again. Disk use is
 * that of one host. A fork must create the three replicas that a hibernated kernel already has.
 */
export async function run(): Promise<BenchResult[] | string> {
  if (!hasModule('pandas')) return `${PYTHON} has no pandas`;
  const system = await System.up(['--python', PYTHON]);
  try {
    return [
      ...(await addedWait(system)),
      ...(await besideGigabyte(system)),
      ...(await againstKishu(system)),
    ];
  } finally {
    await system.stop();
  }
}

async function timed(client: NotebookClient, ...cells: string[]): Promise<number> {
  const from = performance.now();
  for (const code of cells) {
    const { reply } = await client.run(code);
    if (reply['status'] !== 'ok') throw new Error(`${code}: ${reply['evalue']}`);
  }
  return performance.now() - from;
}

/** Lets saving and verification finish, as they do while a user thinks. */
async function settle(system: System, id: string): Promise<void> {
  await sleep(2_000);
  await system.until(
    'it is saved',
    async () => {
      const { store, saving } = await system.kernel(id);
      return store?.saved === true && !['lagging', 'verifying'].includes(saving?.state ?? '');
    },
    300_000,
  );
}

const remove = (system: System, id: string) =>
  system.json(`/api/kernels/${id}?final`, { method: 'DELETE' });

async function addedWait(system: System): Promise<BenchResult[]> {
  const off = await System.up(['--python', PYTHON, '--set', 'undoStates=0']);
  try {
    const sides = [
      { system, ...(await system.notebook()) },
      { system: off, ...(await off.notebook()) },
    ];
    const results: BenchResult[] = [];
    for (const [what, first, rounds] of [
      ['an ordinary cell', '1', 400],
      ['a cell that changes 300 MB', array(300), 5],
    ] as const) {
      const times: number[][] = [[], []];
      for (let round = -1; round < rounds; round++)
        for (const [at, side] of sides.entries()) {
          if (round < 0) await timed(side.client, NUMPY, `x = ${first}`);
          else times[at]!.push(await timed(side.client, 'x += 1'));
          if (round < 0 || first !== '1') await settle(side.system, side.id);
        }
      results.push(
        ratio(`${what}, against undoStates=0`, median(times[0]!), median(times[1]!), 'ms', 1.05),
      );
    }
    await remove(system, sides[0]!.id);
    return results;
  } finally {
    await off.stop();
  }
}

function ratio(
  name: string,
  ours: number,
  peer: number,
  unit: string,
  target: number,
): BenchResult {
  const note = `${ours.toFixed(1)} ${unit} against ${peer.toFixed(1)} ${unit}`;
  return { name, value: ours / peer, unit: 'x', target, less: true, note };
}

async function besideGigabyte(system: System): Promise<BenchResult[]> {
  const { id, client } = await system.notebook({ KERNEL_GPUS: '0', JPY_SESSION_NAME: '/a.ipynb' });
  await timed(client, NUMPY, `data = ${array(1_000)}`);
  // Cells that follow a large one at once are saved with it, and cannot be undone singly.
  await settle(system, id);
  await timed(client, 'rates = [1]', 'rates.clear()');
  await settle(system, id);
  const { gateway } = await system.status();
  const pids = [gateway, ...(await system.kernel(id)).replicas].map(({ pid }) => pid);
  const read = () =>
    pids.reduce((sum, pid) => sum + Number(/\d+/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))), 0);
  const before = read();
  const undoMs = await timed(client, '%undo', 'assert rates == [1]');
  const note = `with the next cell; all processes read ${((read() - before) / 1e6).toFixed(2)} MB`;
  const forks: number[] = [];
  const wakes: number[] = [];
  const probeCode = 'assert len(data) == 125_000_000';
  for (let round = 0; round < 3; round++) {
    await settle(system, id);
    const from = performance.now();
    const { kernel } = await system.json<ForkAnswer>(`/nbos/kernels/${id}/fork`, {
      method: 'POST',
      body: '{"name": "b.ipynb"}',
    });
    await timed(await system.client(kernel), probeCode);
    forks.push(performance.now() - from);
    await settle(system, kernel);
    await remove(system, kernel);
    await system.json(`/nbos/kernels/${id}/sleep`, { method: 'POST', body: '{}' });
    await settle(system, id);
    wakes.push(await timed(client, probeCode));
  }
  await remove(system, id);
  return [
    {
      name: 'undo of a small cell beside 1 GB',
      value: undoMs,
      unit: 'ms',
      target: 1_000,
      less: true,
      note,
    },
    ratio(
      'fork of 1 GB to its first result, against waking',
      median(forks),
      median(wakes),
      'ms',
      1.2,
    ),
  ];
}

async function againstKishu(system: System): Promise<BenchResult[]> {
  if (KISHU === undefined) console.error('Kishu is left out: NBOS_KISHU_PYTHON is not set');
  const results: BenchResult[] = [];
  for (const [name, notebook] of KISHU ? Object.entries(NOTEBOOKS) : []) {
    const { id, client } = await system.notebook();
    await timed(client, ...notebook.cells, notebook.mistake);
    await settle(system, id);
    const bytes = bytesOnOneHost(system, id);
    const ms = await timed(client, '%undo', notebook.check);
    await remove(system, id);
    const script = join(PROJECT_ROOT, 'test/bench/kishu_peer.py');
    const { stdout } = await promisify(execFile)(KISHU!, [script, JSON.stringify(notebook)]);
    const peer = JSON.parse(stdout);
    results.push(
      ratio(`${name}: undo, against Kishu`, ms, peer.ms, 'ms', 1),
      ratio(
        `${name}: blobs on one host, against Kishu's files`,
        bytes / 1e6,
        peer.bytes / 1e6,
        'MB',
        1,
      ),
    );
  }
  return results;
}

function bytesOnOneHost({ data }: System, kernel: string): number {
  const folders = readdirSync(join(data, 'hosts')).map((host) =>
    join(data, 'hosts', host, 'blobs', kernel),
  );
  const sizeOf = (folder: string): number =>
    readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
  return Math.max(...folders.filter(existsSync).map(sizeOf));
}
