import { join } from 'node:path';
import { OPTIONS } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { CARRIES_TEXT, type Crowd, capacityOf } from '../../experiments/builtin/crowds.ts';
import {
  heldOutSeeds,
  OURS,
  PLAIN,
  USUAL_DAYS,
  USUAL_PROFILE,
  USUAL_SERVER,
} from '../../experiments/builtin/one-server.ts';
import {
  DEMO_POLICIES,
  type DemoServer,
  TIE_TEXT,
  writeServerReport,
} from '../../experiments/builtin/server-demo.ts';
import type { ComparedRun } from '../../experiments/run/compare.ts';
import { defaultJobs } from '../../experiments/run/memory.ts';
import { runPool } from '../../experiments/run/pool.ts';
import type { PlainError } from '../../experiments/run/worker-loop.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { isPeopleName, PEOPLE_NAMES } from '../../traces/synthesize/people.ts';
import {
  type Arguments,
  interruption,
  isSet,
  numberOf,
  printNote,
  printResult,
  textOf,
} from '../arguments.ts';
import { startProgress } from '../text/progress.ts';
import type { DayOrder } from './server-day.ts';

/** The group sizes that the server demo simulates first, as multiples of `--users`. */
const CROWD_FACTORS = [0.4, 0.6, 0.8, 1, 1.2, 1.4, 1.6];
const MAX_DAY_MS = 6 * 3_600_000;
/** The most that --days allows. Each --seed has a block of this many days to itself. */
const DAYS_PER_SEED = 1_000;

/** `nbos demo --server`: simulates people on one server under NotebookOS and its two rivals. */
export async function demonstrateServer(given: Arguments): Promise<void> {
  const server = serverOf(given);
  const out = textOf(given, 'out') ?? join('results', 'server');
  const bar = startProgress('simulating', { unit: 'days', quiet: isSet(given, 'quiet') });
  const seeds = heldOutSeeds(numberOf(given, 'days') ?? USUAL_DAYS).map(
    (seed) => (seed + DAYS_PER_SEED * (numberOf(given, 'seed')! - 1)) % (OPTIONS.seed.max + 1),
  );
  const crowds = await simulateCrowds(server, seeds, bar.update).finally(bar.end);
  const unfinished = crowds
    .flatMap(({ days }) => days)
    .filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  if (unfinished > 0)
    printNote(given, `warning: ${unfinished} runs did not complete all their cells`);
  const { finding, tables, command } = await writeServerReport(server, crowds, out);
  const texts = tables.map(({ title, columns, rows }) => `${title}\n${textTable(columns, rows)}\n`);
  const runs = crowds.flatMap(({ users, days }) => (users === server.users ? days : []));
  printResult(
    given,
    `${finding}\n${CARRIES_TEXT}\n${TIE_TEXT}\n\n${texts.join('')}` +
      `pictures and assumptions: ${join(out, 'report.html')}\n` +
      `your own numbers: ${command}\nthe paper's cluster: npx nbos demo`,
    { out, server, runs },
  );
}

/**
 * Simulates groups of several sizes, and bisects for the largest that each policy can serve. All
 * sizes share one pool, because a new worker needs seconds until its code is compiled.
 */
async function simulateCrowds(
  server: DemoServer,
  seeds: readonly number[],
  onProgress: (done: number, total: number) => void,
): Promise<Crowd[]> {
  const orders: DayOrder[] = [];
  const results = new Map<DayOrder, ComparedRun[]>();
  const sizes = new Set<number>();
  const policiesOf = (users: number) => (users === server.users ? DEMO_POLICIES : [OURS, PLAIN]);
  const add = (users: number): void => {
    if (sizes.has(users)) return;
    sizes.add(users);
    for (const seed of seeds)
      orders.push({ server: { ...server, users }, policies: policiesOf(users), seed });
  };
  const crowds = (): Crowd[] =>
    [...sizes].flatMap((users) => {
      const own = orders.filter((order) => order.server.users === users);
      const runs = own.flatMap((order) => results.get(order)!);
      return policiesOf(users).map((policy) => {
        return { policy, users, days: runs.filter((each) => each.policy === policy) };
      });
    });
  for (const factor of CROWD_FACTORS) add(Math.ceil(factor * server.users));
  const ending = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
  let failure: PlainError | undefined;
  await runPool<DayOrder, ComparedRun[]>(orders, {
    jobs: defaultJobs(),
    timeoutMs: MAX_DAY_MS,
    worker: new URL(`./server-day.${ending}`, import.meta.url),
    signal: interruption.signal,
    orderOf: (order) => order,
    onDone: (order, runs) => {
      results.set(order, runs);
      if (results.size < orders.length) return;
      for (const { max, tooMany } of [OURS, PLAIN].map((policy) => capacityOf(crowds(), policy)))
        if (tooMany !== Infinity) add(Math.ceil((max + tooMany) / 2));
    },
    onFailure: (_, error) => {
      failure = error;
      return false;
    },
    onProgress,
  });
  if (failure === undefined) return crowds();
  throw new NbosError(failure.code || 'experiment-failed', failure.message, failure.hint);
}

function serverOf(given: Arguments): DemoServer {
  const profile = textOf(given, 'profile') ?? USUAL_PROFILE;
  if (!isPeopleName(profile))
    throw new NbosError(
      'usage',
      `--profile: expected one of ${PEOPLE_NAMES.join(', ')}, found "${profile}"`,
    );
  const server = {
    profile,
    users: numberOf(given, 'users') ?? USUAL_SERVER.users,
    gpus: numberOf(given, 'gpus') ?? USUAL_SERVER.gpus,
    gpuGb: numberOf(given, 'gpu-gb') ?? USUAL_SERVER.gpuGb,
    modelGb: numberOf(given, 'model-gb') ?? USUAL_SERVER.modelGb,
    ramGb: numberOf(given, 'ram-gb'),
    gpuLoadPercent: numberOf(given, 'gpu-load'),
  };
  if (server.modelGb <= server.gpuGb) return server;
  throw new NbosError(
    'usage',
    `a model of ${server.modelGb} GB does not fit a GPU of ${server.gpuGb} GB`,
    'Lower --model-gb, or raise --gpu-gb.',
  );
}
