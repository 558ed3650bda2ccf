import type { HostRefusal } from '../../delay-reasons.ts';
import type { DriverGpuReading } from '../../gpus/driver-memory.ts';
import type { HolderState } from '../../gpus/usage.ts';
import type { PlannerWaitCause } from '../../state/cell-plan-types.ts';
import type { ExecutionStage } from '../../state/execution.ts';
import { type ResourceVector, ZERO_RESOURCES } from '../../state/resources.ts';
import type { ReplicaState } from '../../state/session.ts';
import type { GatewayKernelFacts, SchedulerCellStatus } from '../../status/notebook-state.ts';
import type { WaitCause } from '../../status/wait-causes.ts';

/**
 * The lines of a journal that say what the pages show. A line has only the fields of its record
 * that have changed: `{"t":"cell","at":900,"session":3,"cell":0,"stage":"running",…}`. The first
 * line about a host, notebook or cell is compared with the `NEW_…` record below.
 *
 * This is a stored format: only add fields, and change no `NEW_…` value. Times are ms on the
 * scheduler's clock, and -1 means never. Every user may read these lines, so they identify a
 * notebook only by its session number.
 */
export type HistoryLine = HistoryHeader | HistoryChange;

export type HistoryChange =
  HostChange | NotebookChange | CellChange | TotalsChange | QueueOrder | DriverMemory;

/** What holds for all history lines of a journal part. */
export interface HistorySource {
  /** the name of the policy */
  readonly policy: string;
  /** true for a simulation, in which a completed cell has succeeded */
  readonly isSimulated: boolean;
  /** true if the part has a gateway's `kernel` and `outcome` lines */
  readonly hasKernelLines: boolean;
  /** true if cells share GPUs, so that the memory of every holder is tracked */
  readonly tracksMemory: boolean;
  /** set if the lines were made from an older record: tells the user why, and what it lacks */
  readonly note?: string;
  /** the lists that such a record cannot fill */
  readonly unrecorded?: readonly ('hosts' | 'notebooks')[];
}

/** The first history line of a part. `lines` describe the cluster at the time `at`. */
export interface HistoryHeader extends HistorySource {
  readonly t: 'history';
  readonly at: number;
  readonly lines: readonly HistoryChange[];
}

export interface HostRecord {
  /** `expected`: a place in a fixed cluster that no host has taken yet */
  readonly state: 'expected' | 'coming' | 'up' | 'draining' | 'leaving' | 'gone';
  readonly gpuType: string;
  readonly pricePerHour: number;
  /** the memory of each GPU; 0 if unknown */
  readonly sizesMb: readonly number[];
  /** for each GPU, the memory of programs outside NotebookOS; empty if there are none */
  readonly outsideMb: readonly number[];
  /** bit set of the GPUs that are out of use */
  readonly excluded: number;
  readonly isSuspect: boolean;
  /** true while an operator's order to drain the host holds */
  readonly isDrained: boolean;
  readonly hasSharedGpus: boolean;
  /** the smallest CUDA context that the host has measured; 0 for none */
  readonly contextMb: number;
  /** the RAM that parked processes may fill; -1 if the host has not said */
  readonly parkableMb: number;
  readonly requestedAt: number;
  readonly upAt: number;
  readonly endAt: number;
  /** 'up', 'released', 'lost' or 'failed' */
  readonly end: string;
}

export const NEW_HOST: HostRecord = {
  state: 'coming',
  gpuType: '',
  pricePerHour: 0,
  sizesMb: [],
  outsideMb: [],
  excluded: 0,
  isSuspect: false,
  isDrained: false,
  hasSharedGpus: false,
  contextMb: 0,
  parkableMb: -1,
  requestedAt: 0,
  upAt: -1,
  endAt: -1,
  end: 'up',
};

export interface HostChange extends Partial<HostRecord> {
  readonly t: 'host-state';
  readonly at: number;
  readonly host: number;
}

