/**
 * What an idle kernel's process keeps of a host's GPUs. Once CUDA has started in a process, the
 * process can only use the same cards again.
 *
 * - `resident`: its memory is on the cards, and it can be parked or restarted to free them.
 * - `parked`: its GPU state is in host memory, and the cards are free.
 * - `stuck`: it can be neither parked nor restarted, so nobody else gets the cards.
 */
export interface KeptCards {
  readonly state: 'resident' | 'parked' | 'stuck';
  /** in the order in which the process sees them */
  readonly cards: readonly number[];
  /** GPU memory on all its cards, contexts included; a parked process has it in host memory */
  readonly keptMb: number;
  /** the driver can park the process, and nothing in it forbids that */
  readonly canPark: boolean;
  /** a new process that loads the saved state would lose nothing */
  readonly canRestart: boolean;
}

/** The work that a host did to start a cell, for reports. */
export interface CardWork {
  /** `restored` from host memory, or `rebuilt` from saved state after its process gave way */
  readonly process: 'kept' | 'restored' | 'rebuilt';
  /** other kernels' processes that were parked or restarted to free the cell's cards */
  readonly parkings: number;
  readonly restarts: number;
}

/** A process's GPU memory use, and whether it can be parked or restarted. */
export interface ProcessFacts extends Pick<KeptCards, 'canPark' | 'canRestart'> {
  /** tensors and caches on all its cards, without the contexts */
  readonly usedMb: number;
}
