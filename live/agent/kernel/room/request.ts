/** An allocation that has failed. */
export interface RoomRequest {
  /** its size; 0 for a CUDA context */
  readonly mb: number;
  /** free memory that is wanted on top, because the allocation has failed although it seemed to fit */
  readonly extraMb?: number;
  readonly signal: AbortSignal;
}

/** Frees memory on the kernel's GPU. False if it cannot. */
export type MakeGpuRoom = (request: RoomRequest) => Promise<boolean>;
