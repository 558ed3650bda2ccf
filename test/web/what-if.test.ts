import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { PartialConfig } from '../../core/config/options.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import type { Chart, WhatIfAnswer } from '../../web/model/chart.ts';
import { Follower } from '../../web/model/follower.ts';
import { recordedJournal } from '../experiments/recorded-journal.ts';

/** Ten hosts of 4 GPUs, which is plenty for this work. */
const JOURNAL = recordedJournal(
  synthesize({ profile: 'adobe-15s', sessions: 40, hours: 4, seed: 3 }),
  'notebookos',
  { replicas: 3, hosts: 20, gpusPerHost: 8 },
)
  .trimEnd()
  .split('\n')
  .map((line) => JSON.parse(line) as JournalLine);

let real: Chart;
async function tried(
  policy: string,
  hosts: number,
  options: PartialConfig = {},
): Promise<WhatIfAnswer> {
  return new Promise((resolve) => {
    const follower = new Follower({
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

const sum = (values: readonly number[]): number => values.reduce((all, each) => all + each, 0);

test('the same cluster comes out as it was', async () => {
  const same = await tried('notebookos', 20);
  assert.is(same.trouble, '');
  assert.equal(same.times, real.times);
  assert.is(same.cells, real.totals.cells);
  const near = (a: number, b: number): void => assert.ok(Math.abs(a / b - 1) < 0.02, `${a} ${b}`);
  near(same.provisionedGpuHours, real.totals.provisionedGpuHours);
  near(sum(same.bound), sum(real.bound));
  assert.ok(Math.abs(same.delay - real.totals.delay) < 1, `${same.delay} ${real.totals.delay}`);
});

test('fewer hosts mean fewer GPU-hours and longer delays; another policy binds others', async () => {
  const few = await tried('notebookos', 4);
  assert.ok(few.provisionedGpuHours < real.totals.provisionedGpuHours / 4);
  assert.ok(few.delay > real.totals.delay + 1);
  const reserved = await tried('reservation', 20);
  assert.is(reserved.trouble, '');
  assert.ok(reserved.cells > 0);
});

test('a change is compared with the unchanged cluster in the same simulator', async () => {
  const { wanted, trouble, unchanged, ...same } = await tried('notebookos', 20);
  assert.equal(unchanged, same);
  assert.equal((await tried('notebookos', 0)).wanted, wanted);
  assert.equal((await tried('reservation', 4)).unchanged, same);
});

test('what cannot be is refused in words', async () => {
  const { trouble } = await tried('notebookos', 4, { placement: 'nowhere' });
  assert.match(trouble, /no placement is called 'nowhere'/);
  const one = await tried('notebookos', 1);
  assert.is(
    one.trouble,
    "No cell would run: a kernel's 3 replicas need one host each, but the cluster would have 1.",
  );
});

test.run();
