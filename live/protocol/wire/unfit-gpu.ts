/**
 * Why a GPU should not get new cells.
 * - dead: nothing can run on it, and running cells are already lost.
 * - doubtful: the driver advises against it or does not answer. Running cells may finish.
 * - foreign: a program other than our kernels holds its memory.
 */
export type UnfitGpuCause = 'dead' | 'doubtful' | 'foreign';

/** A GPU that should get no new cells, because its host's agent found it faulty or occupied. */
export interface UnfitGpu {
  /** The host's number for the GPU. The gateway may use a different one. */
  readonly gpu: number;
  readonly cause: UnfitGpuCause;
  /** Why the GPU is excluded, as text for users that follows "GPU 3 is out of use: ". */
  readonly reason: string;
  /** Cells that currently hold the GPU. */
  readonly cells: readonly { readonly kernel: string; readonly cell: number }[];
}
