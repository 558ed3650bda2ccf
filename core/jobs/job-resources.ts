import type { HostType } from '../config/options.ts';
import { hasGpuType } from '../state/gpu-type-matching.ts';

/**
 * The cores and memory that a job of `nbos run` needs. They are booked against a host's measured
 * size, and not in the scheduler's resource vectors: those hold nominal sizes, and a suspended job
 * releases its part of them although its process keeps its memory.
 */

/** Jobs that use all GPUs of a host request this fraction of its cores and memory by default. */
const DEFAULT_SHARE = 0.5;
/** Sums of fractional cores are not exact. */
const ROUNDING = 1e-6;

export interface CpuAndMemory {
  readonly cpus: number;
  readonly memoryMb: number;
}

export interface JobMachine extends CpuAndMemory {
  readonly gpus: number;
  /** undefined for simulated GPUs */
  readonly gpuList?:
    | Pick<HostType, 'gpuType' | 'gpuModels' | 'gpuSizesMb' | 'gpuLabel'>
    | undefined;
}

export interface JobResourceRequest {
  readonly gpus: number;
  readonly gpuType?: string | undefined;
  readonly cpus?: number | undefined;
  readonly memoryMb?: number | undefined;
}

/** The properties of a job that decide when and where it starts. */
export interface JobTerms extends JobResourceRequest {
  /** true for a job such as a terminal, which may overtake others and books only what it requests */
  readonly isInteractive: boolean;
  readonly background: boolean;
  readonly kind: string;
  readonly environment: string;
}

/** What a job requests of a machine, with the defaults filled in. */
export function jobResourcesOn(machine: JobMachine, request: JobResourceRequest): CpuAndMemory {
  const { gpus, cpus, memoryMb } = request;
  const part = gpus > 0 ? gpus / Math.max(gpus, machine.gpus) : (cpus ?? 1) / machine.cpus;
  return {
    cpus: cpus ?? (gpus > 0 ? Math.ceil(DEFAULT_SHARE * part * machine.cpus) : 1),
    memoryMb: memoryMb ?? Math.floor(DEFAULT_SHARE * part * machine.memoryMb),
  };
}

/**
 * Whether the job books cores and memory even if it requests none. Only jobs without GPUs do. The
 * number of GPUs already limits the other jobs, and a GPU should not stay idle for lack of cores.
 */
function booksDefaults({ gpus, isInteractive }: JobTerms): boolean {
  return gpus === 0 && !isInteractive;
}

export function reservesCpuOrMemory(job: JobTerms): boolean {
  return booksDefaults(job) || job.cpus !== undefined || job.memoryMb !== undefined;
}

export function jobBookingOn(machine: JobMachine, job: JobTerms): CpuAndMemory {
  if (booksDefaults(job)) return jobResourcesOn(machine, job);
  return { cpus: job.cpus ?? 0, memoryMb: job.memoryMb ?? 0 };
}

export function hasGpusFor({ gpus, gpuList }: JobMachine, job: JobResourceRequest): boolean {
  if (job.gpus > gpus) return false;
  if (!job.gpuType) return true;
  // Only the scheduler knows the configured types of simulated GPUs.
  return gpuList === undefined ? gpus > 0 : hasGpuType(gpuList, job.gpuType, job.gpus * 1000, true);
}

export function jobFitsOnMachine(
  machine: JobMachine,
  job: JobTerms,
  free: CpuAndMemory = machine,
): boolean {
  const { cpus, memoryMb } = jobBookingOn(machine, job);
  return hasGpusFor(machine, job) && cpus <= free.cpus + ROUNDING && memoryMb <= free.memoryMb;
}
