import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { JOB_SESSION } from '../../api/job-types.ts';
import { inBackground } from '../../async/background.ts';
import { Periodic } from '../../async/periodic.ts';
import type { ControlPlane } from '../control-plane.ts';
import type { Locate } from '../kernels/notebook.ts';
import { needOfGpus } from '../kernels/request.ts';
import type { User } from '../users/people.ts';
import type { Users } from '../users/users.ts';
import { Job, newKernelId } from './job.ts';
import { JobLog } from './job-log.ts';
import { type JobRecord, type JobRequest, type JobsFile, jobsFile } from './record.ts';

/** Dependencies of `Jobs`, the manager of batch jobs. */
export interface JobsOptions {
  controlPlane: ControlPlane;
  /** the directory `gateway` in the data directory, which holds the job list and job logs */
  folder: string;
  users: Pick<Users, 'nameFor' | 'hasLeft'>;
  locate: Locate;
  log: Logger;
}

/** Interval at which timeouts, hosts and retention are checked. */
const CHECK_MS = 500;
const DAY_MS = 86_400_000;

/** The jobs of all users, oldest first: admits, stores and expires them. */
export class Jobs {
  readonly #options: JobsOptions;
  readonly #file: JobsFile;
  readonly #logs: string;
  readonly #jobs = new Map<string, Job>();
  readonly #timer: Periodic;
  #isClosed = false;

