import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { POLICIES } from '../../core/policies/index.ts';
import { usersTakeTurns } from '../../core/state/state.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { csvOfJobs, drawJobs } from '../sim/job-log.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { commandCost, inScratch } from './processes.ts';

/** Both logs ask for more GPUs than their few hosts have, and leave most of the many idle. */
const LONG_LOG = { jobs: 60_000, gapS: 10, fewHosts: 16, manyHosts: 200 };
/** Where users take turns, the scheduler decides every five seconds while jobs wait. */
const SHORT_LOG = { jobs: 2_000, gapS: 20, fewHosts: 12, manyHosts: 100 };
const MAX_CROWDING_COST: Readonly<Record<string, number>> = {
  'batch-fcfs': 2,
  notebookos: 3,
  fair: 6,
  shared: 6,
};
const MAX_COST_OF_TEN_TIMES = 12;

/** CPU time of `nbos simulate` on a crowded job log: against a roomy cluster, and against a tenth. */
export async function run(): Promise<BenchResult[]> {
  return inScratch((folder) =>
    Object.values(POLICIES).flatMap((policy) => {
      const { name } = policy;
      const config = buildRunConfig(policy);
      const isSlow = usersTakeTurns(policy, config) || config.gpuSharing !== 'none';
      const { jobs, gapS, fewHosts, manyHosts } = isSlow ? SHORT_LOG : LONG_LOG;
      const seconds = (count: number, hosts: number): number => {
        const log = join(folder, 'jobs.csv');
        writeFileSync(log, csvOfJobs(drawJobs(count, gapS)));
        const flags = `--time-unit s --fixed --quiet --policy ${name} --hosts ${hosts}`;
        return commandCost(['simulate', '--trace', log, ...flags.split(' ')]).cpuSeconds;
      };
      console.error(name);
      const crowded = seconds(jobs, fewHosts);
      const roomy = seconds(jobs, manyHosts);
      const tenth = seconds(jobs / 10, fewHosts);
      const label = `${name}, ${jobs} jobs`;
      return [
        costRatio(`${label}: crowded / roomy`, crowded, roomy, 's', MAX_CROWDING_COST[name]),
        costRatio(`${label}: against a tenth`, crowded, tenth, 's', MAX_COST_OF_TEN_TIMES),
      ];
    }),
  );
}
