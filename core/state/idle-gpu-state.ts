/**
 * What an idle kernel's process keeps of a host's GPUs. Once CUDA has started in a process, the
 * process can only use the same GPUs again.
 *
 * - `resident`: its memory is on the GPUs, and it can be parked or restarted to free them.
 * - `parked`: its GPU state is in host memory, and the GPUs are free.
 * - `stuck`: it can be neither parked nor restarted, so nobody else gets the GPUs.
 */
export interface IdleGpuState {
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
  /** the part of `keptMb` that is a library's cache, which the idle process can empty */
  readonly cacheMb?: number | undefined;
  /** its size before it gave memory to a neighbour, which its next cells may take back */
  readonly owedMb?: number | undefined;
  /** set if only child processes have started CUDA, so that a new process would load nothing */
  readonly isInChildren?: true | undefined;
  /** how much its user would lose if it were ended; processes with a higher level are ended last */
  readonly keepLevel?: number | undefined;
  /** the kernel's highest memory on one GPU, with its CUDA context. No present rule uses it. */
  readonly peakMb?: number | undefined;
  /** the share of a GPU's time that the kernel's cells were last measured to use, from 0 to 1 */
  readonly load?: number | undefined;
  /** set while threads or children of the process compute on its GPUs outside a cell */
  readonly isWorking?: true | undefined;
}

/** The memory that the notebook's next cell takes on one GPU, in this process or in a new one. */
export function neededMbOf({
  keptMb,
  cards,
  cacheMb = 0,
  owedMb = 0,
  isInChildren,
}: Omit<IdleGpuState, 'state'>): number {
  return isInChildren
    ? 0
    : Math.ceil(Math.max(owedMb, keptMb - cacheMb) / Math.max(1, cards.length));
}

/** The work that a host did to start a cell, for reports. */
export interface GpuHandoverReport {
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
  /** further parkings that kept the GPU's reserve free while the cell ran, and did not delay it */
  readonly reserveParkings?: number;
  /** number of other kernels' processes that were restarted to make room for the cell */
  readonly restarts: number;
}

/** A process's GPU memory use, and whether it can be parked or restarted. */
export interface ProcessEvictionInfo
  extends Pick<IdleGpuState, 'canPark' | 'canRestart' | 'cacheMb' | 'owedMb' | 'peakMb'> {
  /** memory of the process's tensors and caches on all its GPUs, excluding CUDA contexts */
  readonly usedMb: number;
}
