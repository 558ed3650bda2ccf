import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { parseTarget } from '../../experiments/capacity/service-level-target.ts';
import type { SiteCapacityReport } from '../../experiments/capacity/site-capacity-report.ts';
import { planSite } from '../../experiments/capacity/site-plan.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { nbosHere, refuses, works } from './here.ts';

// Four users hold one GPU each for five hours, and compute for one hour each, in turn.

const folder = scratchFolder();
const USERS = [0, 1, 2, 3];
const START_S = 1_709_510_400;
const [START, END] = ['2024-03-04T00:00:00', '2024-03-04T05:00:00'];
type Labels = Record<string, string>;

function series(metric: Labels, valueAt: (hour: number) => number): unknown {
  const sample = (at: number): unknown => [START_S + 600 * at, String(valueAt(Math.floor(at / 6)))];
  return { metric, values: Array.from({ length: 30 }, (_, at) => sample(at)) };
}

function metrics(name: string, labels: (user: number) => Labels, ...more: unknown[]): string {
  const used = USERS.map((user) =>
    series({ Hostname: `n${user}`, gpu: '0', ...labels(user) }, (hour) =>
      hour === user + 1 ? 90 : 0,
    ),
  );
  return put(join(folder, name), JSON.stringify({ data: { result: [...used, ...more] } }));
}

const podOf = (user: number): Labels => ({ namespace: 'hub', pod: `jupyter-u${user}` });
const memory = series({ __name__: 'DCGM_FI_DEV_FB_USED', ...podOf(0) }, () => 954);
const gpuMetrics = metrics('gpu.json', podOf, memory);
const events = USERS.flatMap((user) =>
  Object.entries({ start: START, stop: END }).map(([action, at]) =>
    JSON.stringify({ __timestamp__: `${at}Z`, action, username: `u${user}` }),
  ),
);
const log = ['--trace', put(join(folder, 'events.jsonl'), events.join('\n'))];

async function plan(...words: string[]): Promise<SiteCapacityReport> {
  return JSON.parse(await works(['plan', '--json', '--seeds', '3', ...words]));
}

