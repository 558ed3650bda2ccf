import { isBackedOff } from '../../../core/hosts/start-failures.ts';
import { pluralize } from '../../../core/number-text.ts';
import { hasGpuType } from '../../../core/state/gpu-type-matching.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import type { LiveHost } from '../control/hosts/host-registry.ts';
import { gpuListOf, type HostGpuSpecs } from '../control/hosts/host-type.ts';
import { type JobRoleFields, jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord } from './job-record.ts';
import type { JobPlacement, JobState } from './state.ts';

/**
 * Shares the hosts' measured cores and memory among jobs. The scheduler's own vectors cannot do
 * that: they are nominal, and a suspended job gives them back although it keeps its memory.
 */

/** The part of a host that default requests add up to. The rest is left to notebooks. */
const DEFAULT_SHARE = 0.5;
/** Sums of fractional cores are not exact. */
const ROUNDING = 1e-6;

export interface CpuAndMemory {
  readonly cpus: number;
  readonly memoryMb: number;
}

type Machine = CpuAndMemory & {
  readonly gpus: number;
  readonly gpuList?: HostGpuSpecs | undefined;
};
type Asked = JobRoleFields & Pick<JobRecord, 'cpus' | 'memoryMb' | 'gpuType'>;

export function machineSpecOf(host: LiveHost | undefined): Machine | undefined {
  if (host?.hello === undefined) return undefined;
  const { gpus, cpuMillis, memoryMb, machine } = host.hello;
  const real = gpuListOf(host.hello);
  const gpuList = real && { ...real, gpuLabel: host.gpuLabel };
  return { gpus, gpuList, cpus: cpuMillis / 1000, memoryMb, ...machine };
}

/** What a job requests of a machine, with the defaults filled in. */
export function jobResourcesOn(machine: Machine, { gpus, cpus, memoryMb }: Asked): CpuAndMemory {
  const part = gpus > 0 ? gpus / Math.max(gpus, machine.gpus) : (cpus ?? 1) / machine.cpus;
  return {
    cpus: cpus ?? (gpus > 0 ? Math.ceil(DEFAULT_SHARE * part * machine.cpus) : 1),
    memoryMb: memoryMb ?? Math.floor(DEFAULT_SHARE * part * machine.memoryMb),
  };
}

/**
 * Whether even the job's default request must be free. GPUs already limit the jobs that have them,
 * and must not stand idle behind a sweep that needs none.
 */
function booksDefaults(job: Asked): boolean {
  return job.gpus === 0 && !jobRoleRulesOf(job).isInteractive;
}

export function reservesCpuOrMemory(job: Asked): boolean {
  return booksDefaults(job) || job.cpus !== undefined || job.memoryMb !== undefined;
}

function bookingOn(machine: Machine, job: Asked): CpuAndMemory {
  if (booksDefaults(job)) return jobResourcesOn(machine, job);
  return { cpus: job.cpus ?? 0, memoryMb: job.memoryMb ?? 0 };
}

export function hasGpusFor({ gpus, gpuList }: Machine, job: Asked): boolean {
  if (job.gpus > gpus) return false;
  if (!job.gpuType) return true;
  // Only the scheduler knows the configured types of simulated GPUs.
  return gpuList === undefined ? gpus > 0 : hasGpuType(gpuList, job.gpuType, job.gpus * 1000, true);
}

export function jobFitsOnMachine(
  machine: Machine,
  job: Asked,
  free: CpuAndMemory = machine,
): boolean {
  const { cpus, memoryMb } = bookingOn(machine, job);
  return hasGpusFor(machine, job) && cpus <= free.cpus + ROUNDING && memoryMb <= free.memoryMb;
}

export function cpuAndMemoryText({ cpus, memoryMb }: Pick<Asked, 'cpus' | 'memoryMb'>): string {
  const parts = [cpus && pluralize(cpus, 'core'), memoryMb && `${memoryMb} MB of memory`];
  return parts.filter(Boolean).join(' and ') || 'a core and its memory';
}

interface HostRoom extends JobPlacement {
  readonly machine: Machine;
  readonly idleGpus: number;
  readonly free: { cpus: number; memoryMb: number };
  /** the sum of its jobs' shares of the host, each by its scarcer resource */
  load: number;
  reservedFor?: JobState;
}

/** The free cores and memory of the hosts that take new work, at one moment. */
export class FreeHostCapacity {
  readonly #hosts: HostRoom[] = [];
  readonly #loadByUser = new Map<string, number>();

  constructor({ hosts, loop }: ControlPlane, jobs: readonly JobState[]) {
    const { state } = loop.core;
    for (const number of state.up) {
      const [host, live] = [state.hosts[number]!, hosts.byNumber(number)];
      const machine = machineSpecOf(live);
      if (!machine || host.isSuspect || isBackedOff(state, host, { replicaCount: 1 })) continue;
      const idleGpus = host.idle.gpuMillis / 1000;
      this.#hosts.push({ id: live!.id, number, machine, idleGpus, free: { ...machine }, load: 0 });
    }
    for (const job of jobs) this.book(job);
  }

  get hasHosts(): boolean {
    return this.#hosts.length > 0;
  }

  book({ record, place }: JobState): void {
    const host = this.#hosts.find(({ id }) => id === (record.host || place?.id));
    if (host === undefined) return;
    const { machine, free } = host;
    const booked = bookingOn(machine, record);
    free.cpus -= booked.cpus;
    free.memoryMb -= booked.memoryMb;
    const shareOf = ({ cpus, memoryMb }: CpuAndMemory): number =>
      Math.max(cpus / machine.cpus, memoryMb / machine.memoryMb);
    host.load += shareOf(jobResourcesOn(machine, record));
    this.#loadByUser.set(record.user.id, this.loadOf(record.user.id) + shareOf(booked));
  }

  /** How many hosts' worth of cores or memory the user's jobs have booked. */
  loadOf(user: string): number {
    return this.#loadByUser.get(user) ?? 0;
  }

  /** Keeps other jobs from booking the emptiest host that could hold this one. */
  reserve(job: JobState): void {
    const able = this.#hosts.filter(({ machine }) => jobFitsOnMachine(machine, job.record));
    const [host] = able.sort((a, b) => a.load - b.load);
    if (host !== undefined) host.reservedFor = job;
  }

  /** The emptiest host with room, preferably with idle GPUs and not where the job has just failed. */
  placeFor(job: JobState): JobPlacement | undefined {
    const [best] = this.#withRoom(job).sort(
      (a, b) => drawbackOf(a, job) - drawbackOf(b, job) || a.load - b.load,
    );
    return best && { id: best.id, number: best.number };
  }

  /** Whether the job's host takes no work any more, or lacks GPUs that a host with room has. */
  hasBetterPlace(job: JobState): boolean {
    const own = this.#hosts.find(({ number }) => number === job.place?.number);
    if (own === undefined) return true;
    const lacksGpus = own.idleGpus < job.record.gpus;
    return lacksGpus && this.#withRoom(job).some((host) => drawbackOf(host, job) === 0);
  }

  #withRoom(job: JobState): HostRoom[] {
    return this.#hosts.filter(
      ({ machine, free, reservedFor = job }) =>
        reservedFor === job && jobFitsOnMachine(machine, job.record, free),
    );
  }
}

function drawbackOf({ id, idleGpus }: HostRoom, { record, failures }: JobState): number {
  return 2 * Number(id === failures?.host) + Number(idleGpus < record.gpus);
}
