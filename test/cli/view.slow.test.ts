import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { JournalLine } from '../../core/record/journal.ts';
import { JournalFollower } from '../../web/model/journal-follower.ts';
import type { WorkerToPageMessage } from '../../web/model/messages.ts';
import type { JournalPartInfo } from '../../web/model/past-views.ts';
import { ended, inFolder, refuses, start, TIRESIAS, works } from './nbos.ts';

const HOUR_MS = 3_600_000;

/** The address that the program prints. */
function printed(child: ReturnType<typeof start>): Promise<string> {
  return new Promise((resolve, reject) => {
    child.stdout!.on('data', (piece) => {
      const address = /http:\S+/.exec(String(piece))?.[0];
      if (address !== undefined) resolve(address);
    });
    child.once('close', () => reject(new Error('nbos view has ended')));
  });
}

/** Opens the folder `run` in the viewer, and compares the page's totals with the run's summary. */
async function assertViewerAgrees(
  dir: string,
  summary: Record<'completed' | 'delay_mean_ms' | 'provisioned_gpu_hours', number>,
) {
  const child = start(['view', 'run'], dir);
  const done = ended(child);
  try {
    const address = new URL(await printed(child));
    const none = await fetch(new URL('/nbos/parts', address));
    assert.is(none.status, 403);
    const first = await fetch(address, { redirect: 'manual' });
    assert.is(first.headers.get('location'), './');
    const cookie = first.headers.get('set-cookie')!.split(';')[0]!;
    const asked = (path: string) => fetch(new URL(path, address), { headers: { cookie } });
    assert.is((await asked('/web/worker.js')).status, 200);

    const list = async () => (await (await asked('/nbos/parts')).json()) as JournalPartInfo[];
    const lines = async (part: string): Promise<JournalLine[]> =>
      (await (await asked(`/nbos/parts/${part}`)).text())
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line));
    const told: WorkerToPageMessage[] = [];
    const follower = new JournalFollower({
      list,
      lines,
      now: () => 0,
      notify: (each) => told.push(each),
    });
    const parts = await list();
    const last = parts.at(-1)!.name;
    follower.take(last, await lines(last));
    follower.end();
    follower.asked({ span: 1_000 * HOUR_MS });
    await follower.tick();
    while (told.at(-1)!.chart?.isLoading !== false)
      await new Promise((resolve) => setTimeout(resolve, 5));
    const { totals } = told.at(-1)!.chart!;
    assert.is(totals.cells, summary.completed);
    assert.ok(Math.abs(totals.delay * 1000 - summary.delay_mean_ms) < 1);
    const hours = totals.provisionedGpuHours / summary.provisioned_gpu_hours;
    assert.ok(Math.abs(hours - 1) < 0.001, `${hours}`);
  } finally {
    child.kill('SIGINT');
  }
  assert.is((await done).status, 0);
}

test('nbos view serves a simulated run only to those who have its full address', () =>
  inFolder(async (dir) => {
    const made = ['--profile', 'adobe-15s', '--sessions', '40', '--hours', '24', '--seed', '1'];
    works(['trace', 'synthesize', ...made, '--out', 'trace', '--quiet'], dir);
    const run = ['--trace', 'trace', '--hosts', '12', '--out', 'run', '--json'];
    const { summary } = JSON.parse(works(['simulate', ...run], dir));
    await assertViewerAgrees(dir, summary);
  }));

test('nbos view shows the same run after a job that spans hosts', () =>
  inFolder(async (dir) => {
    const rows = ['0,2,0,1,a,600,0', '1,10,60,1,a,600,0', '2,4,120,1,a,600,0', '3,1,900,1,a,60,0'];
    const heads = 'job_id,num_gpu,submit_time,iterations,model_name,duration,interval';
    writeFileSync(join(dir, 'jobs.csv'), [heads, ...rows, ''].join('\n'));
    const cluster = ['--hosts', '3', '--gpus-per-host', '4', '--fixed', '--set', 'oversize=spread'];
    const run = ['--trace', 'jobs.csv', '--policy', 'batch-fcfs', '--out', 'run', '--json'];
    const { summary } = JSON.parse(works(['simulate', ...run, ...cluster], dir));
    assert.is(summary.completed, 4);
    await assertViewerAgrees(dir, summary);
  }));

const MINE = `import type { Policy } from 'notebookos/policy';
import { shortest } from './order.ts';
export default {
  name: 'mine', summary: 'a container per cell, shortest expected run first',
  defaults: { queueOrder: 'policy', placement: 'random', scaling: 'on-demand', replicas: 1 },
  container: 'execution', commit: 'placement', replicated: false, stateRead: 'always',
  stateWrite: 'critical', deviceLoad: 'each', migrates: false, dynamicRequests: true,
  billing: 'committed', order: shortest,
} satisfies Policy;
`;
const ORDER = 'export const shortest = (a: any, b: any): number => a.expectedMs - b.expectedMs;\n';

test('nbos view bundles a custom policy and its imports into one module for the page', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.ts'), MINE);
    writeFileSync(join(dir, 'order.ts'), ORDER);
    writeFileSync(join(dir, 'jobs.csv'), TIRESIAS);
    works(['simulate', '--trace', 'jobs.csv', '--policy', './mine.ts', '--out', 'run'], dir);
    const child = start(['view', 'run'], dir);
    const done = ended(child);
    try {
      const address = new URL(await printed(child));
      const first = await fetch(address, { redirect: 'manual' });
      const cookie = first.headers.get('set-cookie')!.split(';')[0]!;
      const answer = await fetch(new URL('/web/policy.js', address), { headers: { cookie } });
      const code = Buffer.from(await answer.arrayBuffer()).toString('base64');
      const { default: policy } = await import(`data:text/javascript;base64,${code}`);
      assert.is(policy.name, 'mine');
      assert.is(policy.order({ expectedMs: 5 }, { expectedMs: 3 }), 2);
    } finally {
      child.kill('SIGINT');
    }
    await done;
  }));

test('nbos view refuses a missing path and a folder without a finished run', () =>
  inFolder((dir) => {
    refuses(['view', 'nothing'], /^file-not-found: /, dir);
    writeFileSync(join(dir, 'a.txt'), '');
    refuses(['view', '.'], /^run-incomplete: \. is not a finished run/, dir);
  }));

test.run();
