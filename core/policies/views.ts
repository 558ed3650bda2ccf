import type { Config, HostType } from '../config/options.ts';
import type { DelayReason } from '../delay-reasons.ts';
import type { JobMetadata } from '../job-metadata.ts';

/**
 * The cluster as a policy's functions see it. A user's policy gets copies of the cells, hosts and
 * notebooks, so changing those does not affect the scheduler. GPUs are counted in thousandths.
 * Times are in ms on the scheduler's clock, and -1 means never.
 */

export interface ClusterView {
  readonly nowMs: number;
  /** the running cells, in submission order */
  readonly running: readonly ExecutionView[];
  /** the cells that wait for GPUs, in queue order */
  readonly waiting: readonly ExecutionView[];
  /** total GPU capacity of the hosts that are up, in thousandths of a GPU */
  readonly gpuMillis: number;
  readonly idleGpuMillis: number;
  /** hosts that are up, then starting hosts, then draining hosts */
  readonly hosts: readonly HostView[];
  /** open notebooks, in order of session number */
  readonly notebooks: readonly NotebookView[];
  readonly config: Config;
  readonly options: PolicyOptions;
}

/** The values of the policy's own options. */
export type PolicyOptions = Readonly<Record<string, number>>;

/** A host's capacity and current load, as a policy's functions see them. */
export interface HostView {
  readonly id: number;
  readonly state: 'starting' | 'up' | 'draining';
  /** the host's configured type, with its size, speed, price, power draw and failure rate */
  readonly type: HostType;
  readonly gpuType: string;
  readonly gpuMillis: number;
  /**
   * unallocated GPUs, in thousandths; on a starting host, those not yet promised to waiting cells
   */
  readonly idleGpuMillis: number;
  /**
   * GPUs, in thousandths, of the models that are between two cells here, and were used so recently
   * for their size that displacing them would be costly. May exceed `idleGpuMillis`.
   */
  readonly warmGpuMillis: number;
  /** the free share of each GPU, 0 to 1,000; empty with `deviceIds=false` */
  readonly freeGpuMillis: readonly number[];
  readonly idleCpuMillis: number;
  readonly idleMemoryMb: number;
  /** GPU memory that no cell has asked for; where cells share GPUs, the sum of their `freeMb` */
  readonly idleVramMb: number;
  /** the host's GPUs; empty unless cells share them */
  readonly gpus: readonly GpuView[];
  /**
   * the needs of the host's replicas, divided by its capacity and by the replicas per kernel; the
   * largest such ratio over GPUs, GPU memory, cores and memory
   */
  readonly subscriptionRatio: number;
  readonly replicas: number;
  /** number of idle prewarmed containers on this host, which a replica or a cell can take */
  readonly prewarmed: number;
  /** when the longest-running cell on this host started; -1 if no cell runs */
  readonly busySinceMs: number;
  readonly requestedAtMs: number;
  readonly upAtMs: number;
}

/** A GPU that cells can share. */
export interface GpuView {
  readonly host: number;
  /** the GPU's index on its host */
  readonly gpu: number;
  readonly memoryMb: number;
  /** memory of programs outside NotebookOS, which never give way; absent means none */
  readonly outsideMb?: number;
  /** memory that no process holds or was promised; 0 while a cell has the whole GPU */
  readonly freeMb: number;
  /** the sum of the running processes' loads; above 1, they slow each other */
  readonly load: number;
  readonly processes: readonly ProcessView[];
}

/** A notebook's process that is bound to a GPU. */
export interface ProcessView {
  readonly session: number;
  /** id of the notebook's user; -1 if the user is not known */
  readonly user: number;
  /** `parked` and `suspended` processes are in host memory, and will return to this GPU */
  readonly state: 'running' | 'idle' | 'parked' | 'suspended';
  /** memory that the process holds, was promised, or needs in order to return */
  readonly memoryMb: number;
  /** the part of `memoryMb` that the process can free without leaving the GPU */
  readonly cacheMb: number;
  /** the share of a GPU's time that the notebook's cells use, from 0 to 1; 0.5 until measured */
  readonly load: number;
  /** when the notebook's last cell was answered */
  readonly idleSinceMs: number;
  /** sequence number of the process's last GPU use; the longest idle process has the lowest */
  readonly turn: number;
  readonly canPark: boolean;
  readonly canRestart: boolean;
}

/** A GPU on which a cell could start now. `processes` and `freeMb` leave out the cell's own. */
export interface GpuOffer extends GpuView {
  /** the notebook's process is bound to this GPU */
  readonly isHome: boolean;
  /** true if the notebook must restart and load its variables to use this GPU */
  readonly isMove: boolean;
  /** estimated time to move the notebook to this GPU; 0 if no move is needed */
  readonly moveMs: number;
  /** this host ran the notebook's last cell */
  readonly isLast: boolean;
  /** the GPU has under half the memory of its host's largest */
  readonly isSmall: boolean;
  /** how many idle processes would be parked (`parks`) or ended (`ends`) to fit the cell */
  readonly parks: number;
  readonly ends: number;
  /** `freeMb` once parked processes have returned, and new ones have grown; may be negative */
  readonly likelyFreeMb: number;
  /** number of cells on the GPU that are expected to run for a minute or more */
  readonly longCells: number;
  /** estimated time until the GPU's cells have ended */
  readonly busyMs: number;
}

