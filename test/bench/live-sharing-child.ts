/** Runs on the pretend machine of live-sharing.bench.ts, and prints its results as JSON. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import seedrandom from 'seedrandom';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import { Lab } from '../gpu/lab.ts';
import { CELL_MS, type Notebook } from '../gpu/one-host.ts';
import { setMachine } from '../gpu/pretend-machine.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { type BenchResult, costRatio, median } from './bench.ts';
import { StockServer } from './live-peers.ts';

const JUPYTER = join(PROJECT_ROOT, '.cache/jupyter/bin/python');
const START_MS = 300;
const PARK_MB_PER_S = 4_000;
/** Of an unsaved model, only a tensor of this size really changes, so that six fit this machine. */
const TENSOR_MB = 96;
const CHANGE = 'w[:1].copy_(torch.rand(1))';
/** The live scheduler and the simulator both get these. No cell is long enough to earn a save. */
const COMMON = {
  parkGbPerS: PARK_MB_PER_S / 1000,
  unparkGbPerS: PARK_MB_PER_S / 1000,
  gpuContextMb: 414,
  parkedMb: 30_000,
  saveShare: 0.001,
};

/** Ten cells of 0.2 to 1 s for each user, 2 to 8 s apart. The first user's third is a training. */
const random = seedrandom('sharing');
const USERS = Array.from({ length: 6 }, (_, user) =>
  Array.from({ length: 10 }, (_, cell) => ({
    pauseMs: Math.round(2_000 + 6_000 * random()),
    workMs: user === 0 && cell === 2 ? 15_000 : Math.round(200 + 800 * random()),
  })),
);
const sum = (values: Iterable<number>): number => [...values].reduce((all, each) => all + each, 0);
const WORK_MS = sum(USERS.flat().map(({ workMs }) => workMs));
const settingsOf = (options: object): string[] =>
  Object.entries(options).map((each) => each.join('='));

/** The time that each user of a plain Jupyter server spends in cells; undefined after an error. */
async function plain(modelMb: number): Promise<(number | undefined)[]> {
  const server = await StockServer.start(JUPYTER);
  const clients: NotebookClient[] = [];
  const kernels: string[] = [];
  try {
    for (const _ of USERS) {
      kernels.push(await server.kernel());
      clients.push(await NotebookClient.open(server.url, server.token, kernels.at(-1)!));
      await clients.at(-1)!.run('import time, tiny', { limitMs: CELL_MS });
    }
    const runs = clients.map((client, user) =>
      work({ client }, user, `tiny.malloc(${modelMb})`, 'pass').then(
        ({ spentMs }) => spentMs,
        (error) =>
          String(error).includes('CUDA out of memory') ? undefined : Promise.reject(error),
      ),
    );
    return await Promise.all(runs);
  } finally {
    for (const client of clients) client.close();
    await Promise.all(kernels.map((kernel) => server.remove(kernel)));
    server.stop();
  }
}

/** Runs a user's cells, and repeats those that run out of memory. */
async function work(
  { client }: Pick<Notebook, 'client'>,
  user: number,
  load: string,
  change: string,
) {
  const seen = { spentMs: 0, errors: 0, delaysMs: [] as number[] };
  for (const [at, { pauseMs, workMs }] of USERS[user]!.entries()) {
    await sleep(pauseMs);
    const code = `print(time.time()); ${at === 0 ? load : change}; tiny.step(${workMs})`;
    const sentAt = Date.now();
    let cell = await client.run(code, { limitMs: CELL_MS });
    while (cell.reply['status'] !== 'ok') {
      const error = `${cell.reply['evalue']} ${cell.text}`;
      if (!error.includes('out of memory') || ++seen.errors > 5) throw new Error(error);
      cell = await client.run(code, { limitMs: CELL_MS });
    }
    seen.spentMs += Date.now() - sentAt;
    seen.delaysMs.push(Number.parseFloat(cell.text) * 1000 - sentAt);
  }
  return seen;
}

/** Measures the fixed costs of parking and restoring on an otherwise idle site, as the doctor does. */
async function fixedCosts(): Promise<{ parkMs: number; unparkMs: number }> {
  const lab = await Lab.up();
  try {
    const [ann, bob] = [await lab.notebook(1), await lab.notebook()];
    const times = { park: [] as number[], unpark: [] as number[] };
    for (let round = 0; round < 5; round++)
      for (const [way, notebook] of [
        ['park', bob],
        ['unpark', ann],
      ] as const) {
        const from = Date.now();
        await notebook.printed('%%gpus 1\npass');
        times[way].push(Date.now() - from);
      }
    return { parkMs: median(times.park), unparkMs: median(times.unpark) };
  } finally {
    await lab.stop();
  }
}

