import { EventEmitter } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import type { WebSocket } from 'ws';
import { batchFcfsPolicy } from '../../../../core/policies/batch-fcfs.ts';
import { fairPolicy } from '../../../../core/policies/fair.ts';
import { notebookosPolicy } from '../../../../core/policies/notebookos.ts';
import { reservationPolicy } from '../../../../core/policies/reservation.ts';
import { holdJobsForRestore } from '../../../../live/gateway/backup.ts';
import { SpareHostProvisioner } from '../../../../live/gateway/control/hosts/spare-host-provisioner.ts';
import { requestHeaderOf } from '../../../../live/gateway/control/kernels/cell.ts';
import type { HttpLimits } from '../../../../live/gateway/http/limits.ts';
import type { JobControl } from '../../../../live/gateway/jobs/job-control.ts';
import { JOB_REQUEST_SCHEMA, type JobRequest } from '../../../../live/gateway/jobs/job-record.ts';
import type { JobRunner } from '../../../../live/gateway/jobs/job-runner.ts';
import { expiredJobs } from '../../../../live/gateway/jobs/retention.ts';
import { jobRoutes } from '../../../../live/gateway/jobs/routes.ts';
import { TerminalRelay } from '../../../../live/gateway/server/lab/terminal-relay.ts';
import type { JobStatus } from '../../../../live/protocol/api/job-types.ts';
import { buildStreamNote } from '../../../../live/protocol/jupyter/user-notes.ts';
import { streamOutput } from '../../../support/stream-output.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  pause,
  startKit,
  stopKit,
  USER,
  until,
} from '../control/control-plane-kit.ts';
import { JobsDisk, jobsOver } from './jobs-kit.ts';

const test = virtualSuite('jobs');
let kit: Kit;
let jobs: JobControl;
let folder: string;
let disk: JobsDisk;

test.after.each(() => {
  void jobs.close();
  stopKit(kit);
  rmSync(folder, { recursive: true });
});

function openJobs(): void {
  jobs = jobsOver(kit.controlPlane, folder, disk);
}

function start(options: KitOptions = {}): void {
  folder = mkdtempSync(join(tmpdir(), 'nbos-jobs-'));
  disk = new JobsDisk();
  kit = startKit({ hosts: 2, config: { replicas: 1, prewarmPool: 'none' }, ...options });
  openJobs();
}

function restart(hosts?: string[]): void {
  void jobs.close();
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, { config: { replicas: 1 } });
  openJobs();
  kit.agents.connect(kit.controlPlane, hosts);
}

function submit(request: Partial<JobRequest> = {}, user = USER): Promise<JobRunner> {
  return jobs.submit(JOB_REQUEST_SCHEMA.parse({ command: ['train'], gpus: 2, ...request }), user);
}

const kernelOf = ({ record }: JobRunner) => kit.controlPlane.table.get(record.kernel);
const hasCell = (job: JobRunner): boolean => kernelOf(job)?.running !== undefined;
const ended = (job: JobRunner): Promise<void> => until(() => job.isOver, 'the job ends', 90_000);

async function started(job: JobRunner): Promise<JobRunner> {
  await until(() => job.state === 'running', 'the job runs');
  return job;
}

for (const [name, policy] of Object.entries({
  notebookos: notebookosPolicy,
  fair: fairPolicy,
  reservation: reservationPolicy,
  batchFcfs: batchFcfsPolicy,
})) {
  test(`${name}: a sweep larger than the cluster runs, with few idle kernels`, async () => {
    start({ policy, limits: { jobsInLine: 2, jobKillMs: 100 } });
    const sweep: JobRunner[] = [];
    for (let at = 0; at < 7; at++) sweep.push(await submit());
    for (const job of sweep.slice(0, 2)) await started(job);
    await pause(25_000);
    assert.is([...kit.controlPlane.table].length, 4);
    for (const _ of sweep) {
      await until(() => sweep.some(hasCell), 'the next job runs');
      const job = await started(sweep.find(hasCell)!);
      job.cancel();
      await ended(job);
    }
    assert.ok(sweep.every(({ state }) => state === 'cancelled'));
    assert.is([...kit.controlPlane.table].length, 0);
  });

  test(`${name}: a lost host costs a retry, and the last attempt fails only on evidence`, async () => {
    start({ policy });
    const job = await started(await submit({ retries: 1 }));
    kit.agents.kill(job.record.host);
    await until(() => job.record.restarts === 1, 'it starts again');
    await started(job);
    kit.agents.kill(job.record.host);
    if (policy !== batchFcfsPolicy) {
      await until(() => job.status().reason.includes('does not answer'), 'the job waits');
      assert.is(job.state, 'running');
      kit.controlPlane.hosts.revoke(job.record.host);
    }
    await ended(job);
    assert.is(job.state, 'failed');
    assert.match(job.status().reason, `${job.record.host} was lost`);
  });
}

