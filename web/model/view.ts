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
  /** why the view comes from the record and not from a replay; '' for a replay */
  readonly note: string;
  /** lists for which the record has no data, and which the page hides */
  readonly unrecorded: readonly ('hosts' | 'notebooks')[];
  readonly policy: string;
  readonly totals: ViewTotals;
  /** in order of arrival; hosts that are gone are left out */
  readonly hosts: readonly HostView[];
  /** open notebooks, in order of opening */
  readonly notebooks: readonly NotebookView[];
  /** waiting cells, in queue order */
  readonly waiting: readonly CellView[];
  /** cells of the notebook that is `chosen`, newest first */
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
  /** ids of the notebooks that have a replica there */
  readonly replicas: readonly string[];
}

export interface GpuView {
  /** reserved: a notebook holds it between its cells too; excluded: it must not be used */
  readonly state: 'free' | 'cell' | 'reserved' | 'excluded';
  /** id of the notebook that holds it, '' for none; a shared GPU names one of them */
  readonly notebook: string;
}

export interface NotebookView {
  /** kernel id; `#N` for another user's notebook, whose identity is hidden */
  readonly id: string;
  /** whether this user may see the notebook's id, path and owner */
  readonly isKnown: boolean;
  readonly path: string;
  readonly user: string;
  /** asleep: it has no processes; starting: too few of its replicas are ready */
  readonly state: 'running' | 'waiting' | 'starting' | 'idle' | 'asleep';
  readonly gpus: number;
  readonly replicas: readonly ReplicaView[];
  /** host on which its last cell ran, or runs; '' before the first */
  readonly host: string;
  /** the running cell, or the first waiting one */
  readonly cell?: CellView;
  /** number of cells queued behind `cell` */
  readonly queued: number;
  readonly openedAt: number;
  /** number of cells executed */
  readonly executed: number;
  /** number of replica migrations for its cells */
  readonly moves: number;
}

export interface ReplicaView {
  /** '' while it waits for a host */
  readonly host: string;
  readonly state: 'missing' | 'starting' | 'joining' | 'recovering' | 'ready';
}

/** One cell, from its submission to its reply. */
export interface CellView {
  /** id of its notebook */
  readonly notebook: string;
  readonly cell: number;
  /** a waiting cell that has begun, and has given its GPUs to another */
  readonly isSuspended?: true;
  readonly status: 'waiting' | 'running' | 'completed' | 'aborted' | 'rejected';
  /** reason code for the cell's start time or wait; see `reasonText` */
  readonly reason: string;
  readonly submittedAt: number;
  /** time of the reply; -1 until then */
  readonly endedAt: number;
  readonly gpus: number;
  /** host on which it ran last; '' when it never did */
  readonly host: string;
  readonly migrations: number;
  readonly attempt: number;
  /** the steps so far, in order, omitting those that took no time */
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
  /** a code of `REASONS`, or as described at HappeningKind */
  readonly detail: string;
}

export type HappeningKind =
  | 'host-up'
  /** detail: released, lost */
  | 'host-down'
  /** the host has been silent briefly */
  | 'host-suspect'
  | 'opened'
  | 'closed'
  /** detail: reason */
  | 'wait'
  /** a replica moves to `host` for the cell */
  | 'migrate'
  | 'start'
  /** detail: completed, aborted, rejected */
  | 'reply'
  | 'replica-lost'
  | 'suspend'
  | 'resume';
