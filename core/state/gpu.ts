/** The memory of one GPU. */
export interface GpuMemory {
  /** 0 if unknown */
  memoryMb: number;
  /** the memory that programs outside NotebookOS hold */
  outsideMb: number;
  /**
   * true if cells must not share the GPU, because of its compute mode, or because the driver does
   * not report memory by process
   */
  isExclusive: boolean;
  /** the smallest CUDA context that its host has measured, if any */
  contextMb?: number | undefined;
}

/** The scheduler's record of a GPU that cells can share. Plain data. */
export interface SharedGpuRecord extends GpuMemory {
  /** the number of cells that share it now; while there are any, it counts as one allocated GPU */
  cells: number;
}

export function newGpu(memoryMb: number): SharedGpuRecord {
  return { memoryMb, outsideMb: 0, isExclusive: false, cells: 0 };
}

export function isShareable(gpu: GpuMemory | undefined): boolean {
  return gpu !== undefined && gpu.memoryMb > 0 && !gpu.isExclusive;
}

/** The memory that a cell gets on a GPU that it shares, whatever its process holds there. */
export interface MemoryClaim {
  /** promised to the process, with its CUDA context; 0 if it is not known to be about to take any */
  readonly needMb: number;
  /** room beyond that. Idle neighbours give way for it, but none is ended and no cell waits. */
  readonly spareMb: number;
  /** how long the promise lasts; absent: as long as the cell */
  readonly forMs?: number;
  /** for a host's agent: ids of the kernels that give way first, if the policy has its own order */
  readonly givingWay?: readonly string[];
  /** for a host's agent: the scheduler queues the cell if an allocation has to wait */
  readonly mayQueue?: true;
  /** for a host's agent: the policy may read the cell's load, which no built-in one does */
  readonly measuresLoad?: true;
}

/**
 * Why a cell is run again: it `failed` after using CUDA, or it is known to have `lacked-memory`.
 * Either way it gets a turn with all of a GPU.
 */
export type RerunCause = 'failed' | 'lacked-memory';

/**
 * - `unbound`: CUDA is not known to have started; `cards` lists the GPUs of the latest lease
 * - `ended`: it was ended to free memory, so its successor must load the saved state
 * - `resident`: its memory is on its GPUs
 * - `stuck`: resident, and its host reports that it can be neither parked nor restarted
 * - `parked`: its GPU state is in host memory
 */
export type GpuProcessState = 'unbound' | 'ended' | 'resident' | 'stuck' | 'parked';

/** A kernel's process that uses GPUs, and keeps their memory between cells. */
export interface GpuProcess {
  state: GpuProcessState;
  /** the process's GPUs, in the order in which it sees them */
  cards: readonly number[];
  /** a cell is in progress in the process, which therefore must not be ended */
  isBusy: boolean;
  /** what it books while its cell runs on a shared GPU; see `bookingOf` */
  claim: MemoryClaim | undefined;
  /** the process's memory on all its GPUs, including CUDA contexts */
  keptMb: number;
  /** see `IdleGpuState` */
  cacheMb?: number | undefined;
  keepLevel?: number | undefined;
  canPark: boolean;
  canRestart: boolean;
  /**
   * sequence number, per host, of the process's latest use of GPUs; the process with the lowest
   * number has been idle longest
   */
  turn: number;
}

export function isOnGpu({ state }: GpuProcess): boolean {
  return state === 'resident' || state === 'stuck';
}

/** Whether CUDA has started in the process, which binds the process to its GPUs. */
export function hasCudaStarted(proc: GpuProcess | undefined): boolean {
  return proc !== undefined && proc.state !== 'unbound' && proc.state !== 'ended';
}

/**
 * The scheduler's record of a replica's process that has used GPUs. The scheduler predicts what the
 * host's agent will do, and the agent's heartbeats correct the record. Plain data.
 */
export interface TrackedProcess extends GpuProcess {
  readonly container: number;
  readonly session: number;
  /** the ids of the process's GPUs (`cards`), as a bit set */
  devices: number;
  /**
   * bit set of the GPUs that no cell has leased, but that count as allocated because this process
   * occupies them and cannot free them now
   */
  held: number;
  /**
   * when the saving of its latest GPU cell's result presumably began, or will; -1 or absent if
   * unknown
   */
  savingAt?: number;
  /** when its latest finished GPU cell ended; -1 during a GPU cell; absent in older snapshots */
  usedAt?: number;
  /** how long that cell ran */
  ranMs?: number;
  /** see `IdleGpuState` */
  isWorking?: true | undefined;
  /** thousandths of a GPU that its work on a shared GPU now adds to its user's usage */
  charged?: number;
  /** when it was last sent the effect `vacate-gpu` */
  askedToLeaveAt?: number;
  /** when its running cell started or resumed on a shared GPU */
  claimedAt?: number | undefined;
  /** when a report last showed its memory growing */
  grewAt?: number | undefined;
}

/** How full a host is of notebooks in use. */
export interface HostCrowding {
  /** the process of median size */
  readonly typical: TrackedProcess;
  /** the most memory that any one GPU has uncommitted */
  readonly freeMb: number;
  /** what the notebooks in use leave of the GPUs and of the memory for parking */
  readonly spareMb: number;
  /** the time between two newcomers that each push a notebook out */
  readonly turnMs: number;
  /** when the first of those notebooks stops counting as in use */
  readonly thinsAt: number;
}

/** Ids in a bit set of devices. */
export function deviceIdsInBits(bits: number): number[] {
  const devices: number[] = [];
  for (let rest = bits; rest !== 0; rest &= rest - 1) devices.push(31 - Math.clz32(rest & -rest));
  return devices;
}

/** The first `count` of these devices, as a bit set. */
export function deviceBitsOf(devices: readonly number[], count = devices.length): number {
  let bits = 0;
  for (let at = 0; at < count && at < devices.length; at++) bits |= 1 << devices[at]!;
  return bits;
}

/** Finds the host's record of the GPU-using process in this container, if there is one. */
export function processInContainer(
  { processes }: { readonly processes: readonly TrackedProcess[] },
  container: number,
): TrackedProcess | undefined {
  for (let at = 0; at < processes.length; at++)
    if (processes[at]!.container === container) return processes[at];
  return undefined;
}

/** A host's GPUs and the kernel processes on them. */
export interface HostGpusAndProcesses<P = GpuProcess> {
  readonly gpus: readonly GpuMemory[];
  readonly processes: readonly P[];
}

/** The memory of a GPU that a process should find, including what it holds there. */
export interface GpuMemoryDemand {
  /** idle neighbours are trimmed and parked for this much */
  readonly wantedMb: number;
  /** idle neighbours are ended for this much, and running ones are waited for */
  readonly neededMb: number;
  /** the cell waits for this much even where idle neighbours that cannot give way have it */
  readonly minMb: number;
}