test("a job's log skips notes on lost outputs by their kind, and those of old agents", async () => {
  start({});
  const job = await started(await submit());
  const kernel = kernelOf(job)!;
  const parent = requestHeaderOf(kernel.running!);
  const noted: string[] = [];
  job.note = (text) => noted.push(text) > 0;
  for (const message of [
    buildStreamNote('output-lost', 'in other words', parent, ''),
    streamOutput('nothing is lost here', parent, ''),
  ])
    kit.controlPlane.delivery.broadcast(kernel, message);
  assert.equal(noted, ['nothing is lost here']);
});

test("a job waits for its user's quota, and leaves a lost host without a retry", async () => {
  start({ limits: { gpusPerUser: 2 } });
  const first = await started(await submit());
  const second = await submit();
  await pause(5_000);
  assert.equal([second.state, hasCell(second)], ['waiting', false]);
  kit.agents.kill(kernelOf(second)!.servingReplica()!.host);
  first.cancel();
  assert.is((await started(second)).record.restarts, 0);
});

for (const retries of [0, 1])
  test(`a job with ${retries} retries outlives a stall of the only host`, async () => {
    start({ hosts: 1 });
    const job = await started(await submit({ retries }));
    const { run } = kit.agents.groups.get(job.record.kernel)!;
    kit.agents.cut('h1', true);
    await until(() => job.status().reason.includes('h1 does not answer'), 'the job waits');
    kit.agents.cut('h1', false);
    await until(() => job.status().reason === '', 'the host is back');
    assert.equal([job.state, job.record.restarts], ['running', 0]);
    assert.is(kit.agents.groups.get(job.record.kernel)!.run, run);
  });

test('a background job gives way, and goes on later', async () => {
  start({ policy: fairPolicy, hosts: 1 });
  const background = await started(await submit({ background: true }));
  const other = await started(await submit());
  assert.is(background.state, 'suspended');
  other.cancel();
  await until(() => background.state === 'running', 'it goes on');
});

test('the next gateway runs no job twice, and waits for a host that stays away', async () => {
  start();
  const before = [await started(await submit()), await started(await submit()), await submit()];
  const [kept, lost] = before.map(({ record }) => record);
  await pause(1_000);
  const { run } = kit.agents.groups.get(kept!.kernel)!;
  kit.agents.kill(lost!.host);
  restart([kept!.host]);
  await until(() => /does not answer/.test(jobs.get(lost!.id, USER).status().reason), 'it waits');
  kit.agents.groups.get(lost!.kernel)!.members.clear();
  kit.agents.hello(lost!.host);
  await ended(jobs.get(lost!.id, USER));
  assert.match(jobs.get(lost!.id, USER).status().reason, 'did not come back');
  assert.is(kit.agents.groups.get(kept!.kernel)!.run, run);
  assert.is(kit.controlPlane.table.get(kept!.kernel)!.cells.size, 1);
  assert.is(jobs.get(kept!.id, USER).state, 'running');
});

test('a shell ends without its client, and a job with its kernel', async () => {
  start({ limits: { jobClientMs: 5_000 } });
  const terminal = { rows: 1, columns: 1, name: 'xterm' };
  const shell = await started(await submit({ kind: 'shell', command: [], terminal }));
  const job = await started(await submit({ stdin: true }));
  await ended(shell);
  assert.equal([shell.state, job.state, job.record.stdin], ['cancelled', 'running', false]);
  await kit.controlPlane.kernels.remove(job.record.kernel);
  await ended(job);
  assert.match(job.status().reason, 'shut down');
  assert.is(job.state, 'cancelled');
});

test('unfinished and finished jobs are limited', async () => {
  start({ limits: { jobsPerUser: 1 } });
  const first = await submit();
  assert.is(await submit().catch(({ code }) => code), 'quota');
  first.cancel();
  await pause(1_000);
  const second = await submit();
  second.cancel();
  await pause(1_000);
  assert.equal(
    jobs.list(USER).map(({ record }) => record.id),
    [second.record.id],
  );
  assert.is([...kit.controlPlane.table].length, 0);
});

