import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { ChartData, WhatIfAnswer } from '../../web/model/chart-types.ts';
import { JournalFollower } from '../../web/model/journal-follower.ts';
import { simulateWhatIf } from '../../web/model/what-if.ts';
import { journalWithHistory, recordedJournal } from '../experiments/recorded-journal.ts';
import { traceOfJobs } from '../sim/job-log.ts';

/** Ten hosts of 4 GPUs, which is plenty for this work. */
const JOURNAL = journalWithHistory(
  recordedJournal(
    synthesize({ profile: 'adobe-15s', sessions: 40, hours: 4, seed: 3 }),
    'notebookos',
    { replicas: 3, hosts: 20, gpusPerHost: 8 },
  ),
);

let real: ChartData;
async function tried(
  policy: string,
  hosts: number,
  options: PartialConfig = {},
): Promise<WhatIfAnswer> {
  return new Promise((resolve) => {
    const follower = new JournalFollower({
      list: async () => [],
      lines: async () => [],
      now: () => 0,
      notify: ({ answer, chart }) => {
        real = chart ?? real;
        if (answer !== undefined) resolve(answer);
      },
    });
    follower.take('a', JOURNAL);
    follower.end();
    follower.asked({ span: Number.MAX_SAFE_INTEGER });
    void follower.tick();
    follower.asked({ wanted: { policy, hosts, options } });
  });
}

async function simulated(policy: string, hosts: number, options: PartialConfig = {}) {
  const answer = await tried(policy, hosts, options);
  if (answer.kind === 'refused') throw new Error(answer.trouble);
  return answer;
}

const sum = (values: readonly number[]): number => values.reduce((all, each) => all + each, 0);

test('a what-if without a change gives the recorded figures', async () => {
  const { summary, bound, times } = (await simulated('notebookos', 20)).changed;
  assert.is(summary['completed'], real.totals.cells);
  const near = (a: number, b: number): void => assert.ok(Math.abs(a / b - 1) < 0.02, `${a} ${b}`);
  near(Number(summary['provisioned_gpu_hours']), real.totals.provisionedGpuHours);
  near(sum(bound), sum(real.bound));
  near(times.at(-1)! - times[0]!, real.times.at(-1)! - real.times[0]!);
  assert.ok(Math.abs(Number(summary['delay_mean_ms']) / 1000 - real.totals.delay) < 1);
});

test('a what-if on too few hosts completes all cells, and counts their whole wait', async () => {
  const { summary, times } = (await simulated('reservation', 1)).changed;
  assert.is(summary['completed'], real.totals.cells);
  assert.ok(times.at(-1)! > real.times.at(-1)! + 3_600, 'it ends after the recording');
  assert.ok(Number(summary['daily_lost_minutes']) > 60);
  const hours = (8 * Number(summary['done_ms'])) / 3_600_000;
  assert.ok(Math.abs(Number(summary['provisioned_gpu_hours']) - hours) < 1e-6);
});

test('a change is compared with the unchanged cluster in the same simulator', async () => {
  const { changed, unchanged } = await simulated('notebookos', 0);
  assert.equal(unchanged, changed);
  assert.is(changed.hosts, 20);
  assert.equal((await simulated('reservation', 4)).unchanged, changed);
});

test('a what-if with an invalid configuration is refused with a readable message', async () => {
  const troubleOf = async (hosts: number, options: PartialConfig) => {
    const answer = await tried('notebookos', hosts, options);
    return answer.kind === 'refused' ? answer.trouble : '';
  };
  assert.match(await troubleOf(4, { placement: 'nowhere' }), 'no placement is named "nowhere"');
  assert.match(await troubleOf(1, { replicas: 3 }), '3 replicas of a kernel need as many hosts');
});

/** A stored run that names 13 hosts, although its only host type allows 2. */
const PARTITIONED = {
  trace: traceOfJobs([{ user: '', submitS: 0, gpus: 1, runS: 9, partition: 'a' }]),
  options: {
    hosts: 13,
    fixed: true,
    hostTypes: [{ ...hostTypesOf(resolveConfig({}))[0]!, maxHosts: 2, partitions: ['a'] }],
  },
  policy: 'batch-easy',
  epochMs: 0,
};

test('a what-if refuses changes that the host types rule out, and repeats the stored run', async () => {
  const troubleOf = async (hosts: number, options: PartialConfig = {}) => {
    const answer = await simulateWhatIf({ policy: 'batch-easy', hosts, options }, PARTITIONED);
    return answer.kind === 'refused' ? answer.trouble : typeof answer.unchanged;
  };
  assert.match(await troubleOf(3), /maxHosts .* add up to 2\. Ask for at most 2/);
  assert.match(await troubleOf(0, { gpusPerHost: 8 }), /^GPUs per host cannot be changed here/);
  assert.equal([await troubleOf(0), await troubleOf(1)], ['object', 'object']);
});

test("a what-if on a program's run has the run's note once", async () => {
  const basis = { ...PARTITIONED, policy: 'program-on-batch-fcfs', note: 'no answers' };
  for (const policy of ['batch-easy', basis.policy]) {
    const answer = await simulateWhatIf({ policy, hosts: 0, options: {} }, basis);
    assert.is(JSON.stringify(answer).match(/no answers/g)?.length, 1);
  }
});

test.run();
