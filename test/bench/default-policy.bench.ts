import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { csvOfJobs, drawJobs } from '../sim/job-log.ts';
import { publishedTrace } from '../support/skip.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { commandCost, inScratch } from './processes.ts';

const LECTURE = 'trace synthesize --profile class-lesson --users 300 --hours 24 --seed 11';
const PHILLY_JOBS = 3_000;
const OPENB_PODS = 8_000;
/** By default, a plan for batch jobs leaves out the policies that cost most to simulate. */
const ALL_PLANNED =
  'auto,culling,culling-saved,reservation,notebookos,plain-sharing,batch-easy,batch-fcfs';
const HALF_A_DAY_S = 43_200;

/** CPU seconds of `nbos simulate` on fixed hosts. */
function cpuOf(trace: string, policy: string, flags: string): number {
  console.error(`${policy} on ${trace}`);
  const words = `--scenario fixed --quiet --policy ${policy} ${flags}`.split(' ');
  return commandCost(['simulate', '--trace', trace, ...words]).cpuSeconds;
}

function lecture(folder: string): BenchResult {
  const trace = join(folder, 'lecture');
  commandCost([...LECTURE.split(' '), '--out', trace], { writes: false });
  const cpu = (policy: string): number => cpuOf(trace, policy, '--hosts 10 --gpus-per-host 4');
  return costRatio(
    '300 students: shared / culling-saved',
    cpu('shared'),
    cpu('culling-saved'),
    's',
    4,
  );
}

function plan(folder: string): BenchResult {
  const log = join(folder, 'jobs.csv');
  const jobs = drawJobs(96, 6_300, [1, 1, 2, 4]).map((job) => ({ ...job, runS: HALF_A_DAY_S }));
  writeFileSync(log, csvOfJobs(jobs));
  const flags = `--time-unit s --hosts 2 --gpus-per-host 8 --quiet --policies ${ALL_PLANNED}`.split(
    ' ',
  );
  // On one core the plan starts no worker processes, whose CPU time would not be counted.
  const launcher = ['taskset', '-c', '0'];
  const { cpuSeconds: value } = commandCost(['plan', '--trace', log, ...flags], { launcher });
  return { name: 'nbos plan, 96 jobs of twelve hours', value, unit: 's', less: true, target: 10 };
}

/** The first rows of a published log on two hosts, against a batch queue and against a tenth. */
function published(folder: string, file: string, rows: number, maxCost?: number): BenchResult[] {
  const path = publishedTrace(file);
  if (path === undefined) return [];
  const lines = `${gunzipSync(readFileSync(path))}`.split('\n');
  const cpu = (count: number, policy: string): number => {
    const log = join(folder, `${count}-rows.csv`);
    writeFileSync(log, `${lines.slice(0, count + 1).join('\n')}\n`);
    return cpuOf(log, policy, '--hosts 2 --oversize drop --bad-rows drop');
  };
  const name = `${rows} rows of ${file}`;
  const shared = cpu(rows, 'shared');
  return [
    costRatio(`${name}: shared / batch-fcfs`, shared, cpu(rows, 'batch-fcfs'), 's', maxCost),
    costRatio(`${name}: shared, against a tenth`, shared, cpu(rows / 10, 'shared'), 's', 12),
    costRatio(`${name}: fair, against a tenth`, cpu(rows, 'fair'), cpu(rows / 10, 'fair'), 's', 12),
  ];
}

/** What the default policy costs to simulate where many cells wait. */
export async function run(): Promise<BenchResult[]> {
  return inScratch((folder) => [
    lecture(folder),
    plan(folder),
    ...published(folder, 'philly.csv.gz', PHILLY_JOBS, 6),
    ...published(folder, 'openb_pods.csv.gz', OPENB_PODS),
  ]);
}
