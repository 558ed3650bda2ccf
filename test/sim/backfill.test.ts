import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { batchEasyPolicy } from '../../core/policies/batch-easy.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { knowsFuture } from '../../sim/future-reading-policies.ts';
import { buildRunConfig } from '../../sim/run-config.ts';
import { run } from '../core/random-play.ts';
import { randomGangRun } from '../core/random-run.ts';
import { readPaiPhilly } from '../data/pai-philly.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { type Job, jobId, traceOfJobs } from './job-log.ts';
import { oneHost, POOL } from './philly-oracle.ts';
import { runCells } from './run-cells.ts';

/** Each job's wait in seconds. A job is given as its submission, GPUs and run time. */
function waitsS(jobs: readonly (readonly [number, number, number])[], cluster: PartialConfig) {
  const log = jobs.map(([submitS, gpus, runS]): Job => ({ user: '', submitS, gpus, runS }));
  const config = buildRunConfig(batchEasyPolicy, ZERO_OVERHEAD_OPTIONS, { fixed: true }, cluster);
  const answers = runCells(traceOfJobs(log), batchEasyPolicy, config);
  return jobs.map((_, id) => answers.get(`${jobId(id)}/0`)!.delayMs / 1000);
}

const ONE_HOST = { hosts: 1, gpusPerHost: 8 };

test('batch-easy is marked as knowing the future', () => {
  assert.ok(
    knowsFuture(
      batchEasyPolicy,
      buildRunConfig(batchEasyPolicy, ZERO_OVERHEAD_OPTIONS, {}, ONE_HOST),
    ),
  );
});

test('batch-easy lets a job overtake only if it ends before the first job can start', () => {
  const jobs = [
    [0, 4, 100],
    [1, 8, 50],
    [2, 2, 99],
    [3, 2, 97],
  ] as const;
  assert.equal(waitsS(jobs, ONE_HOST), [0, 99, 148, 0]);
});

test('batch-easy gives long jobs only the GPUs that the first job leaves over', () => {
  const jobs = [
    [0, 4, 100],
    [1, 6, 50],
    [2, 2, 900],
    [3, 1, 900],
  ] as const;
  assert.equal(waitsS(jobs, ONE_HOST), [0, 99, 0, 147]);
});

test('batch-easy keeps long jobs off the host that the first job gets, and off no other', () => {
  const jobs = [
    [0, 6, 100],
    [0, 6, 500],
    [1, 8, 50],
    [2, 2, 900],
    [3, 2, 900],
  ] as const;
  assert.equal(waitsS(jobs, { hosts: 2, gpusPerHost: 8 }), [0, 0, 99, 0, 147]);
});

test('batch-easy protects a job over several hosts, and backfills such a job', () => {
  const jobs = [
    [0, 4, 100],
    [1, 24, 50],
    [2, 16, 99],
    [3, 16, 90],
    [4, 1, 900],
  ] as const;
  assert.equal(waitsS(jobs, { hosts: 3, gpusPerHost: 8 }), [0, 99, 148, 0, 146]);
});

test("batch-easy gives 2,000 Philly jobs the waits that pyss's EasyBackfillScheduler gives", async () => {
  const { submitS, gpuCenti, durationS } = await readPaiPhilly();
  const jobs = Array.from(
    { length: 2_000 },
    (_, job) => [submitS[job]!, gpuCenti[job]! / 100, durationS[job]!] as const,
  );
  const waits = waitsS(jobs, oneHost({ ...POOL, gpus: 40 }));
  // From pyss (dinesh121991/pyss, commit 44a2423) on 40 processors, with run times as estimates.
  // Weighting each wait by its job's position tells apart schedules that only swap jobs.
  const sum = (weight: (job: number) => number): number =>
    waits.reduce((all, wait, job) => all + wait * weight(job), 0);
  assert.equal([sum(() => 1), sum((job) => job)], [1691697290, 2319557649780]);
});

test('random runs with backfilling keep the invariants and answer every cell', () => {
  for (const seed of seedsWith(seedCount(100), [89, 216, 518])) {
    const drawn = randomGangRun(seed);
    try {
      run({ ...drawn, policy: { ...drawn.policy, backfills: true } });
    } catch (cause) {
      throw new Error(`NBOS_SEED=${seed} npm test -- sim/backfill: ${cause}`, { cause });
    }
  }
});

test.run();