const FAIR: KitOptions = {
  policy: fairPolicy,
  hosts: 1,
  config: {
    replicas: 1,
    prewarmPool: 'none',
    timeSliceMs: 2_000,
    starvationMs: 10_000,
    parkMs: 0,
    unparkMs: 0,
  },
  limits: { jobKillMs: 100 },
};

test("fair: a user's jobs start in order, and do not suspend each other", async () => {
  start(FAIR);
  const sweep: JobRunner[] = [];
  for (const gpus of [1, 2, 2, 2, 1]) sweep.push(await submit({ gpus }));
  for (const job of sweep) {
    await started(job);
    await pause(15_000);
    assert.is(sweep.filter(hasCell).length, 1);
    job.cancel();
    await ended(job);
  }
  assert.is(kit.controlPlane.loop.core.state.totals.suspensions, 0);
});

test("fair: a cell goes before its user's starved jobs, and the suspended job is next", async () => {
  start(FAIR);
  const [first, ...later] = [await started(await submit()), await submit(), await submit()];
  await pause(15_000);
  const id = await create(kit);
  new Client('owner').attach(kit.controlPlane, id).run('# nbos: gpus=2\nhang');
  await until(() => first.state === 'suspended', 'the job gives way', 1_000);
  assert.ok(first.status().reason);
  await pause(5_000);
  assert.not.ok(kit.agents.groups.get(id)!.run!.isSuspended);
  kit.agents.end(id);
  await until(() => first.state === 'running', 'the job resumes');
  assert.not.ok(later.some(hasCell));
});

const BOB = { id: 'bob', admin: false };
const QUICK = { command: ['exit', '0', '100'] };
const waits = (job: JobRunner, cause: string) => until(() => job.status().cause === cause, cause);
const refusal = (request: Partial<JobRequest>) =>
  submit(request).then(
    () => '',
    ({ message }) => message,
  );
const runs = (): number => kit.agents.commands.filter(({ command }) => command.hasBegun).length;

for (const gpus of [0, 1])
  test(`jobs with ${gpus} GPUs wait for broken hosts, and use the one that works again`, async () => {
    start();
    kit.agents.broken.add('h1').add('h2');
    const sweep = [];
    for (let at = 0; at < 8; at++) sweep.push(await submit({ ...QUICK, gpus }));
    await waits(sweep[0]!, 'start-failed');
    assert.match(sweep[0]!.status().reason, 'no module named ipykernel');
    kit.agents.broken.delete('h2');
    for (const job of sweep) await ended(job);
    assert.ok(sweep.every(({ state, record }) => state === 'succeeded' && record.restarts === 0));
  });

test('with a full gateway disk, no result is shown and no job begins or holds GPUs', async () => {
  start({ hosts: 1 });
  const [first, second] = [await started(await submit(QUICK)), await submit(QUICK)];
  disk.isFull = true;
  for (const job of [first, second]) await waits(job, 'not-stored');
  assert.equal([first.status().exitCode, runs(), kernelOf(second)], [null, 1, undefined]);
  assert.match(await refusal({}), 'cannot store');
  disk.isFull = false;
  await ended(second);
  assert.equal([first.state, second.state, runs()], ['succeeded', 'succeeded', 2]);
});

test('with a full gateway disk, a cancel stops jobs, and says that it is not stored', async () => {
  start({ hosts: 1 });
  const all = [await started(await submit()), await submit(QUICK)];
  disk.isFull = true;
  const { handle } = jobRoutes(jobs, {} as HttpLimits).find(({ path }) => path.endsWith('cancel'))!;
  for (const { record } of all.toReversed()) {
    const context = { req: { param: () => record.id }, get: () => USER, json: Response.json };
    const status = (await (await handle(context as never)).json()) as JobStatus;
    assert.equal([status.cause, status.endedAt], ['not-stored', null]);
    assert.match(status.reason, /^cancelled. A restart may undo/);
  }
  await until(() => [...kit.controlPlane.table].length === 0, 'their kernels are gone', 90_000);
  disk.isFull = false;
  for (const job of all) await ended(job);
  assert.equal([...all.map(({ state }) => state), runs()], ['cancelled', 'cancelled', 1]);
});

