import { mayProvision } from '../../../core/hosts/provisioning.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import { resourcesOfGpus } from '../control/kernels/execute-request.ts';
import { areJobsDisabledFor } from './admission.ts';
import {
  cpuAndMemoryText,
  FreeHostCapacity,
  jobFitsOnMachine,
  machineSpecOf,
  reservesCpuOrMemory,
} from './host-capacity.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord } from './job-record.ts';
import { type JobRunner, jobKernelStartGpus } from './job-runner.ts';
import { isJobHeld, type JobWaitReason, mayBeRunning } from './state.ts';
import { errorText } from './wording.ts';

/** How long smaller jobs may overtake one that waits for cores or memory. */
const OVERTAKEN_MS = 1_800_000;
/** A sweep leaves this much of its user's quota of kernels free, for a notebook and a terminal. */
const SPARE_KERNELS = 2;

interface DiskFacts {
  /** whether the gateway can store its list of jobs */
  canStore: boolean;
  isWorkspaceFull: boolean;
}

/** One pass over the unfinished jobs, which decides the jobs that get a kernel now. */
export class JobSchedulingPass {
  readonly #controlPlane: ControlPlane;
  readonly #disks: DiskFacts;
  readonly #room: FreeHostCapacity;
  readonly #byUser = new Map<string, JobRunner[]>();

  /** `jobs` are in the order of submission. */
  constructor(controlPlane: ControlPlane, jobs: readonly JobRunner[], disks: DiskFacts) {
    this.#controlPlane = controlPlane;
    this.#disks = disks;
    const states = jobs.map(({ machine }) => machine);
    this.#room = new FreeHostCapacity(controlPlane, states);
    const [longest] = states
      .filter(({ wait }) => wait?.cause === 'room' && Date.now() - wait.since > OVERTAKEN_MS)
      .sort((a, b) => a.wait!.since - b.wait!.since);
    if (longest !== undefined) this.#room.reserve(longest);
    for (const job of jobs) {
      const own = this.#byUser.getOrInsert(job.record.user.id, []);
      own.push(job);
    }
  }

  /** Free room goes first to the user who has the least, and then to the one who waited longest. */
  run(): void {
    const users = Array.from(this.#byUser, ([user, jobs]) => {
      const waiting = jobs.find(({ machine }) => machine.wait?.cause === 'room');
      const since = waiting?.machine.wait?.since ?? Date.now();
      return { jobs, since, load: this.#room.loadOf(user) };
    });
    for (const { jobs } of users.sort((a, b) => a.load - b.load || a.since - b.since))
      this.#advanceUser(jobs);
  }

  #advanceUser(jobs: readonly JobRunner[]): void {
    const { limits, loop, draining } = this.#controlPlane;
    // An environment that does not start must not hold up the user's other jobs.
    const failing = jobs.flatMap(({ machine, record }) =>
      machine.failures ? [record.environment] : [],
    );
    /** the waiting jobs so far, for each group of jobs that must start in order */
    const lines = new Map<string, JobRunner[]>();
    for (const job of jobs.filter(({ machine }) => !isJobHeld(machine))) {
      const { gpus, cpus, memoryMb, background, kind, environment } = job.record;
      const isOrdered =
        loop.core.state.takesTurns && gpus > 0 && !jobRoleRulesOf(job.record).isInteractive;
      const likeness = isOrdered
        ? [failing.includes(environment) && environment]
        : [gpus, cpus, memoryMb, kind, environment];
      const key = [background, job.record.gpuType, ...likeness].join('\0');
      const ahead = lines.getOrInsert(key, []);
      const { phase, place } = job.machine;
      if (phase.kind !== 'queued') {
        // Kernels that start together become ready in any order.
        job.observe(!draining && !(isOrdered && ahead.some((each) => each.isEnteringQueue)));
        if (
          this.#lacksWorkspace(job.record) ||
          (place && !job.hasAllocation && this.#room.hasBetterPlace(job.machine))
        )
          job.step({ kind: 'displaced' });
      } else if (Date.now() >= phase.notBefore && !draining) this.#admit(job, ahead, jobs);
      const waits = !mayBeRunning(job.machine) && !job.record.end;
      if (waits && ahead.length < limits.jobsInLine) ahead.push(job);
    }
  }

