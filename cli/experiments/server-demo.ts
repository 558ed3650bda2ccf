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

/** Simulates groups of several sizes, and bisects for the largest that each policy can serve. */
async function simulateCrowds(
  server: DemoServer,
  seeds: readonly number[],
  onProgress: (done: number, total: number) => void,
): Promise<Crowd[]> {
  const sizes = new Set(CROWD_FACTORS.map((factor) => Math.ceil(factor * server.users)));
  const crowds: Crowd[] = [];
  const policiesOf = (users: number) => (users === server.users ? DEMO_POLICIES : [OURS, PLAIN]);
  for (let done = 0; done < sizes.size; ) {
    // All known sizes share one pool, because a new worker is slow until its code is compiled.
    const round = [...sizes].slice(done);
    const orders = round.flatMap((users) =>
      seeds.map((seed) => ({ server: { ...server, users }, policies: policiesOf(users), seed })),
    );
    const results = await simulateDays(orders, (days) =>
      onProgress(done * seeds.length + days, sizes.size * seeds.length),
    );
    for (const [at, users] of round.entries()) {
      const runs = results.slice(at * seeds.length, (at + 1) * seeds.length).flat();
      for (const policy of policiesOf(users))
        crowds.push({ policy, users, days: runs.filter((each) => each.policy === policy) });
    }
    done += round.length;
    for (const { max, tooMany } of [OURS, PLAIN].map((policy) => capacityOf(crowds, policy)))
      if (tooMany !== Infinity) sizes.add(Math.ceil((max + tooMany) / 2));
  }
  return crowds;
}

/** Simulates the days on all cores. Returns the runs of each order, in the order of `orders`. */
async function simulateDays(
  orders: readonly DayOrder[],
  onProgress: (done: number) => void,
): Promise<ComparedRun[][]> {
  const results: ComparedRun[][] = [];
  let failure: PlainError | undefined;
  const ending = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
  await runPool<number, ComparedRun[]>([...orders.keys()], {
    jobs: defaultJobs(),
    timeoutMs: MAX_DAY_MS,
    worker: new URL(`./server-day.${ending}`, import.meta.url),
    signal: interruption.signal,
    orderOf: (at) => orders[at],
    onDone: (at, runs) => {
      results[at] = runs;
    },
    onFailure: (_, error) => {
      failure = error;
      return false;
    },
    onProgress,
  });
  if (failure === undefined) return results;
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
