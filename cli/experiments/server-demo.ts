import { join } from 'node:path';
import { OPTIONS } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import {
  CLASS_PROFILE_NAME,
  CLASS_USER_COUNT,
  DEFAULT_DAY_COUNT,
  DEFAULT_SERVER,
  heldOutSeeds,
} from '../../experiments/builtin/one-server-setup.ts';
import {
  type DemoServer,
  type VariantResult,
  variantsOf,
} from '../../experiments/builtin/server-demo-variants.ts';
import type { ComparedRun } from '../../experiments/run/compare.ts';
import { defaultWorkerCount } from '../../experiments/run/heap-limits.ts';
import type { SerializedError } from '../../experiments/run/worker-loop.ts';
import { runPool } from '../../experiments/run/worker-pool.ts';
import {
  isPeopleProfileName,
  PEOPLE_PROFILE_NAMES,
} from '../../traces/synthesize/lab-and-class-traces.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { textTable } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
} from '../arguments.ts';
import { startProgressBar } from '../text/progress.ts';
import type { ServerDayRequest } from './server-day.ts';

const MAX_DAY_MS = 6 * 3_600_000;
/** The most that --days allows. Each --seed has a block of this many days to itself. */
const DAYS_PER_SEED = 1_000;

/** `nbos demo --server`: simulates people on one server under NotebookOS and its two rivals. */
export async function runServerDemo(given: ParsedArguments): Promise<void> {
  const server = serverOf(given);
  const out = getString(given, 'out') ?? join('results', 'server');
  const bar = startProgressBar('simulating', { unit: 'days', quiet: isFlagSet(given, 'quiet') });
  const seeds = heldOutSeeds(getNumber(given, 'days') ?? DEFAULT_DAY_COUNT).map(
    (seed) => (seed + DAYS_PER_SEED * (getNumber(given, 'seed')! - 1)) % (OPTIONS.seed.max + 1),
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
    printNote(
      given,
      `warning: in ${unfinished} of the simulations behind these tables, some cells were not completed`,
    );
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
): Promise<VariantResult[]> {
  const variants = variantsOf(server);
  const orders = variants.flatMap((variant) =>
    seeds.map((seed): ServerDayRequest => ({ variant, seed })),
  );
  const results = new Map<ServerDayRequest, ComparedRun[]>();
  const ending = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
  let failure: SerializedError | undefined;
  await runPool<ServerDayRequest, ComparedRun[]>(orders, {
    jobs: defaultWorkerCount(),
    timeoutMs: MAX_DAY_MS,
    worker: new URL(`./server-day.${ending}`, import.meta.url),
    signal: interruptController.signal,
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

function serverOf(given: ParsedArguments): DemoServer {
  const profile = getString(given, 'profile') ?? CLASS_PROFILE_NAME;
  if (!isPeopleProfileName(profile))
    throw new NbosError(
      'usage',
      `--profile: expected one of ${PEOPLE_PROFILE_NAMES.join(', ')}, found "${profile}"`,
    );
  const server = {
    profile,
    users: getNumber(given, 'users') ?? CLASS_USER_COUNT,
    gpus: getNumber(given, 'gpus') ?? DEFAULT_SERVER.gpus,
    gpuGb: getNumber(given, 'gpu-gb') ?? DEFAULT_SERVER.gpuGb,
    modelGb: getNumber(given, 'model-gb') ?? DEFAULT_SERVER.modelGb,
    ramGb: getNumber(given, 'ram-gb'),
    gpuLoadPercent: getNumber(given, 'gpu-load'),
  };
  if (server.modelGb <= server.gpuGb) return server;
  throw new NbosError(
    'usage',
    `a model of ${server.modelGb} GB does not fit a GPU of ${server.gpuGb} GB`,
    'Lower --model-gb, or raise --gpu-gb.',
  );
}
