import { mayProvision } from '../../../core/hosts/provisioning.ts';
import { booksWhileWaiting, runJobPass } from '../../../core/jobs/job-pass.ts';
import {
  type JobMachine,
  type JobTerms,
  jobFitsOnMachine,
} from '../../../core/jobs/job-resources.ts';
import type { JobQueueCause, JobSite, OpenJob } from '../../../core/jobs/open-job.ts';
import type { SchedulerState } from '../../../core/state/state.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import { resourcesOfGpus } from '../control/kernels/execute-request.ts';
import { areJobsDisabledFor } from './admission.ts';
import { type JobRunner, jobKernelStartGpus } from './job-runner.ts';
import { jobTermsOf, knownMachines, machineSpecOf } from './job-terms.ts';
import { isJobHeld, type JobWaitReason, mayBeRunning } from './state.ts';
import { cpuAndMemoryText, errorText } from './wording.ts';

/** A sweep leaves this much of its user's quota of kernels free, for a notebook and a terminal. */
const SPARE_KERNELS = 2;

interface DiskFacts {
  /** whether the gateway can store its list of jobs */
  canStore: boolean;
  isWorkspaceFull: boolean;
}

/** Lets every unfinished job take its next step. `jobs` are in the order of submission. */
export function advanceJobs(
  controlPlane: ControlPlane,
  jobs: readonly JobRunner[],
  disks: DiskFacts,
): void {
  if (jobs.length === 0) return;
  const open = jobs.map((job) => new LiveJob(job, controlPlane.hosts));
  runJobPass(new LiveJobSite(controlPlane, disks), open);
}

class LiveJob implements OpenJob {
  readonly runner: JobRunner;
  readonly user: string;
  readonly terms: JobTerms;
  readonly #hosts: ControlPlane['hosts'];

  constructor(runner: JobRunner, hosts: ControlPlane['hosts']) {
    this.runner = runner;
    this.user = runner.record.user.id;
    this.terms = jobTermsOf(runner.record);
    this.#hosts = hosts;
  }

  get stage(): OpenJob['stage'] {
    const { machine, record } = this.runner;
    const { kind } = machine.phase;
    if (isJobHeld(machine)) return 'held';
    if (kind === 'queued' || kind === 'creating') return kind;
    if (record.end !== undefined) return 'ended';
    return mayBeRunning(machine) ? 'running' : 'waiting';
  }

  get isEnteringQueue(): boolean {
    return this.runner.isEnteringQueue;
  }

  get host(): number | undefined {
    const { record, machine } = this.runner;
    return record.host === '' ? machine.place?.number : this.#hosts.get(record.host)?.number;
  }

  get mayChangeHost(): boolean {
    return this.runner.machine.place !== undefined && !this.runner.hasAllocation;
  }

  get failedOn(): number | undefined {
    const { failures } = this.runner.machine;
    return failures && (this.#hosts.get(failures.host)?.number ?? -1);
  }

  get notBefore(): number {
    const { phase } = this.runner.machine;
    return phase.kind === 'queued' ? phase.notBefore : 0;
  }

  get awaitsRoomSince(): number | undefined {
    const { wait } = this.runner.machine;
    return wait?.cause === 'room' ? wait.since : undefined;
  }
}

/** Performs core's decisions, and adds the rules that only a real site has: disks and quotas. */
class LiveJobSite implements JobSite<LiveJob> {
  readonly state: SchedulerState;
  readonly now = Date.now();
  readonly jobsInLine: number;
  readonly isOpen: boolean;
  readonly #controlPlane: ControlPlane;
  readonly #disks: DiskFacts;

  constructor(controlPlane: ControlPlane, disks: DiskFacts) {
    this.#controlPlane = controlPlane;
    this.#disks = disks;
    this.state = controlPlane.loop.core.state;
    this.jobsInLine = controlPlane.limits.jobsInLine;
    this.isOpen = !controlPlane.draining;
  }