/** What a notebook has of some GPUs of one host. The fields are those of `GpuHolderUsage`. */
export interface GpuHolding {
  readonly host: number;
  /** the GPUs, or for a parked process the one that it has left; empty if the lease names none */
  readonly gpus: readonly number[];
  /** the size of a lease that names no GPUs */
  readonly gpuMillis?: number | undefined;
  readonly state: HolderState;
  /** on each of the GPUs, or in RAM for a parked process; absent if unknown */
  readonly memoryMb?: number | undefined;
  /** when it entered this state; absent if unknown */
  readonly since?: number | undefined;
  readonly leasedShare?: number | undefined;
  readonly isStuck?: true | undefined;
  readonly isArriving?: true | undefined;
  readonly isParked?: true | undefined;
}

export interface NotebookRecord {
  readonly openedAt: number;
  /** when its user closed it. It stays listed until `isGone`, because a cell may still run. */
  readonly closedAt: number;
  readonly isGone: boolean;
  /** true if an earlier gateway had started its kernel */
  readonly isAdopted: boolean;
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
  /**
   * Whether the kernel is awake, starting or hibernated, as the scheduler sees it. If the journal
   * also has the gateway's `kernel` line for this notebook, readers use that instead.
   */
  readonly life: GatewayKernelFacts['life'];
  readonly isParked: boolean;
  readonly replicas: readonly (readonly [host: number, state: ReplicaState])[];
  /** the host of the replica that ran the latest cell; -1 for none */
  readonly lastHost: number;
  /** the latest loss of a replica whose host stayed up */
  readonly lostReplica: readonly [host: number, at: number] | readonly [];
  readonly executed: number;
  readonly moves: number;
  readonly holds: readonly GpuHolding[];
  /** the most memory that a host has reported for its process on one GPU; -1 without a report */
  readonly peakMb: number;
}

export const NEW_NOTEBOOK: NotebookRecord = {
  openedAt: 0,
  closedAt: -1,
  isGone: false,
  isAdopted: false,
  need: ZERO_RESOURCES,
  gpuType: '',
  life: 'awake',
  isParked: false,
  replicas: [],
  lastHost: -1,
  lostReplica: [],
  executed: 0,
  moves: 0,
  holds: [],
  peakMb: -1,
};

export interface NotebookChange extends Partial<NotebookRecord> {
  readonly t: 'notebook';
  readonly at: number;
  readonly session: number;
}

/** All the time that a cell has waited for one cause, and when it last did. */
export type WaitPart = readonly [cause: WaitCause, ms: number, untilAt: number];

/** The hosts that could not run a cell when it began to wait, by their reason. */
export interface RecordedRefusals {
  readonly hosts: Partial<Record<HostRefusal, readonly number[]>>;
  /** those of them that had a replica of the kernel */
  readonly withReplica?: readonly number[] | undefined;
  /** the number of further hosts, whose reasons were not recorded */
  readonly unlisted?: number | undefined;
}