async function live(modelMb: number, options: object, isUnsaved = false) {
  const lab = await Lab.up(1, settingsOf(options));
  try {
    setMachine({ park_mb_per_s: PARK_MB_PER_S });
    const notebooks = [];
    for (const _ of USERS) {
      notebooks.push(await lab.notebook());
      await notebooks.at(-1)!.printed(isUnsaved ? 'import time, torch' : 'import time');
    }
    const load = isUnsaved
      ? `w = torch.zeros(${TENSOR_MB} << 18).cuda(); tiny.malloc(${modelMb - TENSOR_MB})`
      : `tiny.malloc(${modelMb})`;
    const users = await Promise.all(
      notebooks.map((each, user) => work(each, user, load, isUnsaved ? CHANGE : 'pass')),
    );
    const parkings = [...(await lab.journal()).matchAll(/"parkings":(\d+)/g)];
    return {
      users,
      spentMs: sum(users.map(({ spentMs }) => spentMs)),
      parkings: sum(parkings.map(([, count]) => Number(count))),
      simulatedMs: await simulated(lab, modelMb, isUnsaved ? TENSOR_MB : 1, options),
    };
  } finally {
    await lab.stop();
  }
}

/** The time that the same users spend in cells in the simulator. */
async function simulated(lab: Lab, modelMb: number, changedMb: number, options: object) {
  const builder = new TraceBuilder();
  const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000, vramMb: 0 };
  // A trace's figure is the peak of the whole process.
  const gpuMemoryMb = modelMb + COMMON.gpuContextMb;
  for (const [user, cells] of USERS.entries()) {
    const id = `user${user}`;
    const session = builder.addSession({ id, startMs: 0, endMs: 900_000, gpuMemoryMb });
    // Live, too, the kernels have started before the first cell.
    let atMs = 120_000;
    for (const { pauseMs, workMs } of cells) {
      builder.addCell({ session, submitMs: atMs + pauseMs, durationMs: workMs, shape });
      atMs += pauseMs + workMs;
    }
  }
  const machine = {
    ...options,
    gpuSizeMb: 8_192,
    growthCells: 1,
    cellGpuLoad: 1,
    switchingShare: 0,
    oomRetryMs: 0,
    deviceStartMs: START_MS,
    hostToDeviceGbPerS: 1_000,
    // The simulator saves a whole model. Copying the changed part is taken to run at 1 GB/s.
    deviceToHostGbPerS: Math.min(1_000, modelMb / changedMb),
    storeWriteMbPerS: Math.round((175 * modelMb) / changedMb),
  };
  const folder = mkdtempSync(join(tmpdir(), 'nbos-sharing-'));
  try {
    writeNativeTrace(builder.build({ name: 'sharing', source: 'a benchmark' }), join(folder, 'in'));
    const { status, stderr } = await lab.host.system.nbos([
      ...['simulate', '--trace', join(folder, 'in'), '--out', join(folder, 'out')],
      ...['--policy', 'shared', '--scenario', 'lab', '--hosts', '1', '--gpus-per-host', '1'],
      ...settingsOf(machine).flatMap((each) => ['--set', each]),
    ]);
    if (status !== 0) throw new Error(stderr);
    return sum((await readReport(join(folder, 'out'), 'cells.csv')).numbers('tct_ms'));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function simulatorError(name: string, run: { spentMs: number; simulatedMs: number }): BenchResult {
  const [was, is] = [run.spentMs, run.simulatedMs].map((ms) => (ms - WORK_MS) / 60_000);
  const note = `live ${was!.toFixed(2)}, simulated ${is!.toFixed(2)} minutes`;
  return {
    ...atMost(`${name}: error of minutes lost`, 100 * Math.abs(is! / was! - 1), '%', 20),
    note,
  };
}

function atMost(name: string, value: number, unit: string, target: number): BenchResult {
  return { name, value, unit, target, less: true };
}

const options = { ...COMMON, ...(await fixedCosts()) };
setMachine({ start_ms: START_MS });
const plainMs = sum((await plain(500)).map(Number));
const fitting = await live(500, options);
const survivors = (await plain(2_300)).filter((ms) => ms !== undefined).length;
const crowded = await live(2_300, options);
const unsaved = await live(2_300, options, true);
const longestDelayMs = Math.max(...fitting.users.flatMap(({ delaysMs }) => delaysMs));
const maxErrors = Math.max(...[...crowded.users, ...unsaved.users].map(({ errors }) => errors));
const results: BenchResult[] = [
  costRatio('models fit: time in cells', fitting.spentMs / 1000, plainMs / 1000, 's', 1.1),
  atMost('models fit: longest wait of a cell', longestDelayMs, 'ms', 1_000),
  atMost('models fit: parkings', fitting.parkings, 'parkings', 0),
  {
    name: 'twice the GPU: users who finish',
    value: crowded.users.length,
    unit: 'users',
    target: 6,
    peer: survivors,
  },
  atMost('twice the GPU: out-of-memory errors of one notebook', maxErrors, 'errors', 1),
  simulatorError('models fit', fitting),
  simulatorError('twice the GPU', crowded),
  simulatorError('twice the GPU, unsaved', unsaved),
];
console.log(JSON.stringify(results));
