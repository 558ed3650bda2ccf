import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { missingKernel } from '../system/e2e/parts.ts';
import type { System } from '../system/e2e/system.ts';
import { HAND_OVER, HOSTS, Services } from '../system/operations/services.ts';
import { type Worked, work } from '../system/operations/steady-user.ts';
import type { BenchResult } from './bench.ts';

/** Notebooks in which a cell runs nearly all the time. */
const RUNNING = 20;
const CELL_S = 3;
/** Others, in which users run `pass` and notice how long it takes. */
const WATCHING = 4;
const REPLICAS = 3;
const GOAL_MS = 5_000;
const SLOW_MS = 1_000;
const READY_MS = 300_000;

/** Hosts and gateway are replaced, one after the other, under notebooks that work all the time. */
export async function run(): Promise<BenchResult[] | string> {
  if (missingKernel !== '') return missingKernel;
  const services = new Services({
    gatewayFlags: ['--set', 'maxSubscriptionRatio=1000'],
    agentFlags: HAND_OVER,
  });
  const { system } = services;
  try {
    await services.start();
    const kernels = await notebooks(system);
    const witness = join(services.folder, 'work', 'witness');
    let isOver = false;
    const common = { system, isOver: () => isOver };
    const running = kernels.slice(0, RUNNING).map((kernel, notebook) => {
      const codeOf = (cell: number): string => marked(witness, `${notebook} ${cell}`);
      return work({ ...common, kernel, codeOf, pauseMs: 0 });
    });
    const watching = kernels
      .slice(RUNNING)
      .map((kernel) => work({ ...common, kernel, codeOf: () => 'pass', pauseMs: 200, onCell }));
    const all = Promise.all([Promise.all(running), Promise.all(watching)]);
    all.catch(() => undefined);
    for (const id of HOSTS) {
      say(`${id} is replaced`);
      await services.agent(id);
    }
    say('the gateway is replaced');
    await services.gateway();
    for (const id of HOSTS) await services.isUp(id);
    isOver = true;
    const [worked, watched] = await all;
    const states = await Promise.all(worked.map(({ client }) => client.run('print(n)')));
    const marks = readFileSync(witness, 'utf8').trim().split('\n');
    const counted = states.map(({ text }) => Number(text));
    return resultsOf(worked, counted, marks, watched);
  } finally {
    await services.stop();
  }
}

function say(text: string): void {
  process.stderr.write(`  ${(performance.now() / 1000).toFixed(1)} s: ${text}\n`);
}

function onCell(tookMs: number): void {
  if (tookMs > SLOW_MS) say(`a pass took ${tookMs.toFixed(0)} ms`);
}

/** Ids of new kernels, when all replicas of all of them are ready. */
async function notebooks(system: System): Promise<string[]> {
  const made = Array.from({ length: RUNNING + WATCHING }, async () => {
    const { id, client } = await system.notebook();
    await client.run('n = 0');
    client.close();
    return id;
  });
  const ids = await Promise.all(made);
  const areReady = async (): Promise<boolean> => {
    const replicas = (await system.status()).kernels.flatMap((kernel) => kernel.replicas);
    const isReady = replicas.every(({ process }) => process === 'ready');
    return isReady && replicas.length === REPLICAS * ids.length;
  };
  await system.untilAvailable('all replicas are ready', areReady, READY_MS);
  return ids;
}

/** A cell that leaves a line in a file outside of the system when it runs, and counts. */
function marked(witness: string, line: string): string {
  return `import time
with open(${JSON.stringify(witness)}, "a") as file:
    file.write("${line}\\n")
time.sleep(${CELL_S})
n += 1`;
}

/** `counted`: how many cells each notebook says have run; `marks`: those that the witness saw. */
function resultsOf(
  worked: readonly Worked[],
  counted: readonly number[],
  marks: readonly string[],
  watched: readonly Worked[],
): BenchResult[] {
  const seen = new Set(marks);
  let [cells, lost] = [0, 0];
  for (const [notebook, own] of worked.entries()) {
    cells += own.cells;
    lost += Math.abs(own.cells - counted[notebook]!);
    for (let cell = 0; cell < own.cells; cell++) if (!seen.has(`${notebook} ${cell}`)) lost++;
  }
  const slowest = Math.max(...watched.map(({ slowestMs }) => slowestMs));
  const passes = watched.reduce((sum, own) => sum + own.cells, 0);
  const name = `4 hosts and their gateway replaced under ${RUNNING} running cells`;
  const none = { unit: 'cells', target: 0, less: true, note: `of ${cells}` };
  return [
    { name: `${name}: lost`, value: lost, ...none },
    { name: `${name}: ran twice`, value: marks.length - seen.size, ...none },
    {
      name: `${name}: longest pass elsewhere`,
      value: slowest,
      unit: 'ms',
      target: GOAL_MS,
      less: true,
      note: `of ${passes}`,
    },
  ];
}