test('a restore holds waiting jobs, and finds one that has begun since the backup', async () => {
  start({ hosts: 1 });
  const all = [
    await submit(QUICK),
    await submit(),
    await submit(QUICK),
    await submit({ env: { A: 'b' } }),
  ];
  const backup = holdJobsForRestore(disk.text).text;
  await started(all[1]!);
  await pause(100);
  disk.startFrom(backup);
  restart();
  const [done, running, waiting, withEnv] = jobs.list(USER) as [
    JobRunner,
    JobRunner,
    JobRunner,
    JobRunner,
  ];
  await started(running);
  kit.agents.end(running.record.kernel);
  for (const job of [done, waiting, withEnv]) await waits(job, 'held');
  assert.throws(() => withEnv.release(), /lost its environment variables/);
  assert.is(runs(), 2);
  waiting.release();
  await ended(waiting);
  assert.equal([runs(), running.status().cause], [3, 'exit']);
});

test('a job from a backup is not shown as running before its host says so', async () => {
  start({ hosts: 1 });
  const before = await started(await submit({ command: ['exit', '0', '1000'] }));
  const backup = holdJobsForRestore(disk.text).text;
  await ended(before);
  await until(() => [...kit.controlPlane.table].length === 0, 'its kernel is removed');
  disk.startFrom(backup);
  restart();
  const [job] = jobs.list(USER) as [JobRunner];
  assert.equal([job.state, job.status().startedAt], ['waiting', null]);
  assert.match(job.status().reason, 'from a backup');
  await waits(job, 'held');
});

for (const trouble of ['full disk', 'restore'])
  test(`after a ${trouble}, a job shows the run time of its command`, async () => {
    start({ hosts: 1 });
    const before = await submit({ command: ['exit', '0', '30000'] });
    const backup = holdJobsForRestore(disk.text).text;
    await started(before);
    disk.isFull = trouble === 'full disk';
    await pause(disk.isFull ? 50_000 : 20_000);
    disk.isFull = false;
    disk.startFrom(trouble === 'restore' ? backup : disk.text);
    restart();
    await ended(jobs.list(USER)[0]!);
    const { startedAt, endedAt } = jobs.list(USER)[0]!.status();
    assert.is(Date.parse(endedAt!) - Date.parse(startedAt!), 30_000);
  });

test('a held job gives back the GPUs that its old cell gets after a restore', async () => {
  start({ hosts: 1 });
  const first = await started(await submit());
  await submit();
  await pause(100);
  disk.startFrom(holdJobsForRestore(disk.text).text);
  kit.agents.end(first.record.kernel);
  restart();
  await until(() => kit.agents.commands.length === 2, 'the old cell runs');
  await until(() => [...kit.controlPlane.table].length === 0, 'its kernel is removed');
  assert.equal([jobs.list(USER)[1]!.status().cause, runs()], ['held', 1]);
});

async function fillDiskUnder(job: JobRunner): Promise<void> {
  await pause(100);
  const { host, kernel } = job.record;
  kit.agents.startFailure = 'no space left';
  kit.agents.groups.get(kernel)!.members.get(1)!.process = 'starting';
  const failure = { kernel, member: 1, code: 'disk-full', message: 'no space left' };
  kit.controlPlane.notice(host, { t: 'replica-failed', ...failure }, []);
}

test("a job starts again elsewhere when its host's disk fills up", async () => {
  start();
  const job = await started(await submit({ retries: 1 }));
  await fillDiskUnder(job);
  await until(() => job.record.restarts === 1, 'the retry');
});

test('a job without retries fails with the reason when a full disk ends its kernel', async () => {
  start();
  const job = await started(await submit());
  await fillDiskUnder(job);
  await ended(job);
  assert.match(job.status().reason, 'no space left');
});

test('a job keeps its result when its host cannot store the reply', async () => {
  start();
  const job = await started(await submit({ retries: 1 }));
  await pause(100);
  kit.agents.commands[0]!.command.announce(0);
  await fillDiskUnder(job);
  await ended(job);
  assert.equal([job.state, runs()], ['succeeded', 1]);
});

test('a job ends with its command, although its cell never replies', async () => {
  start();
  const job = await started(await submit());
  await pause(100);
  kit.agents.commands[0]!.command.announce(3);
  await ended(job);
  assert.is(job.status().exitCode, 3);
});

