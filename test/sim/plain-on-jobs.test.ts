import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace, SCENARIOS, simulate } from '../../experiments/index.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

const COLUMNS = 'id=job,user=job,submit=submit_s,duration=run_s,gpus=gpus';

/** Simulates two-hour jobs that arrive a minute apart, on eight servers. */
async function run(policy: string, gpusOfJobs: number[], columns = COLUMNS) {
  const rows = gpusOfJobs.map((gpus, at) => `j${at},${60 * at},7200,${gpus},3000`);
  const text = ['job,submit_s,run_s,gpus,peak', ...rows, ''].join('\n');
  const { trace } = await loadTrace(put(join(scratchFolder(), 'jobs.csv'), text), { columns });
  return simulate({ trace, policy, config: { ...SCENARIOS.fixed, hosts: 8 } });
}

test('plain sharing spreads jobs without a GPU over the servers', async () => {
  const { summary } = await run('plain-sharing', [...Array(48).fill(0), 1]);
  assert.is(summary['completed'], 49);
  assert.ok(Number(summary['daily_lost_minutes']) < 1, `${summary['daily_lost_minutes']}`);
});

test('a log without GPU memory favours plain sharing, and its run says so', async () => {
  const warns = async (policy: string, columns?: string): Promise<boolean> =>
    (await run(policy, [1, 1], columns)).warnings.some((text) => text.includes('whole GPUs'));
  assert.is(await warns('plain-sharing'), true);
  assert.is(await warns('plain-sharing', `${COLUMNS},gpu_memory=peak`), false);
  assert.is(await warns('shared'), false);
});

test.run();
