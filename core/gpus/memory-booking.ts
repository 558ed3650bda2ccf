import {
  type GpuMemory,
  type GpuProcess,
  type HostGpusAndProcesses,
  isOnGpu,
  type MemoryClaim,
} from '../state/gpu.ts';

/** What a process books of a shared GPU. The scheduler, agents and the simulator all use this. */

/** A running process books this part of its memory on top, for its small changes of size. */
const MARGIN_SHARE = 0.05;
/** With less free memory than this, a process cannot start CUDA and do anything with it. */
const MIN_CONTEXT_MB = 256;
/** The GPU memory that a typical CUDA context needs. */
export const CUDA_CONTEXT_MB = 512;
/**
 * The driver allocates up to this much GPU memory without asking the agent for room, for example
 * when a CUDA kernel is first launched.
 */
export const DRIVER_RESERVE_MB = CUDA_CONTEXT_MB;
/** A GPU refuses allocations while its driver still shows up to this much as free. */
export const UNALLOCATABLE_GPU_MB = 128;
/** A failed allocation waits for neighbours' cells until they have run for this long. */
export const NEIGHBOUR_CELL_WAIT_MS = 10_000;

/** The memory that a process needs to start CUDA on the GPU. */
export function cudaContextMbOf({ contextMb = 0 }: Pick<GpuMemory, 'contextMb'>): number {
  return Math.max(MIN_CONTEXT_MB, contextMb);
}

export function withMarginMb(mb: number): number {
  return Math.ceil(mb * (1 + MARGIN_SHARE));
}

/** The memory that is still promised to a cell that got its claim `ageMs` ago. */
export function stillPromisedMb({ needMb, forMs = Infinity }: MemoryClaim, ageMs: number): number {
  return ageMs < forMs ? needMb : 0;
}

/** A running process books what it holds with a margin, or what it is promised if that is more. */
export function memoryBookingOf(claim: MemoryClaim, ageMs: number, heldMb: number): MemoryClaim {
  // In this order of fields, V8 does not share the hidden class with claims of Infinity, which
  // would slow a simulated class by a sixth.
  return { spareMb: 0, needMb: Math.max(stillPromisedMb(claim, ageMs), withMarginMb(heldMb)) };
}

/** Whether the process has memory on the GPU, or a running cell that may put some there. */
export function occupiesGpu(proc: GpuProcess, gpu: number): boolean {
  return (isOnGpu(proc) || proc.claim !== undefined) && proc.cards.includes(gpu);
}

/** The memory that the process uses or was promised on each GPU that it occupies. */
export function occupiedMb({ keptMb, cards, claim }: GpuProcess): number {
  return Math.max(Math.ceil(keptMb / cards.length), claim?.needMb ?? 0);
}

/**
 * The GPU's memory that the process `own` can use without taking any from other processes. A host
 * caps a shared cell at this amount. It is negative if the promises exceed the GPU's size.
 */
export function availableGpuMb(
  { gpus, processes }: HostGpusAndProcesses,
  gpu: number,
  own?: GpuProcess,
): number {
  let mb = gpus[gpu]!.memoryMb - gpus[gpu]!.outsideMb;
  for (const other of processes)
    if (other !== own && occupiesGpu(other, gpu)) mb -= occupiedMb(other);
  return mb;
}
