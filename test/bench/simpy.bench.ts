import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { csvOfJobs, drawJobs } from '../sim/job-log.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, costRatio } from './bench.ts';
import { commandCost, inScratch } from './processes.ts';

const PEER = join(PROJECT_ROOT, 'test/bench/simpy_peer.py');
const HOSTS = 20;

/** A million one-GPU jobs on 160 GPUs, beside a dozen lines of SimPy without hosts or reports. */
export async function run(): Promise<BenchResult[] | string> {
  if (spawnSync('python3', ['-c', 'import simpy']).status !== 0)
    return 'python3 has no simpy; pip install simpy';
  return inScratch((folder) => {
    const log = join(folder, 'jobs.csv');
    writeFileSync(log, csvOfJobs(drawJobs(1_000_000, 13.2, [1])));
    const printed = execFileSync('python3', [PEER, log, String(8 * HOSTS)], { encoding: 'utf8' });
    const [peerSeconds, peerWaitS] = printed.split(' ').map(Number) as [number, number];
    const flags = `--time-unit s --policy batch-fcfs --hosts ${HOSTS} --fixed --ideal --json`;
    const ours = commandCost(['simulate', '--trace', log, ...flags.split(' ')], { writes: false });
    const result = JSON.parse(ours.stdout);
    const waitS = (result.summary ?? result).delay_mean_ms / 1000;
    return [
      costRatio('CPU time against SimPy', ours.cpuSeconds, peerSeconds, 's', 1),
      { name: 'peak memory', value: ours.peakMb, unit: 'MB', target: 600, less: true },
      {
        name: 'difference of the mean waits',
        value: Math.abs(waitS - peerWaitS),
        unit: 's',
        target: 0.001,
        less: true,
        note: `${waitS.toFixed(3)} against ${peerWaitS.toFixed(3)} s`,
      },
    ];
  });
}
