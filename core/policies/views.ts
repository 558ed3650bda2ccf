import type { Config, HostType } from '../config/options.ts';
import type { JobFacts } from '../job-facts.ts';
import type { Reason } from '../reasons.ts';

/**
 * What the functions of a policy see. Views are copies, so changing one changes nothing. GPUs are
 * in thousandths, moments in ms on the scheduler's clock; -1 means never.
 */

export interface ClusterView {
  readonly nowMs: number;
  /** in submission order */
  readonly running: readonly ExecutionView[];
  /** in queue order */
  readonly waiting: readonly ExecutionView[];
  /** GPUs of all hosts that are up */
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

export interface HostView {
  readonly id: number;
  readonly state: 'starting' | 'up' | 'draining';
  /** its size, speed, price, power and rate of loss */
  readonly type: HostType;
  readonly gpuType: string;
  readonly gpuMillis: number;
  /** for a starting host: the GPUs not yet promised to waiting cells */
  readonly idleGpuMillis: number;
  /** the free share of each GPU, 0 to 1,000; empty with `deviceIds=false` */
  readonly freeGpuMillis: readonly number[];
  readonly idleCpuMillis: number;
  readonly idleMemoryMb: number;
  readonly idleVramMb: number;
  /** the largest ratio over GPUs, GPU memory, cores and memory */
  readonly subscriptionRatio: number;
  readonly replicas: number;
  /** started containers that a replica or a cell can take */
  readonly prewarmed: number;
  /** start of the oldest cell that runs there */
  readonly busySinceMs: number;
  readonly requestedAtMs: number;
  readonly upAtMs: number;
}

export interface NotebookView {
  readonly session: number;
  /** notebooks of one user have the same number; -1 where users are not known */
  readonly user: number;
  /** `idle`: no cell runs or waits; `hibernated`: and its kernel has no process */
  readonly state: 'busy' | 'idle' | 'hibernated';
  /** when it was opened, or its last cell was answered */
  readonly idleSinceMs: number;
  /** cells that it has run */
  readonly cells: number;
  /** GPUs that the latest cell asked for; before the first cell, the session's request */
  readonly gpuMillis: number;
  /** GPU memory that its executor's process uses, without contexts; 0 until that is known */
  readonly modelMb: number;
  /** the executor holds a value that cannot move to another replica */
  readonly isPinned: boolean;
  /** one of its replicas is on its way to another host */
  readonly isMoving: boolean;
  /** hosts of its replicas */
  readonly hosts: readonly number[];
  /** host of the replica that ran its last cell, or -1 */
  readonly executor: number;
}

/** What a policy sees of an execution that waits or runs. */
export interface ExecutionView extends JobFacts {
  /** unique, grows with submission order */
  readonly id: number;
  readonly session: number;
  readonly cell: number;
  readonly submittedAtMs: number;
  /** run time that the client expects; -1 when it is not known (always so in the live system) */
  readonly expectedMs: number;
  readonly gpuMillis: number;
  readonly cpuMillis: number;
  readonly memoryMb: number;
  readonly vramMb: number;
  /** the GPU type that it asks for; '' for any */
  readonly gpuType: string;
  /** run time received so far, ms of wall time on its devices */
  readonly servedMs: number;
  /** host it runs on, -1 while it waits */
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
   * `kernel`: a missing replica; `cell`: a migration for a waiting cell; `drain`: a migration that
   * no cell waits for
   */
  readonly purpose: 'kernel' | 'cell' | 'drain';
}

/** A cell that has been answered. */
export interface CellOutcome {
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  /** from its submission until its code started */
  readonly delayMs: number;
  /** the part of the delay in which it waited for an earlier cell of its own notebook */
  readonly ownDelayMs: number;
  readonly reason: Reason;
  /** how long the notebook had been idle when the cell came */
  readonly idleMs: number;
  readonly isFirst: boolean;
}

export interface RateView extends JobFacts {
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  /** hosts that it runs on: more than 1 for a job that is spread */
  readonly hosts: number;
  /** of a job that is spread: the type of its first host */
  readonly hostType: string;
  /** other executions that run on the same host; of a job that is spread, on its fullest one */
  readonly coRunners: number;
}