  machineOf(host: number): JobMachine | undefined {
    return machineSpecOf(this.#controlPlane.hosts.byNumber(host));
  }

  holdsBack(job: LiveJob, own: readonly LiveJob[]): boolean {
    const wait = this.#siteObstacle(job) ?? this.#quotaObstacle(job, own);
    if (wait !== undefined) job.runner.step({ kind: 'deferred', wait });
    return wait !== undefined;
  }

  defer(job: LiveJob, cause: JobQueueCause): void {
    const { runner, terms } = job;
    if (cause === 'earlier-jobs') {
      const wait = this.#siteObstacle(job) ?? { cause };
      // Thousands of jobs may wait like this, and most passes change nothing for them.
      if (runner.machine.wait?.cause !== wait.cause) runner.step({ kind: 'deferred', wait });
      return;
    }
    const { gpus, memoryMb, cpus = gpus === 0 && memoryMb ? 1 : undefined } = terms;
    runner.step({
      kind: 'deferred',
      wait: { cause, detail: cpuAndMemoryText({ cpus, memoryMb }) },
    });
    const { state } = this;
    if (state.config.fixed || state.pending.length > 0 || terms.background) return;
    const known = knownMachines(this.#controlPlane);
    const mayFit = known.length === 0 || known.some((machine) => jobFitsOnMachine(machine, terms));
    if (mayFit && mayProvision(state)) this.#controlPlane.loop.post({ kind: 'host-offered' });
  }

  admit({ runner }: LiveJob, number: number | undefined): void {
    const host = number === undefined ? undefined : this.#controlPlane.hosts.byNumber(number);
    runner.step({ kind: 'admitted', place: host && { id: host.id, number: host.number } });
  }

  advance(job: LiveJob, maySubmit: boolean): void {
    job.runner.observe(maySubmit);
    if (this.#lacksWorkspace(job)) this.displace(job);
  }

  displace({ runner }: LiveJob): void {
    runner.step({ kind: 'displaced' });
  }

  #lacksWorkspace({ terms }: LiveJob): boolean {
    return this.#disks.isWorkspaceFull && !terms.isInteractive;
  }

  #siteObstacle(job: LiveJob): JobWaitReason | undefined {
    const { limits } = this.#controlPlane;
    if (areJobsDisabledFor(limits, job.runner.record)) return { cause: 'switched-off' };
    if (!this.#disks.canStore) return { cause: 'not-stored' };
    return this.#lacksWorkspace(job) ? { cause: 'workspace-full' } : undefined;
  }

  #quotaObstacle(
    { runner: { record }, user, terms }: LiveJob,
    own: readonly LiveJob[],
  ): JobWaitReason | undefined {
    if (record.extensionServer) return undefined;
    const { quotas } = this.#controlPlane;
    const usage = quotas.usageOf(user);
    const isUnderWay = (job: LiveJob): boolean =>
      job.stage !== 'queued' && job.stage !== 'held' && !job.terms.isInteractive;
    if (usage.kernels.most > 0 && !terms.isInteractive && own.some(isUnderWay)) {
      const { used, most } = usage.kernels;
      const coming = own.filter(({ stage }) => stage === 'creating').length;
      const detail = `you have ${used + coming} of ${most} kernels, and jobs leave the last ${SPARE_KERNELS} to notebooks and terminals.`;
      if (used + coming + SPARE_KERNELS >= most) return { cause: 'quota', detail };
    }
    const refusal = quotas.whyNot(user, resourcesOfGpus(terms.gpus).gpuMillis, true);
    if (refusal !== '') return { cause: 'quota', detail: refusal };
    const running = own.filter((job) => job.stage === 'running' && !job.terms.background);
    const taken = running.reduce((sum, job) => sum + job.terms.gpus, 0);
    if (booksWhileWaiting(terms) && usage.gpus.most > 0 && taken + terms.gpus > usage.gpus.most)
      return { cause: 'quota', detail: `your jobs hold ${taken} of ${usage.gpus.most} GPUs.` };
    try {
      const need = resourcesOfGpus(jobKernelStartGpus(this.#controlPlane, record));
      quotas.admit({ userId: user, need });
      return undefined;
    } catch (error) {
      return { cause: 'quota', detail: errorText(error) };
    }
  }
}
