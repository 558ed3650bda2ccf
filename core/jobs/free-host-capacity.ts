import { isBackedOff } from '../hosts/start-failures.ts';
import {
  type CpuAndMemory,
  type JobMachine,
  jobBookingOn,
  jobFitsOnMachine,
  jobResourcesOn,
} from './job-resources.ts';
import type { JobSite, OpenJob } from './open-job.ts';

interface HostRoom {
  readonly id: number;
  readonly machine: JobMachine;
  readonly idleGpus: number;
  readonly free: { cpus: number; memoryMb: number };
  /** the sum over its jobs of the larger of two fractions: of the host's cores, and of its memory */
  load: number;
  reservedFor?: OpenJob;
}

/** The free cores and memory of the hosts that take new work, at one moment. */
export class FreeHostCapacity {
  readonly #hosts = new Map<number | undefined, HostRoom>();
  readonly #loadByUser = new Map<string, number>();

  constructor(site: Pick<JobSite<OpenJob>, 'state' | 'machineOf'>, jobs: readonly OpenJob[]) {
    const { state } = site;
    for (const id of state.up) {
      const [host, machine] = [state.hosts[id]!, site.machineOf(id)];
      if (!machine || host.isSuspect || isBackedOff(state, host, { replicaCount: 1 })) continue;
      const idleGpus = host.idle.gpuMillis / 1000;
      this.#hosts.set(id, { id, machine, idleGpus, free: { ...machine }, load: 0 });
    }
    for (const job of jobs) this.book(job);
  }

  get hasHosts(): boolean {
    return this.#hosts.size > 0;
  }

  book(job: OpenJob): void {
    const host = this.#hosts.get(job.host);
    if (host === undefined) return;
    const { machine, free } = host;
    const booked = jobBookingOn(machine, job.terms);
    free.cpus -= booked.cpus;
    free.memoryMb -= booked.memoryMb;
    const shareOf = ({ cpus, memoryMb }: CpuAndMemory): number =>
      Math.max(cpus / machine.cpus, memoryMb / machine.memoryMb);
    host.load += shareOf(jobResourcesOn(machine, job.terms));
    this.#loadByUser.set(job.user, this.loadOf(job.user) + shareOf(booked));
  }

  /** How many hosts' worth of cores or memory the user's jobs have booked. */
  loadOf(user: string): number {
    return this.#loadByUser.get(user) ?? 0;
  }

  /** Keeps other jobs from booking the emptiest host that could hold this one. */
  reserve(job: OpenJob): void {
    const able = [...this.#hosts.values()].filter(({ machine }) =>
      jobFitsOnMachine(machine, job.terms),
    );
    const [host] = able.sort((a, b) => a.load - b.load);
    if (host !== undefined) host.reservedFor = job;
  }

  /** The emptiest host with room, preferably with idle GPUs and not where the job has just failed. */
  hostFor(job: OpenJob): number | undefined {
    const [best] = this.#withRoom(job).sort(
      (a, b) => drawbackOf(a, job) - drawbackOf(b, job) || a.load - b.load,
    );
    return best?.id;
  }

  /** Whether the job should move: its host takes no more work, or only another has idle GPUs. */
  hasBetterHost(job: OpenJob): boolean {
    const own = this.#hosts.get(job.host);
    if (own === undefined) return true;
    const lacksGpus = own.idleGpus < job.terms.gpus;
    return lacksGpus && this.#withRoom(job).some((host) => drawbackOf(host, job) === 0);
  }

  #withRoom(job: OpenJob): HostRoom[] {
    return [...this.#hosts.values()].filter(
      ({ machine, free, reservedFor = job }) =>
        reservedFor === job && jobFitsOnMachine(machine, job.terms, free),
    );
  }
}

function drawbackOf({ id, idleGpus }: HostRoom, { terms, failedOn }: OpenJob): number {
  return 2 * Number(id === failedOn) + Number(idleGpus < terms.gpus);
}