test('jobs wait while the workspace is full', async () => {
  start({ hosts: 1 });
  const first = await started(await submit());
  const second = await submit(QUICK);
  await pause(1_000);
  disk.isWorkspaceFull = true;
  await waits(second, 'workspace-full');
  kit.agents.end(first.record.kernel);
  await pause(5_000);
  assert.is(runs(), 1);
  disk.isWorkspaceFull = false;
  await ended(second);
});

test('a job that 0.3.0 had sent to its kernel runs once, whether it had begun or not', async () => {
  start({ hosts: 1 });
  const before = [await started(await submit()), await submit(QUICK)];
  await pause(100);
  const records = before.map(({ record }) => ({ ...record, isSent: true, startedAt: undefined }));
  disk.startFrom(JSON.stringify({ v: 1, jobs: records }));
  restart();
  const [first, second] = jobs.list(USER) as [JobRunner, JobRunner];
  kit.agents.end((await started(first)).record.kernel);
  await ended(second);
  assert.equal([first.status().cause, second.state, runs()], ['exit', 'succeeded', 2]);
});

test("a host's time limit, and a signal on a leaving host, cost a retry", async () => {
  start({ hosts: 3 });
  const job = await started(await submit({ retries: 2 }));
  const beat = { t: 'agent-beat', at: 9_999, timeLimitMs: 10_000, positions: [] } as const;
  kit.controlPlane.notice(job.record.host, beat, []);
  await until(() => job.record.restarts === 1, 'the first retry');
  await started(job);
  kit.controlPlane.drains.leaves(kit.controlPlane.hosts.get(job.record.host)!);
  kit.agents.end(job.record.kernel);
  await until(() => job.record.restarts === 2, 'the second retry');
  await started(job);
});

test('variables reach the command, also after a restart, and no file or log', async () => {
  start({ hosts: 1 });
  const first = await started(await submit());
  await submit({ env: { TOKEN: 'sesame' } });
  restart();
  kit.agents.end(first.record.kernel);
  const job = await started(jobs.list(USER)[1]!);
  assert.match(JSON.stringify(kit.agents.commands.at(-1)!.command.order), '"TOKEN":"sesame"');
  assert.not.match(JSON.stringify([disk.text, kit.agents.requests, job.status()]), 'sesame');
});

test('a time limit does not count a suspension', async () => {
  start(FAIR);
  const job = await started(await submit({ background: true, timeMs: 3_000 }));
  await ended(await submit({ command: ['exit', '0', '6000'] }));
  await pause(1_500);
  assert.is(job.state, 'running');
  await ended(job);
  assert.equal([job.state, job.status().cause], ['failed', 'time-limit']);
});

for (const size of [{ cpus: 8 }, { memoryMb: 60_000 }])
  test(`jobs of ${JSON.stringify(size)} are spread, queue, and take turns by user`, async () => {
    start({ limits: { jobKillMs: 100 } });
    const sweep: JobRunner[] = [];
    for (let at = 0; at < 4; at++) sweep.push(await started(await submit({ gpus: 0, ...size })));
    assert.is(sweep.map(({ record }) => record.host).join(), 'h1,h2,h1,h2');
    const [own, other] = [
      await submit({ gpus: 0, ...size }),
      await submit({ gpus: 1, ...size }, BOB),
    ];
    await waits(other, 'room');
    await started(await submit({ gpus: 1 }));
    await started(await submit({ gpus: 0, kind: 'shell', command: [] }));
    sweep[1]!.cancel();
    assert.is((await started(other)).record.host, 'h2');
    assert.is(own.status().cause, 'room');
  });

test('small jobs overtake a large one only for a while', async () => {
  start({ hosts: 1, limits: { jobKillMs: 100 } });
  const first = await started(await submit({ gpus: 0 }));
  const large = await submit({ gpus: 0, cpus: 16 });
  await ended(await submit({ gpus: 0, ...QUICK }, BOB));
  Object.assign(large.machine.wait!, { since: Date.now() - 3_600_000 });
  await waits(await submit({ gpus: 0 }, BOB), 'room');
  first.cancel();
  await started(large);
});

test('a cluster grows from nothing for jobs without GPUs', async () => {
  const config = { replicas: 1, minHosts: 0, bufferHosts: 0, scaling: 'on-demand' } as const;
  start({ config, provisioner: (hosts) => new SpareHostProvisioner(hosts) });
  for (const _ of kit.agents.hosts) await started(await submit({ gpus: 0, cpus: 16 }));
});

