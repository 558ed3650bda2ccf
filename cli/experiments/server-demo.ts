import { join } from 'node:path';
import { OPTIONS } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import {
  heldOutSeeds,
  LESSON,
  LESSON_USERS,
  USUAL_DAYS,
  USUAL_SERVER,
} from '../../experiments/builtin/one-server.ts';
import {
  type DemoServer,
  type Outcome,
  variantsOf,
} from '../../experiments/builtin/server-variants.ts';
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
  // The libraries that draw the report load while the workers simulate.
  const [outcomes, { writeServerReport }] = await Promise.all([
    simulateVariants(server, seeds, bar.update).finally(bar.end),
    import('../../experiments/builtin/server-demo.ts'),
  ]);
  const unfinished = outcomes
    .flatMap(({ days }) => days)
    .filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  if (unfinished > 0)
    printNote(given, `warning: ${unfinished} runs did not complete all their cells`);
  const { finding, tables, command, day } = await writeServerReport(server, outcomes, out);
  const texts = tables.map(({ title, columns, rows }) => `${title}\n${textTable(columns, rows)}\n`);
  const runs = outcomes.flatMap(({ variant, days }) => (variant.kind === 'given' ? days : []));
  printResult(
    given,
    `${finding.join('\n')}\n\n${texts.join('')}` +
      `pictures and assumptions: ${join(out, 'report.html')}\n` +
      `one day in the dashboard: npx nbos view ${day}\n` +
      `your own numbers: ${command}\nthe paper's cluster: npx nbos demo`,
    { out, server, runs },
  );
}

/** All variants share one pool, because a new worker needs seconds until its code is compiled. */
async function simulateVariants(
  server: DemoServer,
  seeds: readonly number[],
  onProgress: (done: number, total: number) => void,
): Promise<Outcome[]> {
  const variants = variantsOf(server);
  const orders = variants.flatMap((variant) => seeds.map((seed): DayOrder => ({ variant, seed })));
  const results = new Map<DayOrder, ComparedRun[]>();
  const ending = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
  let failure: PlainError | undefined;
  await runPool<DayOrder, ComparedRun[]>(orders, {
    jobs: defaultJobs(),
    timeoutMs: MAX_DAY_MS,
    worker: new URL(`./server-day.${ending}`, import.meta.url),
    signal: interruption.signal,
    orderOf: (order) => order,
    onDone: (order, runs) => void results.set(order, runs),
    onFailure: (_, error) => {
      failure = error;
      return false;
    },
    onProgress,
  });
  if (failure !== undefined)
    throw new NbosError(failure.code || 'experiment-failed', failure.message, failure.hint);
  return variants.flatMap((variant) => {
    const runs = orders.flatMap((order) => (order.variant === variant ? results.get(order)! : []));
    return variant.policies.map((policy) => {
      return { variant, policy, days: runs.filter((each) => each.policy === policy) };
    });
  });
}

function serverOf(given: Arguments): DemoServer {
  const profile = textOf(given, 'profile') ?? LESSON;
  if (!isPeopleName(profile))
    throw new NbosError(
      'usage',
      `--profile: expected one of ${PEOPLE_NAMES.join(', ')}, found "${profile}"`,
    );
  const server = {
    profile,
    users: numberOf(given, 'users') ?? LESSON_USERS,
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
