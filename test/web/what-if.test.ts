import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { ChartData, WhatIfAnswer } from '../../web/model/chart-types.ts';
import { JournalFollower } from '../../web/model/journal-follower.ts';
import { journalWithHistory, recordedJournal } from '../experiments/recorded-journal.ts';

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

test.run();
