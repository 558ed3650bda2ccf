/** An allocation that has failed. */
export interface RoomRequest {
  /** its size; 0 for a CUDA context */
  readonly mb: number;
  /** free memory that is wanted on top, because the allocation has failed although it seemed to fit */
  readonly extraMb?: number;
  readonly signal: AbortSignal;
}

/** The memory that other kernels hold on a kernel's GPU. */
export interface Neighbours {
  /** the memory that idle kernels would give up for an allocation */
  readonly idleMb: number;
  /** the memory that the other kernels would keep */
  readonly busyMb: number;
}

/** The services that the agent offers to the libcuda.so.1 stand-in in a kernel's processes. */
export interface GpuRoom {
  /** Whether kernels may load the stand-in. This turns true when the host's trial has passed. */
  isProven(): boolean;
  /** Frees memory on the kernel's GPU. False if it cannot. */
  make(request: RoomRequest): Promise<boolean>;
  /** Call when the kernel's code reads the free memory, which then includes `idleMb`. */
  neighbours(): Promise<Neighbours>;
  /** All memory that other kernels hold on the kernel's GPU. */
  neighboursHeldMb(): Promise<number>;
}
