import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import type { RecordedJob } from '../../../core/jobs/recorded-job.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import type { NotebookLocator } from '../control/kernels/notebook-locator.ts';
import { notebookCopyAdvice } from '../control/kernels/working-directory.ts';
import type { User } from '../users/known-users.ts';
import type { UserTokenStore } from '../users/user-tokens.ts';
import { assertJobAdmissible, resolveJobEnvironment } from './admission.ts';
import { JobVariableCipher } from './env-var-cipher.ts';
import { jobSharesGpu } from './gpu-sharing.ts';
import { hasStartedCell } from './job-kernel.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import { JobLog } from './job-log.ts';
import { type JobRecord, type JobRequest, newKernelId, restoreJobRecord } from './job-record.ts';
import { JobRunner, type JobRunnerDependencies } from './job-runner.ts';
import { advanceJobs } from './job-site.ts';
import { recordedJobOf } from './job-terms.ts';
import { diskBytesOf, expiredJobs, trimLogs } from './retention.ts';
import { isJobHeld } from './state.ts';
import { JobStore, type JobsFile } from './store.ts';

/** Dependencies of `JobControl`, the manager of batch jobs. */
export interface JobControlOptions {
  controlPlane: ControlPlane;
  /** the directory `gateway` in the data directory, which holds the jobs' logs */
  folder: string;
  file: JobsFile;
  /** the gateway's key, from which the key for jobs' variables is derived */
  secretKey: string;
  users: Pick<UserTokenStore, 'nameFor' | 'hasLeft'>;
  locate: NotebookLocator;
  isWorkspaceFull: () => boolean;
  /** terminals that closed before this time (Unix ms) keep their stored output for `jobDays` */
  terminalsKeptBefore?: number | undefined;
  log: Logger;
}

/** Interval at which timeouts, hosts and retention are checked. */
const CHECK_MS = 500;

/** The jobs of all users, oldest first: admits, stores and expires them. */
export class JobControl {
  readonly #options: JobControlOptions;
  readonly #parts: JobRunnerDependencies;
  readonly #diskBytes: number;
  readonly #logs: string;
  readonly #jobs = new Map<string, JobRunner>();
  readonly #timer: PeriodicTimer;
  #isClosed = false;
  #isPassDue = false;

