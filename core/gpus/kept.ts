/**
 * What an idle kernel's process keeps of a host's GPUs. Once CUDA has started in a process, the
 * process can only use the same GPUs again.
 *
 * - `resident`: its memory is on the GPUs, and it can be parked or restarted to free them.
 * - `parked`: its GPU state is in host memory, and the GPUs are free.
 * - `stuck`: it can be neither parked nor restarted, so nobody else gets the GPUs.
 */
export interface KeptGpus {
  readonly state: 'resident' | 'parked' | 'stuck';
  /** in the order in which the process sees them */
  readonly cards: readonly number[];
  /** memory on all its GPUs, contexts included; a parked process has it in host memory */
  readonly keptMb: number;
  /** the driver can park the process, and nothing in it forbids that */
  readonly canPark: boolean;
  /** a new process that loads the saved state would lose nothing */
  readonly canRestart: boolean;
}

/** The work that a host did to start a cell, for reports. */
export interface GpuWork {
  /** `restored` from host memory, or `rebuilt` from saved state after its process gave way */
  readonly process: 'kept' | 'restored' | 'rebuilt';
  /** other kernels' processes that were parked or restarted to free the cell's GPUs */
  readonly parkings: number;
  readonly restarts: number;
}

/** A process's GPU memory use, and whether it can be parked or restarted. */
export interface ProcessFacts extends Pick<KeptGpus, 'canPark' | 'canRestart'> {
  /** tensors and caches on all its GPUs, without the contexts */
  readonly usedMb: number;
}
