import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import {
  day,
  heldOutSeeds,
  serverConfig,
  USUAL_DAYS,
  USUAL_SERVER,
} from '../../experiments/builtin/one-server.ts';
import {
  DEMO_POLICIES,
  type DemoServer,
  writeServerReport,
} from '../../experiments/builtin/server-demo.ts';
import { compare } from '../../experiments/run/compare.ts';
import { defaultJobs } from '../../experiments/run/memory.ts';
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

/** `nbos demo --server`: simulates people on one server under NotebookOS and its two rivals. */
export async function demonstrateServer(given: Arguments): Promise<void> {
  const server = serverOf(given);
  const out = textOf(given, 'out') ?? join('results', 'server');
  const bar = startProgress('simulating', { unit: 'runs', quiet: isSet(given, 'quiet') });
  const { runs } = await compare({
    trace: day(server.profile, server.profile, server.users).spec,
    policies: DEMO_POLICIES,
    config: serverConfig(server),
    seeds: heldOutSeeds(numberOf(given, 'days') ?? USUAL_DAYS).map(
      (seed) => seed + numberOf(given, 'seed')! - 1,
    ),
    resample: true,
    jobs: defaultJobs(),
    signal: interruption.signal,
    onProgress: bar.update,
  }).finally(bar.end);
  const unfinished = runs.filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  if (unfinished > 0)
    printNote(given, `warning: ${unfinished} runs did not complete all their cells`);
  const { finding, table, command } = await writeServerReport(server, runs, out);
  printResult(
    given,
    `${finding}\n\n${table.title}\n${textTable(table.columns, table.rows)}\n` +
      `a picture of one day, and the assumptions: ${join(out, 'report.html')}\n` +
      `your own numbers: ${command}\nthe paper's cluster: npx nbos demo`,
    { out, server, runs },
  );
}

function serverOf(given: Arguments): DemoServer {
  const profile = textOf(given, 'profile') ?? 'lab';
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