  #lacksWorkspace(record: JobRecord): boolean {
    return this.#disks.isWorkspaceFull && !jobRoleRulesOf(record).isInteractive;
  }

  #admit(job: JobRunner, ahead: readonly JobRunner[], own: readonly JobRunner[]): void {
    const wait = this.#obstacleOf(job, ahead, own);
    if (wait !== undefined) job.step({ kind: 'deferred', wait });
    else if (!reservesCpuOrMemory(job.record)) job.step({ kind: 'admitted', place: undefined });
    // One booking for each user in a pass lets users take turns. A new kernel causes another pass.
    else if (!own.some(({ machine }) => machine.phase.kind === 'creating')) this.#place(job);
  }

  #place(job: JobRunner): void {
    const { loop, hosts } = this.#controlPlane;
    const place = this.#room.placeFor(job.machine);
    if (place !== undefined) {
      job.step({ kind: 'admitted', place });
      this.#room.book(job.machine);
      return;
    }
    const cause = this.#room.hasHosts ? 'room' : 'host';
    const { gpus, memoryMb, cpus = gpus === 0 && memoryMb ? 1 : undefined } = job.record;
    job.step({ kind: 'deferred', wait: { cause, detail: cpuAndMemoryText({ cpus, memoryMb }) } });
    const { state } = loop.core;
    if (state.config.fixed || state.pending.length > 0 || job.record.background) return;
    const known = hosts.all().flatMap((host) => machineSpecOf(host) ?? []);
    const mayFit =
      known.length === 0 || known.some((machine) => jobFitsOnMachine(machine, job.record));
    if (mayFit && mayProvision(state)) loop.post({ kind: 'host-offered' });
  }

  #obstacleOf(
    { record }: JobRunner,
    ahead: readonly JobRunner[],
    own: readonly JobRunner[],
  ): JobWaitReason | undefined {
    const { limits, quotas } = this.#controlPlane;
    const { user, gpus } = record;
    if (areJobsDisabledFor(limits, record)) return { cause: 'switched-off' };
    if (!this.#disks.canStore) return { cause: 'not-stored' };
    if (this.#lacksWorkspace(record)) return { cause: 'workspace-full' };
    // A job in the scheduler's queue has a process, and perhaps booked room, so only a few get
    // there. That queue keeps order only among requests for the same number of GPUs.
    const booksWhileWaiting = gpus > 0 && reservesCpuOrMemory(record);
    const isInTheWay = ({ record: earlier, machine }: JobRunner): boolean =>
      earlier.gpus !== gpus || (machine.phase.kind === 'queued' && !machine.failures);
    if (ahead.length >= (booksWhileWaiting ? 1 : limits.jobsInLine) || ahead.some(isInTheWay))
      return { cause: 'earlier-jobs' };
    if (record.extensionServer) return undefined;
    const usage = quotas.usageOf(user.id);
    const isUnderWay = (job: JobRunner): boolean =>
      job.machine.phase.kind !== 'queued' && !jobRoleRulesOf(job.record).isInteractive;
    if (usage.kernels.most > 0 && !jobRoleRulesOf(record).isInteractive && own.some(isUnderWay)) {
      const { used, most } = usage.kernels;
      const coming = own.filter(({ machine }) => machine.phase.kind === 'creating').length;
      const detail = `you have ${used + coming} of ${most} kernels, and jobs leave the last ${SPARE_KERNELS} to notebooks and terminals.`;
      if (used + coming + SPARE_KERNELS >= most) return { cause: 'quota', detail };
    }
    const refusal = quotas.whyNot(user.id, resourcesOfGpus(gpus).gpuMillis, true);
    if (refusal !== '') return { cause: 'quota', detail: refusal };
    const running = own.filter((job) => mayBeRunning(job.machine) && !job.record.background);
    const taken = running.reduce((sum, job) => sum + job.record.gpus, 0);
    if (booksWhileWaiting && usage.gpus.most > 0 && taken + gpus > usage.gpus.most)
      return { cause: 'quota', detail: `your jobs hold ${taken} of ${usage.gpus.most} GPUs.` };
    try {
      quotas.admit({
        userId: user.id,
        need: resourcesOfGpus(jobKernelStartGpus(this.#controlPlane, record)),
      });
      return undefined;
    } catch (error) {
      return { cause: 'quota', detail: errorText(error) };
    }
  }
}