test('jobs that could never run are refused, and so are all if they are switched off', async () => {
  start({ limits: { gpusPerUser: 3 } });
  const earlier = await submit(QUICK);
  await ended(earlier);
  assert.match(await refusal({ gpus: 4 }), 'may have 3 GPUs');
  assert.match(await refusal({ gpus: 3 }), 'no host has more than 2');
  assert.match(await refusal({ cpus: 17 }), 'no host has 17 cores');
  Object.assign(kit.controlPlane.limits, { jobsPerUser: 0 });
  assert.match(await refusal({}), 'switched off');
  const terminal = { ...JOB_REQUEST_SCHEMA.parse({ kind: 'shell', gpus: 0 }), labName: '1' };
  await started(await jobs.submit(terminal, USER));
  await pause(1_000);
  assert.ok(jobs.list(USER).includes(earlier));
});

test("the site's logs are bounded at the cost of the user with the most", async () => {
  start({ limits: { userJobLogsMb: 0.01 } });
  const small = await submit(QUICK, BOB);
  await ended(small);
  const floods = [await started(await submit()), await started(await submit())];
  for (const job of floods) job.note('x'.repeat(100_000));
  await until(() => floods[0]!.output.bytes === 0, 'the older flood is dropped');
  assert.ok(small.output.bytes > 0 && floods[1]!.output.bytes > 0);
});

test('a job gets no advice for notebooks, and loses no sentence because of its words', async () => {
  start({ hosts: 1 });
  const job = await started(await submit());
  const waiting = await submit({}, { ...USER, id: 'other' });
  await until(() => waiting.status().reason.includes('in line'), 'the job waits for GPUs');
  assert.not.match(waiting.status().reason, /%gpus|variables/);
  const kernel = kernelOf(job)!;
  assert.not.match(kit.controlPlane.allowance.whyNot(kernel, 64_000), '%gpus');
  const noted: string[] = [];
  job.note = (text) => noted.push(text) > 0;
  const text = 'A secret is missing. Check your environment variables.';
  kit.controlPlane.delivery.broadcast(
    kernel,
    streamOutput(text, requestHeaderOf(kernel.running!), ''),
  );
  assert.equal(noted, [text]);
});

test("a job's notes speak of the job, and keep the user's own words", async () => {
  start({ limits: { maxCellMs: 2_000 } });
  const job = await started(await submit());
  let noted = '';
  job.output.append = (_, bytes) => {
    noted += Buffer.from(bytes).toString();
  };
  const kernel = kernelOf(job)!;
  const note = buildStreamNote(
    'kernel',
    'no /data/the cell.  2',
    requestHeaderOf(kernel.running!),
    '',
  );
  kit.controlPlane.delivery.broadcast(kernel, note);
  await ended(job);
  assert.match(
    noted,
    /^NotebookOS: no \/data\/the cell. {2}2\n.*^NotebookOS: this job is interrupted/ms,
  );
});

async function openTerminal(gpus: number, programs: string[] = []): Promise<JobRunner> {
  const terminal = { rows: 1, columns: 1, name: 'xterm' };
  const request = JOB_REQUEST_SCHEMA.parse({ kind: 'shell', stdin: true, terminal, gpus });
  const job = await started(await jobs.submit({ ...request, labName: '1' }, USER));
  await until(() => shellOf(job).hasBegun, 'the shell begins');
  shellOf(job).runs(programs);
  return job;
}

const shellOf = ({ record }: JobRunner) => kit.agents.groups.get(record.kernel)!.run!.command!;

test('a terminal with a GPU times out only at an idle prompt, also under the next gateway', async () => {
  start({ limits: { jobClientMs: 5_000 } });
  const { id } = (await openTerminal(1, ['python'])).record;
  const idle = await openTerminal(1, ['tmux']);
  await ended(idle);
  assert.is(idle.status().closedFor, 'idleness');
  const unnoticed = await openTerminal(1);
  restart();
  Object.assign(kit.controlPlane.limits, { jobClientMs: 5_000 });
  await ended(jobs.get(unnoticed.record.id, USER));
  const training = jobs.get(id, USER);
  assert.is(training.record.cancelledAt, undefined);
  shellOf(training).runs([]);
  await ended(training);
  await pause(30_000);
  assert.ok(jobs.mayRead(jobs.get(id, USER), USER), "its owner can still read the training's end");
  assert.not.ok(jobs.mayRead(training, { id: 'boss', admin: true }));
});