test('plan takes servers and model sizes from --gpu-metrics, and does not overwrite its page', async () => {
  const words = [...log, '--gpu-metrics', gpuMetrics, '--out', join(folder, 'plan')];
  const { gpuHours, policies, variations } = await plan(...words);
  assert.equal(gpuHours, { owned: 20, held: 20, used: 4 });
  assert.equal([policies[0]!.hosts, policies[3]!.hosts, policies[3]!.moreUsers], [3, 4, 0]);
  assert.is(policies[0]!.name, 'shared');
  assert.ok(variations.at(-1)!.hosts < 3);
  const page = readFileSync(join(folder, 'plan', 'report.html'), 'utf8');
  assert.match(page, 'NotebookOS needs at least 3 servers instead of 4: a user waits');
  assert.match(page, 'Servers and waits are lower bounds');
  assert.match(page, /Models take 1 GB in 1 of 4 sessions .*, and 1 GB \(the median/);
  await refuses(['plan', ...words], /--replace/);
});

test('plan gives no answer for a trace whose notebooks were never open together', async () => {
  const table = put(join(folder, 'apart.csv'), 'at,run\n0,60\n90000,60\n200000,60\n');
  const flags = '--columns submit=at:s,duration=run:s --hosts 1 --gpus-per-host 1 --seeds 1';
  const text = await works(['plan', '--trace', table, ...flags.split(' ')]);
  assert.match(text, /^No answer: .* never open together/);
  assert.not.match(text, /room for|\d or more|as many users/);
});

test('an imported folder gives the same plan as its originals', async () => {
  const out = join(folder, 'imported');
  await works(['trace', 'import', log[1]!, '--gpu-metrics', gpuMetrics, '--out', out]);
  const only = ['--policies', 'reservation'];
  assert.equal(
    await plan('--trace', out, ...only),
    await plan(...log, '--gpu-metrics', gpuMetrics, ...only),
  );
});

test('plan falls back to the daily wait target if even an idle server misses the default', async () => {
  const slow = [
    '--policies',
    'culling-saved',
    '--set',
    'coldStartMedianMs=60000',
    '--set',
    'prewarmPool=none',
  ];
  const { policies, target, warnings } = await plan(...log, '--gpu-metrics', gpuMetrics, ...slow);
  assert.equal([policies[0]!.isMet, target.text], [true, 'daily_wait_minutes<5']);
  assert.match(warnings.join(), 'limits only the minutes waited');
});

test('plan asks for flags that its input files cannot supply, and reports a missed target', async () => {
  await refuses(['plan', ...log], /--hosts and --gpus-per-host/);
  await refuses(['plan', '--gpu-metrics', gpuMetrics], /without --trace/);
  const flags = '--hosts 1 --gpus-per-host 4 --seeds 1 --target delay.p99<1ms'.split(' ');
  const text = await works(['plan', ...log, ...flags]);
  assert.match(
    text,
    /NotebookOS misses the target even on 5 servers.*more hardly help.*--model-gb/s,
  );
});

test('plan counts unassigned GPUs as owned, on servers of different sizes', async () => {
  const mixed = metrics(
    'mixed.json',
    podOf,
    series({ Hostname: 'n2', gpu: '1' }, () => 0),
  );
  const { gpuHours, policies } = await plan(
    ...log,
    '--gpu-metrics',
    mixed,
    '--policies',
    'reservation',
  );
  assert.equal([gpuHours.owned, policies[0]!.hosts], [25, 3]);
});

test('plan needs one server for slices of one GPU, whatever cores they are assumed to use', async () => {
  const sliced = metrics('sliced.json', (user) => ({ ...podOf(user), Hostname: 'n0' }));
  const { policies } = await plan(...log, '--gpu-metrics', sliced, '--policies', 'reservation');
  assert.is(policies[0]!.hosts, 1);
});

test('plan does not count servers that are busy with work outside the log as spare', async () => {
  const batch = ['a', 'b'].map((pod) => series({ Hostname: pod, gpu: '0', pod }, () => 90));
  const file = metrics('other.json', podOf, ...batch);
  const text = await works([
    'plan',
    ...log,
    '--gpu-metrics',
    file,
    '--bad-rows',
    'drop',
    '--policies',
    'reservation',
  ]);
  assert.match(
    text,
    /^Work outside.* 2 of your 6 servers.* needs at least the 4 servers that you have/,
  );
  assert.match(text, '10 used by work outside the log');
});

test('compare takes its servers from --gpu-metrics, and warns if minHosts decides the result', async () => {
  const words = ['compare', ...log, '--gpu-metrics', gpuMetrics, '--policies', 'reservation'];
  const { stdout, stderr } = await nbosHere([...words, '--json']);
  assert.is(Math.round(JSON.parse(stdout).runs[0].summary.paid_gpu_hours), 20);
  assert.match(stderr, /minimum number of hosts.*reservation \(4\)/);
  assert.not.match((await nbosHere([...words, '--set', 'minHosts=1'])).stderr, 'minimum');
});

test('Slurm jobs get their cells from GPU metrics, and unmatched work is reported', async () => {
  const rows = [0, 1, 2, 9].map(
    (id) => `1${id}|u${id}|${START}|${START}|${END}|05:00:00|gres/gpu=1`,
  );
  const header = 'JobID|User|Submit|Start|End|Elapsed|AllocTRES';
  const jobs = put(join(folder, 'jobs.txt'), [header, ...rows, ''].join('\n'));
  const byJob = metrics('slurm.json', (user) => ({ hpc_job: `1${user}` }));
  const { trace, notes } = await loadTrace(jobs, { gpuMetrics: byJob, badRows: 'drop' });
  assert.equal([...trace.cells.durationMs], Array(3).fill(3_600_000));
  const lost = notes.slice(0, 2).map(({ code, gpuHours }) => `${code} ${gpuHours}`);
  assert.equal(lost, ['jobs-unmeasured 5', 'work-of-others 1']);
  const { warnings } = await plan('--trace', jobs, '--gpu-metrics', gpuMetrics);
  assert.match(warnings.join(), /is not used.*hpc_job/);
});

test('pods are matched by namespace and name', async () => {
  const items = ['hub', 'other'].map((namespace) => ({
    metadata: { namespace, name: 'jupyter-u1', creationTimestamp: `${START}Z` },
    spec: { containers: [{ resources: { limits: { 'nvidia.com/gpu': '1' } } }] },
    status: { phase: 'Running', startTime: `${START}Z` },
  }));
  const pods = put(join(folder, 'pods.json'), JSON.stringify({ items }));
  const { trace } = await loadTrace(pods, { gpuMetrics, badRows: 'drop' });
  assert.equal([trace.sessions.ids, [...trace.cells.submitMs]], [['hub/jupyter-u1'], [7_200_000]]);
});

test('compare and plan warn about odd metric series and a model that fits no GPU', async () => {
  const odd = metrics('odd.json', (user) => ({ ...podOf(user), modelName: 'A100-40GB', mps: '1' }));
  const words = [...log, '--gpu-metrics', odd, '--model-gb', '50'];
  const { stdout, stderr } = await nbosHere(['compare', ...words]);
  for (const said of [stderr, (await plan(...words, '--policies', 'culling')).warnings.join()]) {
    assert.match(said, '{Hostname="n0",gpu="0",pod="jupyter-u0"}');
    assert.match(said, '50 GB does not fit the largest GPU (40 GB)');
  }
  assert.not.match(stdout, /^(revenue|margin)/m);
  assert.match(stdout, 'lcp,culling,culling-saved');
});

/** Six users run a job of 4 GPUs at 09:00 on eight days. Other jobs run at 09:10 on each day. */
function sacct(name: string, others: readonly { nodes: number; gpus: number }[]): string[] {
  const daily = [...Array(6).fill({ nodes: 1, gpus: 4 }), ...others];
  const rows = [1, 2, 3, 4, 5, 6, 7, 8].flatMap((day) =>
    daily.map(({ nodes, gpus }, user) => {
      const at = (hour: string) => `2026-03-0${day}T${hour}:${user < 6 ? '00' : '10'}:00`;
      const tres = `cpu=${32 * nodes},${gpus ? `gres/gpu=${gpus},` : ''}mem=32G,node=${nodes}`;
      const times = [at('09'), at('09'), at('12'), '03:00:00'];
      return [100 * day + user, `u${user}`, ...times, nodes, 32 * nodes, tres].join('|');
    }),
  );
  const head = 'JobID|User|Submit|Start|End|Elapsed|NNodes|AllocCPUS|AllocTRES';
  const path = put(join(folder, name), `${[head, ...rows].join('\n')}\n`);
  return ['--trace', path, '--gpus-per-host', '4', '--seeds', '1'];
}

const planJobs = async (words: string[], flags: string): Promise<SiteCapacityReport> =>
  JSON.parse(await works(['plan', '--json', ...words, ...flags.split(' ')]));

test('plan leaves out jobs without a GPU, and says so', async () => {
  const cpuJobs = [1, 1, 1, 40].map((nodes) => ({ nodes, gpus: 0 }));
  const flags = '--hosts 8 --policies auto';
  const mixed = await planJobs(sacct('mixed.txt', cpuJobs), flags);
  const alone = await planJobs(sacct('alone.txt', []), flags);
  assert.equal([mixed.policies[0]!.hosts, mixed.users], [6, 6]);
  assert.equal(mixed.policies, alone.policies);
  assert.match(mixed.assumptions.at(-1)!, 'without a GPU (32 of 80)');
});

test('plan counts the servers of a job on several nodes, under policies that spread it', async () => {
  const words = sacct('wide.txt', [{ nodes: 4, gpus: 16 }]);
  for (const flags of [
    '--hosts 12',
    '--hosts 3',
    '--hosts 12 --policies batch-fcfs --oversize spread',
  ]) {
    const { policies, warnings } = await planJobs(words, flags);
    assert.equal(new Set(policies.map(({ hosts }) => hosts)), new Set([10]), flags);
    assert.not.match(warnings.join(), 'cannot run this work');
  }
  // Sessions that are idle for a while may be notebooks, so the plan tries their policies too.
  const { warnings } = await planJobs(words, '--hosts 12 --sessions gaps --start-pad 1h');
  assert.match(warnings.join(), /shared, .* cannot run this work/);
  await refuses(['plan', ...words, '--hosts', '12', '--policies', 'auto'], /^trace-oversize/);
  const dropped = '--hosts 12 --policies auto --oversize drop'.split(' ');
  assert.match(await works(['plan', ...words, ...dropped]), /^This plan leaves out 40.* needs 6 /m);
});

test('plan gives each job its number of nodes', async () => {
  // Beside the six jobs that fill a server, four have two nodes with three GPUs each.
  const words = sacct('nodes.txt', Array(4).fill({ nodes: 2, gpus: 6 }));
  const { policies } = await planJobs(words, '--hosts 14 --policies batch-easy');
  assert.is(policies[0]!.hosts, 6 + 8);
});

test('plan --from keeps the single replica of a run on one host', async () => {
  const out = join(folder, 'one-host');
  const cluster = ['--hosts', '1', '--gpus-per-host', '4', '--fixed', '--policy', 'shared'];
  await works(['simulate', ...log, ...cluster, '--out', out]);
  const flags = '--policies shared --seeds 1 --target delay.p95<10min --json'.split(' ');
  const { plans } = JSON.parse(await works(['plan', '--from', out, ...flags]));
  assert.is(plans[0].hosts, 1);
});

test('plan adds the time to start jobs only beside a policy with kernels, and then allows for it', async () => {
  const rows = Array.from({ length: 40 }, (_, job) => `ann,${600 * job},1500`);
  const table = put(join(folder, 'many.csv'), `who,at,run\n${rows.join('\n')}\n`);
  const columns = '--columns user=who,submit=at:s,duration=run:s,gpus=1 --sessions jobs';
  const flags = `${columns} --hosts 4 --gpus-per-host 1 --seeds 1 --policies batch-fcfs`;
  const [alone] = (await planJobs(['--trace', table], flags)).policies;
  assert.equal([alone!.hosts, alone!.dailyWaitMinutes], [3, 0]);
  const { policies, warnings } = await planJobs(['--trace', table], `${flags},reservation`);
  // A job arrives every 10 minutes and runs for 25, so three run at once.
  assert.equal([policies[0]!.isMet, policies[0]!.hosts], [true, 3]);
  assert.match(warnings.join(), /on any number of servers, a user waits \d+ minutes a day/);
});

test('plan says where its search for servers stops', async () => {
  const text = await works(['plan', ...sacct('few.txt', []), '--hosts', '1', '--policies', 'auto']);
  assert.match(text, /even on 5 servers: .* The search stops at 5 times your servers/);
});

test('planSite gives the same plan with and without workers', async () => {
  const { trace } = await loadTrace(sacct('workers.txt', [])[1]!);
  const target = parseTarget('daily_wait_minutes<5');
  const policies = ['auto', 'notebookos'];
  const question = { trace, policies, hosts: 8, config: { gpusPerHost: 4 }, target, seeds: 2 };
  assert.equal(await planSite(question, { jobs: 2 }), await planSite(question, { jobs: 0 }));
});

test.run();