/** A cell from its submission to its reply. Fields that cells.csv also has mean the same here. */
export interface CellProgress {
  readonly submittedAt: number;
  readonly need: Readonly<ResourceVector>;
  /** true if the cell was already running when its gateway started */
  readonly isAdopted: boolean;
  /** any status but 'unfinished' marks the cell's last line */
  readonly status: 'unfinished' | 'completed' | 'aborted' | 'rejected';
  readonly stage: ExecutionStage;
  readonly pause: NonNullable<SchedulerCellStatus['pause']> | '';
  /** the index in `steps` that grows from this line on; -1 for none */
  readonly step: number;
  /** what the cell waits for now; '' if it does not wait */
  readonly cause: WaitCause | '';
  /** the planner's rule that keeps the cell in the queue; '' if there is none to tell */
  readonly rule: PlannerWaitCause | '';
  /** when the cell's wait began, if it is in the queue for GPUs; otherwise -1 */
  readonly queuedAt: number;
  /** for a queued cell: `neededMb`, `memoryMb` and `isParked` of `ClusterUsage.waiting` */
  readonly neededMb: number;
  readonly lackingMb: number;
  readonly isParked: boolean;
  readonly refusals: RecordedRefusals | false;
  /** the host to which a replica moves for this cell; -1 for none */
  readonly movesTo: number;
  /** when the scheduler last started the cell */
  readonly startedAt: number;
  /** how long its host has been seen to prepare that run */
  readonly preparedMs: number;
  readonly ranOn: number;
  /** the further hosts of a multi-host job's latest run */
  readonly alsoOn: readonly number[];
  /** bit set of the GPUs of its latest run */
  readonly devices: number;
  readonly replica: number;
  readonly reason: string;
  readonly immediate: boolean;
  readonly reused: boolean;
  readonly attempt: number;
  readonly migrations: number;
  /** when the wait for `cause` began */
  readonly causeSince: number;
  /** the parts of its wait that are over */
  readonly waits: readonly WaitPart[];
}

export const NEW_CELL: CellProgress = {
  submittedAt: 0,
  need: ZERO_RESOURCES,
  isAdopted: false,
  status: 'unfinished',
  stage: 'running',
  pause: '',
  step: -1,
  cause: '',
  rule: '',
  queuedAt: -1,
  neededMb: 0,
  lackingMb: 0,
  isParked: false,
  refusals: false,
  movesTo: -1,
  startedAt: -1,
  preparedMs: 0,
  ranOn: -1,
  alsoOn: [],
  devices: 0,
  replica: 0,
  reason: 'executor-reused',
  immediate: true,
  reused: true,
  attempt: 1,
  migrations: 0,
  causeSince: -1,
  waits: [],
};

/** A cell's first line leaves out a `need` that equals that of its notebook. */
export interface CellChange extends Partial<CellProgress> {
  readonly t: 'cell';
  readonly at: number;
  readonly session: number;
  readonly cell: number;
  /** the ms spent in each of `CELL_STEPS` up to `at`, without the zeros at the end */
  readonly steps: readonly number[];
}

/** The cluster's GPUs in thousandths, as in `ClusterTotals`. */
export interface TotalsRecord {
  readonly provisioned: number;
  readonly allocated: number;
  readonly bound: number;
  readonly demanded: number;
  /** the counts of timeline.csv, for a run that has kept no single hosts or cells */
  readonly counts: TimelineCounts | false;
}

export interface TimelineCounts {
  readonly hosts: number;
  readonly notebooks: number;
  readonly running: number;
  readonly waiting: number;
  /** the GPUs that would have been busy if no cell had waited */
  readonly oracleGpus: number;
}

export const NEW_TOTALS: TotalsRecord = {
  provisioned: 0,
  allocated: 0,
  bound: 0,
  demanded: 0,
  counts: false,
};

export interface TotalsChange extends Partial<TotalsRecord> {
  readonly t: 'totals';
  readonly at: number;
}

/** A `queue` line has at most this many cells. */
export const MAX_RANKED_CELLS = 20;

/**
 * The sessions whose cells are first in the queue for GPUs, in order. Cells that leave the queue
 * cause no new line. Without such a line, the queue is in the order of submission.
 */
export interface QueueOrder {
  readonly t: 'queue';
  readonly at: number;
  readonly sessions: readonly number[];
}

/** What a host's driver reports of each GPU. `gpus` is empty once the host has no valid report. */
export interface DriverMemory {
  readonly t: 'gpu-memory';
  readonly at: number;
  readonly host: number;
  readonly gpus: readonly DriverGpuReading[];
}

export const HISTORY_LINE_KINDS: readonly HistoryLine['t'][] = [
  'history',
  'host-state',
  'notebook',
  'cell',
  'totals',
  'queue',
  'gpu-memory',
];
