import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import * as assert from 'uvu/assert';
import { batchFcfs } from '../../../core/policies/batch-fcfs.ts';
import { fair } from '../../../core/policies/fair.ts';
import { notebookos } from '../../../core/policies/notebookos.ts';
import { reservation } from '../../../core/policies/reservation.ts';
import type { Job } from '../../../live/gateway/jobs/job.ts';
import { Jobs } from '../../../live/gateway/jobs/jobs.ts';
import { JOB_REQUEST, type JobRequest } from '../../../live/gateway/jobs/record.ts';
import { headerOf } from '../../../live/gateway/kernels/cell.ts';
import { streamNote } from '../../../live/jupyter/headers.ts';
import { lossNote } from '../../../live/jupyter/loss-note.ts';
import { virtualSuite } from '../../virtual-time.ts';
import {
  Client,
  controlPlaneOver,
  create,
  type Kit,
  type KitOptions,
  locateNowhere,
  pause,
  startKit,
  stopKit,
  USER,
  until,
} from './control-plane-kit.ts';

const test = virtualSuite('jobs');
let kit: Kit;
let jobs: Jobs;
let folder: string;

test.after.each(() => {
  jobs.close();
  stopKit(kit);
  rmSync(folder, { recursive: true });
});

function openJobs(): void {
  const users = { nameFor: (name: string) => name, hasLeft: () => false };
  const log = pino({ level: 'error' });
  jobs = new Jobs({ controlPlane: kit.controlPlane, folder, users, locate: locateNowhere, log });
}

function start(options: KitOptions = {}): void {
  folder = mkdtempSync(join(tmpdir(), 'nbos-jobs-'));
  kit = startKit({ hosts: 2, config: { replicas: 1, prewarmPool: 'none' }, ...options });
  openJobs();
}

function restart(hosts?: string[]): void {
  jobs.close();
  kit.controlPlane.close();
  kit.controlPlane = controlPlaneOver(kit.agents, { config: { replicas: 1 } });
  openJobs();
  kit.agents.connect(kit.controlPlane, hosts);
}

function submit(request: Partial<JobRequest> = {}): Promise<Job> {
  return jobs.submit(JOB_REQUEST.parse({ command: ['train'], gpus: 2, ...request }), USER);
}

const kernelOf = ({ record }: Job) => kit.controlPlane.table.get(record.kernel);
const hasCell = (job: Job): boolean => kernelOf(job)?.running !== undefined;
const ended = (job: Job): Promise<void> => until(() => !!job.record.end, 'the job ends', 90_000);

/** Waits for the job's cell, and sends the first output as the real runner does. */
async function started(job: Job): Promise<Job> {
  await until(() => hasCell(job), 'the job runs');
  const kernel = kernelOf(job)!;
  const output = streamNote('', headerOf(kernel.running!), '', 'stdout');
  kit.controlPlane.delivery.broadcast(kernel, {
    ...output,
    metadata: Buffer.from('{"nbos_job":0}'),
  });
  return job;
}

for (const [name, policy] of Object.entries({ notebookos, fair, reservation, batchFcfs })) {
  test(`${name}: a sweep larger than the cluster runs, with few idle kernels`, async () => {
    start({ policy, limits: { jobsInLine: 2, jobKillMs: 100 } });
    const sweep: Job[] = [];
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
    if (policy !== batchFcfs) {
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
  const parent = headerOf(kernel.running!);
  const noted: string[] = [];
  job.note = (text) => noted.push(text) > 0;
  for (const message of [
    lossNote('in other words', parent, ''),
    streamNote('[nbos] 2 output messages were lost here.', parent, 'nbos'),
    streamNote('nothing is lost here', parent, ''),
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
  kit.agents.kill(kernelOf(second)!.front()!.host);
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
  start({ policy: fair, hosts: 1 });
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
  policy: fair,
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
  const sweep: Job[] = [];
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

test.run();
