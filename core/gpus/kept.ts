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
  /** ids of the process's GPUs, in the order in which the process sees them */
  readonly cards: readonly number[];
  /**
   * the process's memory on all its GPUs, CUDA contexts included; in the state `parked`, this much
   * is held in host memory instead
   */
  readonly keptMb: number;
  /** true if both the GPU driver and the process allow moving its GPU state to host memory */
  readonly canPark: boolean;
  /**
   * true if the process can be replaced by a new one that loads the saved variables, without any
   * loss
   */
  readonly canRestart: boolean;
  /** the kernel's highest memory on one GPU, with its CUDA context; only shared GPUs need it */
  readonly peakMb?: number | undefined;
  /** set while threads or children of the process compute on its GPUs outside a cell */
  readonly isWorking?: true | undefined;
}

export function peakMbOf({ peakMb = 0, keptMb, cards }: KeptGpus): number {
  return Math.max(peakMb, Math.ceil(keptMb / Math.max(1, cards.length)));
}

/** The work that a host did to start a cell, for reports. */
export interface GpuWork {
  /**
   * whether the cell's process `kept` its GPUs, was `restored` from host memory, or was `rebuilt`
   * from saved state
   */
  readonly process: 'kept' | 'restored' | 'rebuilt';
  /**
   * number of other kernels' processes whose GPU state was moved to host memory to free the cell's
   * GPUs
   */
  readonly parkings: number;
  /** number of other kernels' processes that were restarted to make room for the cell */
  readonly restarts: number;
}

/** A process's GPU memory use, and whether it can be parked or restarted. */
export interface ProcessFacts extends Pick<KeptGpus, 'canPark' | 'canRestart' | 'peakMb'> {
  /** memory of the process's tensors and caches on all its GPUs, excluding CUDA contexts */
  readonly usedMb: number;
}