  /** @throws NbosError format-version */
  constructor(options: JobControlOptions) {
    const { folder, file, log, users, controlPlane } = options;
    this.#options = options;
    const records = (): JobRecord[] => Array.from(this.#jobs.values(), ({ record }) => record);
    this.#parts = {
      controlPlane,
      log,
      store: new JobStore({ file, log, records, onTried: () => this.#advance() }),
      variables: new JobVariableCipher(options.secretKey),
      changed: () => this.#advanceSoon(),
    };
    this.#diskBytes = diskBytesOf(folder);
    this.#logs = join(folder, 'job-logs');
    const stored = file.read();
    for (const record of stored?.jobs.map(restoreJobRecord) ?? [])
      this.#add({ ...record, user: { ...record.user, id: users.nameFor(record.user.id) } });
    // The other gateway of a pair may have deleted jobs whose logs are here.
    for (const id of stored && existsSync(this.#logs) ? readdirSync(this.#logs) : [])
      if (!this.#jobs.has(id)) rmSync(join(this.#logs, id), { recursive: true, force: true });
    this.#timer = new PeriodicTimer(CHECK_MS, () => this.#check()).unref();
    void controlPlane.recovery.done.then(() => this.#advance());
  }

  /** Stops managing jobs. They keep running, and the next gateway takes them over. */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#timer.stop();
    return this.#parts.store.close();
  }

  /**
   * Waits until all changes to jobs would survive this gateway.
   * @throws NbosError file-unwritable
   */
  stored(): Promise<void> {
    return this.#parts.store.stored();
  }

  /**
   * Like `stored`, for stopping a job. That takes effect even if the disk is full, and the job's
   * status then says what is not stored.
   */
  triedToStore(): Promise<void> {
    return this.#parts.store.stored(true);
  }

  list(user: User): JobRunner[] {
    return [...this.#jobs.values()].filter((job) => isVisible(job, user));
  }

  logBytesByUser(): Map<string, number> {
    const bytes = new Map<string, number>();
    for (const { record, output } of this.#jobs.values())
      bytes.set(record.user.id, (bytes.get(record.user.id) ?? 0) + output.bytes);
    return bytes;
  }

  /** @throws NbosError job-unknown, also for another user's job */
  get(id: string, user: User): JobRunner {
    const job = this.#jobs.get(id);
    if (job !== undefined && isVisible(job, user)) return job;
    throw new NbosError('job-unknown', `no job has the id "${id}"`, 'nbos jobs lists them.');
  }

  /** What the journal records of the batch job that has this kernel, if there is one. */
  recordedJobOf({ kernel, name, createdAt }: KernelMeta): RecordedJob | undefined {
    const record = this.#jobs.get(name)?.record;
    if (record?.kernel !== kernel) return undefined;
    return recordedJobOf(this.#options.controlPlane, record, createdAt);
  }

  /** Whether `user`, who can see the job, may also read its output. */
  mayRead({ record }: JobRunner, user: User): boolean {
    const isClosed =
      jobRoleRulesOf(record).group === 'terminals' && (record.end || record.isHungUp);
    return !isClosed || record.user.id === user.id;
  }

  /**
   * Checks a user's request for a job, then stores and queues the job. `clientFolder` is the file
   * id that the working directory has on the client's machine.
   * @throws NbosError request-invalid, quota, account-refused, file-unwritable
   */
  async submit(
    request: JobRequest & Pick<JobRecord, 'labName' | 'isTool' | 'extensionServer'>,
    user: User,
    clientFolder = '',
  ): Promise<JobRunner> {
    const { controlPlane, locate } = this.#options;
    const { environment, gpus, gpuType } = await resolveJobEnvironment(controlPlane, request, user);
    const env = { KERNEL_WORKING_DIR: request.cwd };
    const place = { spec: '', user, env, path: '', name: '', type: '', id: '' };
    const { folder, folderId } = await locate(place);
    const missing = `the directory ${request.cwd} is not on the hosts, or is not yours`;
    // Refuse a command whose working directory is unavailable: in a fallback directory, it could
    // change the wrong files.
    if (folder.notice !== undefined && request.terminal === undefined) {
      // Only a request with a path also finds the copies that `nbos cp` has made.
      const { cwd, guess } = (await locate({ ...place, path: 'job' })).folder;
      const hint = guess
        ? `If ${cwd} is a copy of it, add --cwd ${cwd}`
        : `Copy it there with nbos cp, or name another, such as --cwd ${cwd}`;
      throw new NbosError('request-invalid', missing, hint);
    }
    const open = this.list({ ...user, admin: false }).flatMap(({ record }) =>
      record.end ? [] : record,
    );
    let id: string;
    do id = randomBytes(4).toString('hex');
    while (this.#jobs.has(id));
    const { env: values, shellEnv, ...fields } = request;
    if (fields.kind === 'notebook')
      fields.command = fields.command.with(1, fields.command[1]!.replaceAll('{id}', id));
    const record: JobRecord = {
      ...fields,
      ...this.#parts.variables.close(id, { env: values, shellEnv }),
      id,
      user,
      environment,
      gpus,
      ...(gpuType && { gpuType }),
      ...(jobSharesGpu(controlPlane, request, gpus) && { sharesGpu: true }),
      cwd: folder.cwd,
      kernel: newKernelId({ ...fields, id }),
      isSent: false,
      restarts: 0,
      host: '',
      submittedAt: Date.now(),
    };
    assertJobAdmissible(controlPlane, record, open);
    const job = this.#add(record);
    if (gpus > 1 && gpus > (request.gpus ?? gpus))
      job.note(`${request.gpus} GPUs are rounded up to ${gpus}: only a single GPU can be shared.`);
    const { greeting, group } = jobRoleRulesOf(record);
    if (greeting !== undefined) job.note(greeting);
    // JupyterLab names a terminal's directory relative to the workspace.
    const isAsAsked =
      group === 'terminals' ? folder.notice === undefined : folder.cwd === request.cwd;
    if (!isAsAsked && group !== 'extensions') job.note(`the working directory is ${folder.cwd}`);
    else if (clientFolder !== '' && clientFolder !== folderId)
      job.note(
        `this job works in the server's ${folder.cwd}. ${notebookCopyAdvice('your folder')}`,
      );
    this.#parts.store.changed();
    await this.stored().catch((error) => {
      this.#delete([job]);
      throw error;
    });
    return job;
  }

  /** Kills a user's jobs, and deletes them with their logs. */
  removeUser(id: string): void {
    this.#delete(this.list({ id, admin: false }));
  }

  #delete(jobs: readonly JobRunner[]): void {
    for (const job of jobs) {
      this.#jobs.delete(job.record.id);
      this.#parts.store.changed();
      job.step({ kind: 'deleted' });
      job.output.remove();
    }
  }

  #add(record: JobRecord): JobRunner {
    const { limits } = this.#options.controlPlane;
    const output = new JobLog(join(this.#logs, record.id), () => limits.jobLogMb * 1e6);
    const job = new JobRunner(record, output, this.#parts);
    this.#jobs.set(record.id, job);
    return job;
  }

  #check(): void {
    const { controlPlane, users, log, terminalsKeptBefore } = this.#options;
    const all = (): JobRunner[] => [...this.#jobs.values()];
    if (this.#parts.store.isFailing) this.#parts.store.changed();
    try {
      this.#delete(all().filter(({ record }) => users.hasLeft(record.user.id)));
      this.#delete(expiredJobs(all(), controlPlane.limits, terminalsKeptBefore));
      trimLogs(all(), controlPlane.limits, this.#diskBytes);
    } catch (err) {
      log.error({ err }, 'old jobs were not deleted');
    }
    this.#advance();
  }

  #advanceSoon(): void {
    if (this.#isPassDue) return;
    this.#isPassDue = true;
    queueMicrotask(() => {
      this.#isPassDue = false;
      this.#advance();
    });
  }

  #advance(): void {
    const { controlPlane, log, store } = this.#parts;
    if (this.#isClosed) return;
    try {
      for (const job of this.#jobs.values()) job.catchUp();
      if (!controlPlane.recovery.isDone) return;
      this.#sortOutKernels();
      const open = [...this.#jobs.values()].filter(({ record }) => record.end === undefined);
      const isWorkspaceFull = this.#options.isWorkspaceFull();
      advanceJobs(controlPlane, open, { canStore: !store.isFailing, isWorkspaceFull });
    } catch (err) {
      log.error({ err }, 'jobs were not advanced');
    }
  }

  /**
   * Deletes the kernels of attempts that are over, such as one that a lost host returns with.
   * Commands that have begun since a restored backup was made run to their end.
   */
  #sortOutKernels(): void {
    const { controlPlane, log } = this.#options;
    for (const kernel of controlPlane.table) {
      const { id, meta, running } = kernel;
      if (meta.sessionType !== JOB_SESSION_ID) continue;
      const named = this.#jobs.get(meta.name);
      const job = named?.record.user.id === meta.userId ? named : undefined;
      const isCurrent = job?.record.kernel === id && !job.record.end;
      // A kernel that never got the job's command can be removed before the job's end is stored.
      const isUnused = job?.record.kernel === id && !job.record.isSent;
      if (isCurrent || (job === undefined ? running : !job.isStored && !isUnused)) continue;
      if (job?.record.isHeld && !job.record.end && hasStartedCell(kernel)) {
        if (isJobHeld(job.machine)) job.step({ kind: 'found', kernel: id });
      } else
        runInBackground(
          log,
          "a job's kernel was not removed",
          controlPlane.kernels.remove(id, true),
        );
    }
  }
}

function isVisible({ record }: JobRunner, user: User): boolean {
  return user.admin || record.user.id === user.id;
}