  /** @throws NbosError format-version */
  constructor(options: JobsOptions) {
    const { folder, log, users, controlPlane } = options;
    this.#options = options;
    this.#file = jobsFile(folder, log);
    this.#logs = join(folder, 'job-logs');
    const stored = this.#file.read();
    for (const record of stored?.jobs ?? [])
      this.#add({ ...record, user: { ...record.user, id: users.nameFor(record.user.id) } });
    // The other gateway of a pair may have deleted jobs whose logs are here.
    for (const id of stored && existsSync(this.#logs) ? readdirSync(this.#logs) : [])
      if (!this.#jobs.has(id)) rmSync(join(this.#logs, id), { recursive: true, force: true });
    this.#timer = new Periodic(CHECK_MS, () => this.#advance()).unref();
    void controlPlane.recovery.done.then(() => this.#advance());
  }

  /** Stops managing jobs. They keep running, and the next gateway takes them over. */
  close(): void {
    this.#isClosed = true;
    this.#timer.stop();
  }

  list(user: User): Job[] {
    return [...this.#jobs.values()].filter((job) => isVisible(job, user));
  }

  /** @throws NbosError job-unknown, also for another user's job */
  get(id: string, user: User): Job {
    const job = this.#jobs.get(id);
    if (job !== undefined && isVisible(job, user)) return job;
    throw new NbosError('job-unknown', `no job has the id "${id}"`, 'nbos jobs lists them.');
  }

  /**
   * Checks a user's request for a job, then stores and queues the job.
   * @throws NbosError request-invalid, quota, account-refused, file-unwritable
   */
  async submit(request: JobRequest & Pick<JobRecord, 'labName'>, user: User): Promise<Job> {
    const { controlPlane, locate } = this.#options;
    const { environment, gpus } = await this.#environmentOf(request);
    const env = { KERNEL_WORKING_DIR: request.cwd };
    const { folder } = await locate({ spec: '', user, env, path: '', name: '', type: '', id: '' });
    const missing = `the directory ${request.cwd} is not on the hosts, or is not yours`;
    // Refuse a command whose working directory is unavailable: in a fallback directory, it could
    // change the wrong files.
    if (folder.notice !== '' && request.terminal === undefined)
      throw new NbosError('request-invalid', missing, `Name another, such as --cwd ${folder.cwd}`);
    const open = this.list({ ...user, admin: false }).filter(({ record }) => !record.end).length;
    if (open >= controlPlane.limits.jobsPerUser)
      throw new NbosError(
        'quota',
        `${user.id} has ${open} unfinished jobs, and may have no more (jobsPerUser)`,
        'Wait for one to end, or use nbos cancel.',
      );
    let id: string;
    do id = randomBytes(4).toString('hex');
    while (this.#jobs.has(id));
    const job = this.#add({
      ...request,
      id,
      user,
      environment,
      gpus,
      cwd: folder.cwd,
      kernel: newKernelId(id),
      isSent: false,
      restarts: 0,
      host: '',
      submittedAt: Date.now(),
    });
    if (!this.#save()) {
      this.#jobs.delete(id);
      const message = 'the gateway cannot write its list of jobs';
      throw new NbosError('file-unwritable', message, 'Ask the operator to check its disk.');
    }
    if (gpus > 1 && gpus > (request.gpus ?? gpus))
      job.note(`${request.gpus} GPUs are rounded up to ${gpus}: only a single GPU can be shared.`);
    const isAsAsked =
      request.labName === undefined ? folder.cwd === request.cwd : folder.notice === '';
    if (!isAsAsked) job.note(`the working directory is ${folder.cwd}`);
    this.#advance();
    return job;
  }

  async #environmentOf(request: JobRequest): Promise<{ environment: string; gpus: number }> {
    const { kernels, loop } = this.#options.controlPlane;
    const { specs, default: usual } = await kernels.specs();
    const environment = request.environment || usual;
    const names = Object.keys(specs).filter((name) => specs[name]!.spec['language'] === 'python');
    if (!names.includes(environment))
      throw new NbosError(
        'request-invalid',
        `no Python environment is called "${environment}"`,
        `Give --environment one of: ${names.join(', ')}.`,
      );
    if (request.background && !loop.core.state.isFairShare)
      throw new NbosError(
        'request-invalid',
        'background jobs need the policy fair, which can suspend them',
        'Leave --background out, or ask the operator for --policy fair.',
      );
    const gpus = request.gpus ?? kernels.usualGpus(specs[environment]!);
    return { environment, gpus: needOfGpus(gpus).gpuMillis / 1000 };
  }

  /** Kills a user's jobs, and deletes them with their logs. */
  removeUser(id: string): void {
    this.#delete(this.list({ id, admin: false }));
  }

  #delete(jobs: readonly Job[]): void {
    for (const { record } of jobs) this.#jobs.delete(record.id);
    for (const job of jobs) {
      job.end('its user was removed');
      job.output.remove();
    }
    if (jobs.length > 0) this.#save();
  }

  #add(record: JobRecord): Job {
    const { controlPlane, log } = this.#options;
    const output = new JobLog(
      join(this.#logs, record.id),
      () => controlPlane.limits.jobLogMb * 1e6,
    );
    const changed = (): void => queueMicrotask(() => this.#advance());
    const job = new Job(record, output, { controlPlane, log, changed, save: () => this.#save() });
    this.#jobs.set(record.id, job);
    return job;
  }

  #save(): boolean {
    if (this.#isClosed) return false;
    try {
      this.#file.write({ v: 1, jobs: Array.from(this.#jobs.values(), ({ record }) => record) });
      return true;
    } catch (err) {
      this.#options.log.error({ err }, 'the list of jobs was not written');
      return false;
    }
  }

  #advance(): void {
    const { controlPlane, log } = this.#options;
    if (this.#isClosed || !controlPlane.recovery.isDone) return;
    try {
      const lines = new Map<string, Job[]>();
      for (const job of this.#jobs.values())
        if (job.record.end === undefined) this.#advanceInLine(job, lines);
      this.#removeStrayKernels();
      this.#delete(this.#expired());
    } catch (err) {
      log.error({ err }, 'jobs were not advanced');
    }
  }

  /**
   * Advances a job without letting it overtake earlier ones. `lines` collects the waiting jobs seen
   * so far, in one list for each group of jobs that must start in order.
   */
  #advanceInLine(job: Job, lines: Map<string, Job[]>): void {
    const { limits, loop } = this.#options.controlPlane;
    const { user, gpus, background, kind, environment } = job.record;
    const isOrdered = loop.core.state.isFairShare && gpus > 0 && kind !== 'shell';
    const key = [user.id, background, ...(isOrdered ? [] : [gpus, kind, environment])].join('\0');
    const ahead = lines.get(key) ?? [];
    lines.set(key, ahead);
    // Each job in the scheduler's queue has a process, so only the first `jobsInLine` jobs get a
    // kernel. That queue keeps order only among requests for the same number of GPUs, so a job also
    // waits here behind jobs of another size.
    const mayCreate =
      ahead.length < limits.jobsInLine && ahead.every(({ record }) => record.gpus === gpus);
    // Kernels that start together become ready in any order, so hold this job's cell back until the
    // earlier jobs are in the scheduler's queue.
    const isHeld =
      isOrdered && ahead.slice(0, limits.jobsInLine).some((each) => each.isEnteringQueue);
    job.advance(mayCreate, !isHeld);
    if (job.state === 'waiting') ahead.push(job);
  }

  /**
   * Deletes job kernels that no job uses any more. For example, a host that was declared lost may
   * return with the kernel of an earlier attempt.
   */
  #removeStrayKernels(): void {
    const { controlPlane, log } = this.#options;
    for (const { id, meta, cells } of controlPlane.table) {
      if (meta.sessionType !== JOB_SESSION) continue;
      const record = this.#jobs.get(meta.name)?.record;
      // If the job is unknown, as after restoring an older backup, let its cell finish first.
      if (record === undefined ? cells.size === 0 : record.end || record.kernel !== id)
        inBackground(log, "a job's kernel was not removed", controlPlane.kernels.remove(id, true));
    }
  }

  #expired(): Job[] {
    const { controlPlane, users } = this.#options;
    const { jobDays, jobsPerUser, userJobLogsMb } = controlPlane.limits;
    const now = Date.now();
    const endOf = ({ record }: Job): number => record.end?.at ?? now;
    const kept = new Map<string, { jobs: number; bytes: number }>();
    const newestFirst = [...this.#jobs.values()].sort((a, b) => endOf(b) - endOf(a));
    return newestFirst.filter(({ record: { user, end }, output }) => {
      if (users.hasLeft(user.id)) return true;
      if (end === undefined) return false;
      const { jobs, bytes } = kept.get(user.id) ?? { jobs: 0, bytes: 0 };
      kept.set(user.id, { jobs: jobs + 1, bytes: bytes + output.bytes });
      return jobs >= jobsPerUser || bytes >= userJobLogsMb * 1e6 || now - end.at > jobDays * DAY_MS;
    });
  }
}

function isVisible({ record }: Job, user: User): boolean {
  return user.admin || record.user.id === user.id;
}