/** A cell that needs a shared GPU, with what hosts have measured of its notebook. */
export interface GpuRequest extends ExecutionView {
  /** GPU memory that the cell is known to need; 0 if unknown */
  readonly neededMb: number;
  /** the share of a GPU's time that the notebook's cells use, from 0 to 1; 0.5 until measured */
  readonly load: number;
  /** run time of the shorter of the notebook's last two GPU cells */
  readonly usualRunMs: number;
  /** the notebook would lose an autograd graph or a similar value on another host */
  readonly prefersLast: boolean;
}

/** An open notebook and its kernel, as a policy's functions see them. */
export interface NotebookView {
  readonly session: number;
  /** id of the notebook's user; -1 if the user is not known */
  readonly user: number;
  /** `busy` while a cell runs or waits; `hibernated` if the kernel has no process; else `idle` */
  readonly state: 'busy' | 'idle' | 'hibernated';
  /** when the notebook's last cell was answered, or when it was opened if it has had no cell */
  readonly idleSinceMs: number;
  /** number of cells that the notebook has run */
  readonly cells: number;
  /**
   * GPUs, in thousandths, that the notebook's latest cell asked for; before the first cell, the
   * GPUs that its session asked for
   */
  readonly gpuMillis: number;
  /** GPU memory of the process that ran the latest cell, excluding CUDA contexts; 0 until known */
  readonly modelMb: number;
  /**
   * true if the replica that ran the latest cell holds a value that cannot move to another replica
   */
  readonly isPinned: boolean;
  /** true while one of the notebook's replicas is migrating to another host */
  readonly isMoving: boolean;
  /** ids of the hosts that hold the notebook's replicas */
  readonly hosts: readonly number[];
  /** id of the host whose replica ran the notebook's latest cell; -1 if there is no such replica */
  readonly executor: number;
}

/** What a policy sees of an execution that waits or runs. */
export interface ExecutionView extends JobMetadata {
  /** unique id of the execution; later submissions have higher ids */
  readonly id: number;
  readonly session: number;
  readonly cell: number;
  readonly submittedAtMs: number;
  /** run time that the client expects; -1 when it is not known (in the live system, unless it is a job with a time limit) */
  readonly expectedMs: number;
  readonly gpuMillis: number;
  readonly cpuMillis: number;
  readonly memoryMb: number;
  readonly vramMb: number;
  /** the GPU type that the cell asks for; '' for any */
  readonly gpuType: string;
  /** with `--partitions`, the cell runs only on hosts whose `type.partitions` has this name */
  readonly partition?: string | undefined;
  /** the number of hosts over which the job runs, if its log has several */
  readonly hostCount?: number | undefined;
  /** wall time for which the cell has run on its GPUs so far */
  readonly servedMs: number;
  /** id of the host on which the cell runs; -1 while the cell waits */
  readonly host: number;
}

/** The host of a replica that could run a cell now. */
export interface ExecutorView extends HostView {
  /** this replica ran the kernel's last cell */
  readonly isLast: boolean;
  /** estimated time to free GPUs on this host and load the model onto them */
  readonly startMs: number;
}

/** A replica that needs a host. */
export interface TargetRequest {
  readonly notebook: NotebookView;
  /**
   * why the replica needs a host: `kernel` to start a missing replica, `cell` to migrate for a
   * waiting cell, `drain` to migrate while no cell waits for the move
   */
  readonly purpose: 'kernel' | 'cell' | 'drain';
}

/** The delay and other facts of a completed cell, as passed to a policy's `onCell` hook. */
export interface CellOutcome {
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  /** time from the cell's submission until its code started */
  readonly delayMs: number;
  /** the part of `delayMs` that the cell spent waiting for an earlier cell of the same notebook */
  readonly ownDelayMs: number;
  /** the time that the cell lost to waiting, suspension and slowdown */
  readonly lostMs: number;
  readonly reason: DelayReason;
  /** how long the notebook had been idle when the cell came */
  readonly idleMs: number;
  readonly isFirst: boolean;
}

/** The facts about a running cell from which a policy's `rate` hook computes the cell's speed. */
export interface RateView extends JobMetadata {
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  /** number of hosts on which the job runs; above 1 only for a job too large for one host */
  readonly hosts: number;
  /** name of the host's type; for a job on several hosts, the type of the first host */
  readonly hostType: string;
  /**
   * number of other executions on the same host; for a job on several hosts, the highest such
   * number
   */
  readonly coRunners: number;
}
