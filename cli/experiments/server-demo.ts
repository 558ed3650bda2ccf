import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { NbosError } from '../../core/errors.ts';
import { CARRIES_TEXT, type Crowd, capacityOf } from '../../experiments/builtin/crowds.ts';
import {
  heldOutSeeds,
  OURS,
  PLAIN,
  serverConfig,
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
import { simulate } from '../../experiments/run/simulate.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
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

/** The group sizes that the server demo simulates first, as multiples of `--users`. */
const CROWD_FACTORS = [0.4, 0.6, 0.8, 1, 1.2, 1.4, 1.6];

/** `nbos demo --server`: simulates people on one server under NotebookOS and its two rivals. */
export async function demonstrateServer(given: Arguments): Promise<void> {
  const server = serverOf(given);
  const out = textOf(given, 'out') ?? join('results', 'server');
  const bar = startProgress('simulating', { unit: 'days', quiet: isSet(given, 'quiet') });
  const seeds = heldOutSeeds(numberOf(given, 'days') ?? USUAL_DAYS).map(
    (seed) => seed + numberOf(given, 'seed')! - 1,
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
  let done = 0;
  for (const users of sizes) {
    const policies = users === server.users ? DEMO_POLICIES : [OURS, PLAIN];
    const runs: ComparedRun[] = [];
    for (const seed of seeds) {
      runs.push(...(await simulateDay({ ...server, users }, policies, seed)));
      onProgress(++done, seeds.length * sizes.size);
    }
    for (const policy of policies)
      crowds.push({ policy, users, days: runs.filter((each) => each.policy === policy) });
    for (const { max, tooMany } of [OURS, PLAIN].map((policy) => capacityOf(crowds, policy)))
      if (tooMany !== Infinity) sizes.add(Math.ceil((max + tooMany) / 2));
  }
  return crowds;
}

/** Simulates one day under each policy. `compare` would add statistics that the demo never shows. */
async function simulateDay(
  server: DemoServer,
  policies: readonly string[],
  seed: number,
): Promise<ComparedRun[]> {
  const { signal } = interruption;
  // A short simulation never yields to the event loop, which must run for Ctrl-C to be seen.
  await setImmediate();
  if (signal.aborted)
    throw new NbosError('interrupted', 'the demo was interrupted', 'Start it again.');
  const trace = synthesize({ profile: server.profile, sessions: server.users, hours: 24, seed });
  const config = { ...serverConfig(server), seed };
  const runs: ComparedRun[] = [];
  for (const policy of policies) {
    const { summary } = await simulate({ trace, policy, config, signal });
    runs.push({ policy, seed, summary, folder: '' });
  }
  return runs;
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
