import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { GpuHandoverReport, IdleGpuState } from '../../../core/state/idle-gpu-state.ts';
import type { VisibleGpuNumbers } from '../kernel/kernel-gpu-operations.ts';
import type { NeighbourGpuMemory } from '../kernel/memory-requests/request.ts';
import type { ForeignGpuProcess } from './ledger/gpu-meter.ts';
import type {
  GpuLeaseResult,
  GpuProcessUpdate,
  GpuRequirements,
} from './ledger/lease-and-usage-records.ts';
import type { FailedAllocation, MakeRoomResult } from './ledger/make-room.ts';
import type { GpuReleaseAction } from './ledger/release-requests.ts';
import type { BackgroundGpuUse } from './ledger/shared-gpu-arbiter.ts';

/** Demands that a kernel's process release devices for which it has no lease. */
export interface LeaseViolation {
  /**
   * True if the process may be restarted instead of killed, provided that no state would be lost.
   */
  readonly letsGo: boolean;
  /** The reason shown to the user if the process is killed for using the GPUs. */
  readonly exit: string;
}

/** One kernel's view of the host's GPUs. Methods without a comment are described in HostGpuLedger,
 * SharedGpuArbiter and GpuMemoryMeter. */
export interface KernelGpuHandle {
  /** Most host memory, in MB per GPU, for copies of GPU variables that are waiting to be saved. */
  readonly copyMb: number;
  take(cell: number, allocated: readonly number[], asked: GpuRequirements): GpuLeaseResult;
  /** After `take` returned `busy`: whether other processes are freeing the GPUs for the cell. */
  awaitsOthers(): boolean;
  /**
   * What was done to give the cell its GPUs: how many other processes were parked (moved to host
   * memory) or restarted, and whether its own was restored or rebuilt. Undefined if nothing was.
   */
  work(): GpuHandoverReport | undefined;
  shown(devices: readonly number[]): VisibleGpuNumbers;
  /**
   * The [old, new] GPU UUID pairs with which the driver restores the parked process on `devices`.
   * Empty if the process stays on the GPUs that it had.
   */
  pairs(devices: readonly number[]): string[][];
  /**
   * Whether these GPUs have enough free memory to restore the process's GPU state from host memory.
   * A restore without enough memory destroys the process.
   */
  fits(devices: readonly number[]): Promise<boolean>;
  release(cell: number): void;
  roomToSuspendMb(cell: number): number | undefined;
  suspend(cell: number, usedMb: number | undefined): readonly number[];
  reclaim(cell: number, claim?: MemoryClaim): readonly number[] | undefined;
  /** Whether the running cell has a shared lease. */
  isShared(): boolean;
  /** Whether the driver reports the memory of each process. */
  isMetered(): boolean;
  /** While the driver fails, a process that left its GPU could not return to it. */
  isDriverFailing(): boolean;
  limitMb(asksForRoom: boolean): number | undefined;
  neighboursMb(): number;
  stuckMb(): number;
  hasSharingNeighbours(): boolean;
  /** The largest program outside NotebookOS on the GPU of the kernel's shared lease. */
  outsider(): ForeignGpuProcess | undefined;
  hasProgramLeft(): boolean;
  /** Whether a GPU of this host has more usable memory than `leastMb` and than the leased one. */
  hasRoomierGpu(leastMb?: number): boolean;
  /** This share of a GPU's memory, without a CUDA context; undefined if its size is unknown. */
  partMb(gpu: number, share: number): number | undefined;
  /** See `makeRoom` in ledger/make-room.ts. */
  makeRoom(allocation: FailedAllocation): Promise<MakeRoomResult>;
  /** See `neighbourMemoryOf` in ledger/neighbour-memory.ts. */
  neighbours(): Promise<NeighbourGpuMemory>;
  neighboursHeldMb(): Promise<number>;
  /** The most memory of other kernels that the running cell was shown as taken. */
  shownTakenMb(): number;
  /** The memory that the kernel's cell waits for in an allocation, or 0. */
  awaitedMb(): number;
  /** Lets a waiting allocation try again, with the claim that the scheduler has given its cell. */
  endWait(claim: MemoryClaim | undefined): void;
  /** Why failed allocations cannot call `makeRoom` on this host, if they cannot. */
  whyNoRoom(): string | undefined;
  measureContext(allocatorMb: number): void;
  /** `hasLacked` is true if the memory of neighbours could have helped. */
  ranOutOfMemory(hasLacked: boolean): void;
  /** Call before the process empties its cache for a neighbour. */
  givesCache(): void;
  hasRoomToReturn(idleMs: number): boolean;
  /** Forgets how much memory the kernel has needed, because its user has restarted it. */
  forgetMemory(): void;
  /** Reads the memory of all processes now. */
  read(): Promise<void>;
  /** Sends a heartbeat now, so that the scheduler places the next cell with current facts. */
  announce(): void;
  withdraw(): void;
  /**
   * Lets a process open the cell's devices until they are released. Rejects `gpu-lease-failed`.
   * Undefined if the GPUs are only simulated.
   */
  readonly open?: ((pid: number, devices: readonly number[]) => Promise<void>) | undefined;
  /**
   * While `work` runs, lets the process open the GPUs that hold its state. A parked process (whose
   * GPU state is in host memory) gets this access only if `parked` is true.
   */
  withAccess<Result>(pid: number, work: () => Promise<Result>, parked?: boolean): Promise<Result>;
  bind(devices: readonly number[], isObserved?: boolean): void;
  describe(facts: GpuProcessUpdate, background?: BackgroundGpuUse): void;
  /**
   * GPU memory of the kernel's processes in MB as the driver reports it, minus their CUDA contexts.
   * 0 if unknown.
   */
  measureMb(): Promise<number>;
  kept(): IdleGpuState | undefined;
  /** Whether the running cell has leased all GPUs on which the process keeps state. */
  leasesAll(): boolean;
  awaitLease(cell: number, devices: readonly number[], asked: GpuRequirements): void;
  hasDeadGpu(): boolean;
  wayOut(): GpuReleaseAction | undefined;
  /** Clears the request to free this kernel's GPUs. A cell that still needs them must ask again. */
  dropRequest(): void;
  parked(): void;
  restored(devices: readonly number[]): void;
  /** Reports a failed CUDA checkpoint, after which this host may stop parking. */
  checkpointFailed(what: 'parked' | 'restored'): void;
  /**
   * False if the host's parking trial failed to restore GPU memory that was mapped as exportable.
   */
  parksExportable(): boolean;
  /** Whether a trial is about to decide if this host parks processes. */
  isTryingParking(): boolean;
  /**
   * Marks the kernel's GPUs as free if the last poll found none of its processes using them. For
   * kernels in which only child processes have used CUDA.
   */
  vacate(): void;
  /** Asks the driver now, and marks the kernel's GPUs as free if its processes use none of them. */
  vacateNow(): Promise<void>;
  /**
   * Call when the kernel's process is ending. Other cells can lease its GPUs at once, but get
   * access to them only after the promise `ended` settles.
   */
  unbind(ended?: Promise<unknown>): void;
  /**
   * Call on each tick with the pid of the kernel's process, or 0 if there is none. Returns, once,
   * any demand that the process release GPUs that it uses without a lease.
   */
  watch(pid: number, now: number): LeaseViolation | undefined;
  /** How long all GPUs that the kernel has leased exclusively have been at 0 % utilization. */
  idleMs?(): number;
  /** Used and total memory of the GPUs that the running cell has to itself, at the last poll. */
  memory?(): { usedMb: number; totalMb: number } | undefined;
  /** Drops the kernel's leases and other GPU records when its replica leaves this host. */
  forget(ended?: Promise<unknown>): void;
}

/** The synchronous methods of KernelGpuHandle that the supervisor's state machine uses. */
export type KernelGpuLedger = Omit<
  KernelGpuHandle,
  | 'read'
  | 'makeRoom'
  | 'neighbours'
  | 'neighboursHeldMb'
  | 'announce'
  | 'open'
  | 'withAccess'
  | 'fits'
  | 'measureMb'
  | 'vacateNow'
  | 'watch'
  | 'forget'
>;
