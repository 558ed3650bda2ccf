/** An allocation that has failed. */
export interface GpuMemoryRequest {
  /** its size; 0 for a CUDA context */
  readonly mb: number;
  /** free memory that is wanted on top, because the allocation has failed although it seemed to fit */
  readonly extraMb?: number;
  readonly signal: AbortSignal;
}

/** The memory that other kernels hold on a kernel's GPU. */
export interface NeighbourGpuMemory {
  /** the memory that idle kernels would give up for an allocation */
  readonly idleMb: number;
  /** the memory that the other kernels would keep */
  readonly busyMb: number;
}

/** The services that the agent offers to the libcuda.so.1 stand-in in a kernel's processes. */
export interface GpuMemoryService {
  /** Whether kernels may load the stand-in. This turns true when the host's trial has passed. */
  isProven(): boolean;
  /** Frees memory on the kernel's GPU. False if it cannot. */
  make(request: GpuMemoryRequest): Promise<boolean>;
  /** Call when the kernel's code reads the free memory, which then includes `idleMb`. */
  neighbours(): Promise<NeighbourGpuMemory>;
  /** All memory that other kernels hold on the kernel's GPU. */
  neighboursHeldMb(): Promise<number>;
}
