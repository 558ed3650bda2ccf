import type { GpuProcess, MemoryClaim } from '../../../../core/state/gpu.ts';

/** A cell's lease on GPUs of this host. */
export interface GpuLeaseRecord {
  readonly kernel: string;
  readonly cell: number;
  /** the device ids that the scheduler assigned */
  readonly allocated: readonly number[];
  /** the devices actually leased, in the order in which the process sees them */
  readonly devices: readonly number[];
  /** True if the cell has a claim or only a fraction of a GPU, so that others may use it too. */
  readonly shared: boolean;
  /** memory that the cell needs of each device, MB */
  readonly vramMb: number;
  readonly claim?: MemoryClaim | undefined;
  /** when the cell started or resumed, by `performance.now()` */
  readonly at: number;
  /** room that neighbours are making, or have just made, for an allocation that failed */
  room?: { readonly needMb: number; readonly until: number };
  /** set when the cell first reads the free memory */
  shown?: NeighbourMemoryView | undefined;
}

/** How a cell is shown the memory of its neighbours. Both maps are by kernel. */
export interface NeighbourMemoryView {
  /** The neighbours that count as idle, and the memory that each would keep all the same. */
  readonly idleKeepsMb: ReadonlyMap<string, number>;
  /** The GPU memory reserved by each other kernel with a running cell on this GPU. */
  readonly bookedMb: ReadonlyMap<string, number>;
  /** The most memory of neighbours that the cell was shown as taken. */
  takenMb: number;
  /** The program that was shown these neighbours has ended. */
  isOutdated?: true;
}

/** A kernel's process, as the planner sees it. */
export interface KernelGpuUsage extends GpuProcess {
  readonly kernel: string;
}

export interface GpuProcessRecord extends KernelGpuUsage {
  /** MB that the process's tensors and caches take on all its GPUs, excluding CUDA contexts. */
  usedMb: number;
  /** The driver's figure for all its processes and GPUs, if there is a current one. */
  heldMb?: number | undefined;
  /**
   * Number of leading GPUs in `cards` that the kernel's main process sees; only its children use
   * the rest. Undefined if the GPUs are known only from outside observation, which cannot tell the
   * main process from its children.
   */
  visible: number | undefined;
}

/** The result of `take`: the leased devices, or the reason why the cell got none. */
export type GpuLeaseResult = readonly number[] | 'restart-process' | 'busy' | 'unknown-device';

/** A cell's requirements for its devices, besides their ids. */
export interface GpuRequirements {
  readonly shared: boolean;
  /** GPU memory that the cell needs on each device, in MB. */
  readonly vramMb: number;
  /** Set where the scheduler shares GPUs by their measured memory. It replaces `vramMb`. */
  readonly claim?: MemoryClaim | undefined;
  /** True on a site that shares GPUs, whose scheduler has planned for exactly these devices. */
  readonly isAssigned?: boolean | undefined;
}

/** The host's GPU memory sizes, and its settings for parking (moving GPU state to host memory). */
export interface GpuLedgerSettings {
  /** Total memory of each GPU in MB. 0 if unknown, which turns off memory checks for that GPU. */
  readonly memoryMb: readonly number[];
  /** MB that programs outside NotebookOS, such as a desktop, hold on a GPU. */
  readonly foreignMb?: (id: number) => number;
  /** assumed size of a CUDA context on each device, where the driver has no figure for a process */
  readonly contextMb: number;
  /** MB of host memory that may hold the GPU state of parked processes. Absent disables parking. */
  readonly parkedMb?: number;
  /** Whether GPU state that was moved to host memory may be restored on different GPUs. */
  readonly moves?: boolean;
}

/** What a supervisor or the driver can say of a process. */
export type GpuProcessUpdate = Partial<
  Pick<GpuProcessRecord, 'usedMb' | 'heldMb' | 'cacheMb' | 'keepLevel' | 'canPark' | 'canRestart'>
>;