test('a terminal whose report of a training was lost does not time out', async () => {
  start({ limits: { jobClientMs: 60_000 } });
  const job = await openTerminal(1);
  await pause(5_000);
  Object.assign(shellOf(job), { activity: { programs: ['python'], isBusy: true, hasShell: true } });
  await pause(70_000);
  assert.is(job.record.cancelledAt, undefined);
});

test('a drain closes idle terminals, and waits for busy ones', async () => {
  start({ hosts: 1 });
  const idle = await openTerminal(0);
  const busy = await openTerminal(0, ['wget']);
  kit.controlPlane.drains.begin(kit.controlPlane.hosts.get(idle.record.host)!);
  await ended(idle);
  assert.match(idle.status().reason, 'out of service');
  assert.is(busy.record.cancelledAt, undefined);
  shellOf(busy).runs([]);
  await ended(busy);
});

test('terminals and jobs are counted apart, and closed terminals are not kept', async () => {
  start({ limits: { jobsPerUser: 1 } });
  const result = await submit(QUICK);
  await ended(result);
  await started(await submit());
  for (const terminal of [await openTerminal(0), await openTerminal(0)]) {
    terminal.hangUp();
    await ended(terminal);
  }
  await pause(15_000);
  assert.ok(jobs.list(USER).includes(result));
  assert.is(jobs.list(USER).length, 2);
});

test('a terminal whose output an older site kept expires only after jobDays', async () => {
  start();
  const terminal = await openTerminal(0);
  terminal.hangUp();
  await ended(terminal);
  await jobs.close();
  await pause(60_000);
  const { limits } = kit.controlPlane;
  assert.equal(expiredJobs([terminal], limits), [terminal]);
  assert.equal(expiredJobs([terminal], limits, Date.now()), []);
  assert.equal(expiredJobs([terminal], { ...limits, jobDays: 1e-4 }, Date.now()), [terminal]);
});

test('a sweep leaves its owner a notebook and a terminal', async () => {
  start({ limits: { kernelsPerUser: 4 } });
  const sweep: JobRunner[] = [];
  for (let at = 0; at < 5; at++) sweep.push(await submit({ gpus: 0 }));
  await pause(10_000);
  assert.is(sweep.filter(hasCell).length, 2);
  assert.match(sweep[2]!.status().reason, 'to notebooks and terminals');
  await create(kit);
  await openTerminal(0);
});

test('what pages typed before they left reaches a shell that starts later, in order', async () => {
  start({ hosts: 1 });
  const first = await started(await submit());
  const shell = await submit({ stdin: true });
  let typed = '';
  shell.input = async ({ data = '' }) => {
    typed += Buffer.from(data, 'base64');
    return true;
  };
  const relays: Promise<void>[] = [];
  for (const text of ['git ', 'status\n']) {
    const send = (_: string, sent: () => void) => sent();
    const page = Object.assign(new EventEmitter(), { OPEN: 1, readyState: 1, send, resume() {} });
    relays.push(new TerminalRelay(page as unknown as WebSocket, shell).run());
    page.emit('message', JSON.stringify(['stdin', text]));
    page.readyState = 3;
    page.emit('close');
    await pause(6_000);
  }
  first.cancel();
  await started(shell);
  await Promise.all(relays);
  assert.is(typed, 'git status\n');
});

test('a job gets the type of GPU that it asks for, or is told what exists', async () => {
  start({ config: { replicas: 1, gpusPerHost: 0 } });
  const models = { 23000: 'NVIDIA L4', 81000: 'NVIDIA H100' };
  const sizesMb = { h1: [23_000, 23_000], h2: [81_000] };
  kit.agents.installGpus({ sizesMb, models, parkableMb: 0, drawModelMb: () => 600 });
  await kit.controlPlane.recovery.done;
  assert.match(await submit({ gpuType: 'H100' }).then(String, String), 'Hosts have: 2 × NVIDIA L4');
  for (const request of [{ gpuType: 'H100' }, { gpuType: '40GB', cpus: 1 }]) {
    const job = await submit({ gpus: 1, ...request });
    await until(() => hasCell(job), 'it runs');
    assert.is(kernelOf(job)!.servingReplica()!.host, 'h2');
    await kit.controlPlane.kernels.remove(job.record.kernel, true);
  }
});

test.run();
