import type { DelayStep, RunStep } from '../../core/cell-steps.ts';
import type { Refusal } from '../../core/reasons.ts';

/**
 * The whole cluster at one moment, as plain data for the page to render. It is built from the
 * replayed scheduler's state, or else from the run's record. Times are ms since the epoch.
 */
export interface View {
  /** the moment that is shown */
  readonly at: number;
  /** true for a past moment; false while following the live system */
  readonly isPast: boolean;
  /** why the run could not be replayed and only its recorded outcomes are shown; '' if replayed */
  readonly note: string;
  /** sections that the page hides because the run recorded no data for them */
  readonly unrecorded: readonly ('hosts' | 'notebooks')[];
  readonly policy: string;
  readonly totals: ViewTotals;
  /** in order of arrival; hosts that are gone are left out */
  readonly hosts: readonly HostView[];
  /** open notebooks, in order of opening */
  readonly notebooks: readonly NotebookView[];
  /** waiting cells, in queue order */
  readonly waiting: readonly CellView[];
  /** cells of the notebook that the user has selected, newest first */
  readonly cells: readonly CellView[];
  /** events up to the shown moment, newest first; at most 300 */
  readonly happenings: readonly Happening[];
}

/** Totals over all users, including notebooks that this user may not see. */
export interface ViewTotals {
  readonly gpus: number;
  /** GPUs that running cells hold */
  readonly boundGpus: number;
  /** GPUs that all open notebooks would hold if each kept its own, as under `reservation` */
  readonly demandedGpus: number;
  readonly hosts: number;
  readonly notebooks: number;
  readonly running: number;
  readonly waiting: number;
}

export interface HostView {
  readonly id: string;
  readonly state: 'coming' | 'up' | 'draining' | 'leaving';
  /** the host has been silent briefly, and gets no new work */
  readonly isSuspect: boolean;
  readonly gpuType: string;
  readonly gpus: readonly GpuView[];
  /** ids of the notebooks that have a replica on this host */
  readonly replicas: readonly string[];
}

export interface GpuView {
  /** `reserved`: a notebook holds the GPU between cells; `excluded`: the GPU must not be used */
  readonly state: 'free' | 'cell' | 'reserved' | 'excluded';
  /** id of the notebook that holds the GPU, or of one holder if the GPU is shared; '' for none */
  readonly notebook: string;
}

export interface NotebookView {
  /** kernel id; `#N` for another user's notebook, whose identity is hidden */
  readonly id: string;
  /** whether this user may see the notebook's id, path and owner */
  readonly isKnown: boolean;
  readonly path: string;
  readonly user: string;
  /** `asleep`: the kernel has no processes; `starting`: too few of its replicas are ready */
  readonly state: 'running' | 'waiting' | 'starting' | 'idle' | 'asleep';
  readonly gpus: number;
  readonly replicas: readonly ReplicaView[];
  /** host of the notebook's running or latest cell; '' before the first cell */
  readonly host: string;
  /** the running cell, or the first waiting one */
  readonly cell?: CellView;
  /** number of cells queued behind `cell` */
  readonly queued: number;
  readonly openedAt: number;
  /** number of cells executed */
  readonly executed: number;
  /** number of replica migrations made for this notebook's cells */
  readonly moves: number;
}

export interface ReplicaView {
  /** id of the replica's host; '' while the replica waits for a host */
  readonly host: string;
  readonly state: 'missing' | 'starting' | 'joining' | 'recovering' | 'ready';
}

/** One cell, from its submission to its reply. */
export interface CellView {
  /** id of the notebook that the cell belongs to */
  readonly notebook: string;
  readonly cell: number;
  /** true if the cell started, but was paused to give its GPUs to another cell */
  readonly isSuspended?: true;
  readonly status: 'waiting' | 'running' | 'completed' | 'aborted' | 'rejected';
  /** reason code for the cell's start time or wait; see `reasonText` */
  readonly reason: string;
  readonly submittedAt: number;
  /** time of the reply; -1 until then */
  readonly endedAt: number;
  readonly gpus: number;
  /** host on which the cell last ran; '' if the cell has not run */
  readonly host: string;
  readonly migrations: number;
  readonly attempt: number;
  /** durations of the cell's phases so far (queue, run, …), in order, omitting those of 0 ms */
  readonly steps: readonly StepView[];
  /** hosts that could not run the cell when it began to wait; see `REFUSALS` */
  readonly refusals: readonly RefusalView[];
}

export interface StepView {
  readonly step: DelayStep | RunStep;
  readonly ms: number;
}

export interface RefusalView {
  readonly host: string;
  readonly why: Refusal;
  /** the host has a replica of the notebook */
  readonly hasReplica: boolean;
}

/** An event of the activity log. Fields that do not apply are '' or -1. */
export interface Happening {
  /** sequence number, used as a list key */
  readonly number: number;
  readonly at: number;
  readonly kind: HappeningKind;
  readonly host: string;
  readonly notebook: string;
  /** the notebook's path; omitted if this user may not see it */
  readonly path?: string;
  readonly cell: number;
  readonly gpus: number;
  /** extra information that depends on `kind`, such as a wait's reason code; see HappeningKind */
  readonly detail: string;
}

export type HappeningKind =
  | 'host-up'
  /** a host has left the cluster; `detail` is `released` or `lost` */
  | 'host-down'
  /** the host has been silent briefly */
  | 'host-suspect'
  | 'opened'
  | 'closed'
  /** a cell begins to wait; `detail` is the reason code */
  | 'wait'
  /** a replica moves to `host` for the cell */
  | 'migrate'
  | 'start'
  /** a cell has ended; `detail` is `completed`, `aborted` or `rejected` */
  | 'reply'
  | 'replica-lost'
  | 'suspend'
  | 'resume';
