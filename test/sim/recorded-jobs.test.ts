import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { RecordedJob } from '../../core/jobs/recorded-job.ts';
import { defaultResourcesForGpus, ZERO_RESOURCES } from '../../core/state/resources.ts';
import type { RecordedSession } from '../../sim/recorded/merge-recordings.ts';
import { recordedWorkToTrace } from '../../sim/recorded/recording-to-trace.ts';
import { HOUR_MS, MINUTE_MS, play } from './fair-share-kit.ts';

interface Job extends Partial<RecordedJob> {
  user?: string;
  gpus?: number;
  /** when the site gave it a kernel */
  at?: number;
  runMs?: number;
}

const SITE = { machine: { cpus: 8, memoryMb: 64_000 }, jobsInLine: 4 };

/** Simulates the jobs on one host. Returns the hour in which each began, in the order given. */
function startHours(jobs: Job[], policy = 'shared', gpusPerHost = 2): number[] {
  const sessions = jobs.map((job, session): [number, RecordedSession] => {
    const { user = 'ann', gpus = 1, at = session, runMs = HOUR_MS, ...rest } = job;
    const need = gpus === 0 ? ZERO_RESOURCES : defaultResourcesForGpus(1000 * gpus);
    const cells = [{ session, cell: 0, submittedAt: at, need, runMs, repliedAt: at + runMs }];
    const recorded = { queuedMs: 0, background: false, sharesGpu: false, ...SITE, ...rest };
    const times = { openedAt: at, closedAt: at + runMs };
    const about = { id: `j${session}`, user, need, gpuType: '', gpuMemoryMb: undefined };
    return [session, { session, ...about, ...times, job: recorded, cells }];
  });
  const work = { sessions: new Map(sessions), endMs: 1000 * HOUR_MS };
  const { trace, options } = recordedWorkToTrace(work, 'jobs', 'submission')!;
  const config = { ...options, hosts: 1, replicas: 1, gpusPerHost, timeSliceMs: 0 };
  const { cells } = play(trace, config, { policy, check: jobs.length < 100 });
  const byId = new Map(cells.map((cell) => [trace.sessions.ids[cell.session], cell]));
  return jobs.map((_, session) => {
    const { status, delayMs, session: index } = byId.get(`j${session}`)!;
    assert.is(status, 'completed');
    return Math.floor((trace.sessions.startMs[index]! + delayMs) / HOUR_MS);
  });
}

test('a sweep arrives when it was submitted, not when the recorded site had room for it', () => {
  const sweep = [0, 1, 2, 3].map((hour) => ({ at: hour * HOUR_MS, queuedMs: hour * HOUR_MS }));
  assert.equal(startHours(sweep, 'shared', 4), [0, 0, 0, 0]);
  assert.equal(startHours(sweep, 'shared', 1), [0, 1, 2, 3]);
});

test("a user's small job does not overtake her large one", () => {
  assert.equal(startHours([{}, { gpus: 2 }, {}]), [0, 1, 2]);
});

test("only a few jobs of a sweep are ahead of another user's, also first come first served", () => {
  const sweep = Array.from({ length: 12 }, (): Job => ({}));
  const hours = startHours([...sweep, { user: 'bob', at: 10 * MINUTE_MS }], 'batch-fcfs', 1);
  assert.is(hours.at(-1), 5);
});

test('jobs wait for the measured cores, and users share them', () => {
  const of = (user: string): Job[] => [1, 2, 3].map(() => ({ user, gpus: 0, cpus: 4 }));
  const late = of('bob').map((job, at) => ({ ...job, at: MINUTE_MS + at }));
  assert.equal(startHours([...of('ann'), ...late]), [0, 0, 1, 1, 2, 2]);
});

test('a host is kept for a large job that small ones have overtaken for half an hour', () => {
  const small = Array.from({ length: 40 }, (_, at): Job => {
    return { gpus: 0, cpus: 1, at: at * 10 * MINUTE_MS, runMs: 25 * MINUTE_MS };
  });
  const large = { user: 'bob', gpus: 0, cpus: 8, at: 15 * MINUTE_MS };
  assert.is(startHours([...small, large]).at(-1), 1);
});

test('backfilling takes the time limit as the estimate, and not the true run time', () => {
  const run = (limit: Job): number =>
    startHours(
      [
        { runMs: 3 * HOUR_MS, timeMs: 3 * HOUR_MS },
        { user: 'bob', gpus: 2, at: 10 * MINUTE_MS },
        { user: 'cem', at: 20 * MINUTE_MS, ...limit },
      ],
      'batch-easy',
    )[2]!;
  assert.equal([run({ timeMs: 2 * HOUR_MS }), run({ timeMs: 5 * HOUR_MS }), run({})], [0, 4, 4]);
});

test('two thousand queued jobs all run, in their order', () => {
  const hours = startHours(Array.from({ length: 2_000 }, () => ({ runMs: 10 * MINUTE_MS })));
  assert.equal(
    hours,
    hours.toSorted((a, b) => a - b),
  );
});

test.run();
