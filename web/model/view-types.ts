import type { DelayStep, RunStep } from '../../core/cell-step-names.ts';
import type { HostRefusal } from '../../core/delay-reasons.ts';
import type { PlannerWaitCause } from '../../core/state/cell-plan-types.ts';
import type { CellOrJobOutcome } from '../../core/status/cell-or-job-outcome.ts';
import type { NotebookState } from '../../core/status/notebook-state.ts';
import type { WaitCause } from '../../core/status/wait-causes.ts';
import type { NamedClusterGpuUsage } from '../../live/protocol/api/gpu-usage.ts';

/**
 * The whole cluster at one moment, as plain data for the page to render. It is built from the
 * history lines of the journal. Times are ms since the epoch.
 */
export interface DashboardView {
  /** the moment that is shown */
  readonly at: number;
  /** true for a past moment; false while following the live system */
  readonly isPast: boolean;
  /** says what the record of an older run lacks; '' if it is complete */
  readonly note: string;
  /** sections that the page hides because the run recorded no data for them */
  readonly unrecorded: readonly ('hosts' | 'notebooks')[];
  readonly policy: string;
  readonly totals: ViewTotals;
  /** the cluster's hosts in the order in which they were added, without those that have left */
  readonly hosts: readonly DashboardHost[];
  readonly gpuUsage: NamedClusterGpuUsage;
  /** 1,000 in a simulation, whose sizes are given so; 1,024 on real GPUs */
  readonly mbPerGb: number;
  /** open notebooks, in order of opening */
  readonly notebooks: readonly DashboardNotebook[];
  /** ids of the notebooks whose cells are first in the queue for GPUs, in order */
  readonly waiting: readonly string[];
  /** cells of the notebook that the user has selected, newest first */
  readonly cells: readonly CellView[];
  /** the selected notebook, if it was closed before this moment */
  readonly closed?: Pick<DashboardNotebook, 'id' | 'path' | 'user'> | undefined;
  /** the latest events for the activity log up to the shown moment, newest first */
  readonly happenings: readonly ActivityEvent[];
}

/** Totals over all users, including notebooks that this user may not see. */
export interface ViewTotals {
  readonly gpus: number;
  /** GPUs that running cells hold */
  readonly boundGpus: number;
  /** GPUs that the open notebooks would hold if each reserved its GPUs for as long as it is open */
  readonly demandedGpus: number;
  readonly hosts: number;
  readonly notebooks: number;
  readonly running: number;
  readonly waiting: number;
}

/** One host at the shown moment, with the notebooks that have replicas on it. */
export interface DashboardHost {
  readonly id: string;
  readonly state: 'coming' | 'up' | 'draining' | 'leaving';
  /**
   * True if the gateway has not heard from the host for a short time, and so gives it no new work.
   */
  readonly isSuspect: boolean;
  readonly gpuType: string;
  /** ids of the notebooks that have a replica on this host */
  readonly replicas: readonly string[];
}

/** One open notebook at the shown moment, with its kernel's replicas and its current cell. */
export interface DashboardNotebook {
  /** kernel id; `#N` for another user's notebook, whose identity is hidden */
  readonly id: string;
  /** whether this user may see the notebook's id, path and owner */
  readonly isKnown: boolean;
  readonly path: string;
  readonly user: string;
  readonly state: NotebookState;
  /** set if the notebook was opened before the gateway's last start */
  readonly isAdopted?: boolean | undefined;
  readonly gpus: number;
  readonly replicas: readonly DashboardReplica[];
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

/** One replica of a notebook's kernel: where it runs, and whether it is ready. */
export interface DashboardReplica {
  /** id of the replica's host; '' while the replica waits for a host */
  readonly host: string;
  readonly state: 'missing' | 'starting' | 'joining' | 'recovering' | 'ready';
}

/** One cell, from its submission to its reply. */
export interface CellView {
  /** id of the notebook that the cell belongs to */
  readonly notebook: string;
  /** as `cell_index` in cells.csv */
  readonly cell: number;
  /** the number beside the cell in its notebook; undefined if it has none, or none was recorded */
  readonly count?: number | undefined;
  /** present until the cell has ended */
  readonly state?: NotebookState | undefined;
  /** present once the cell has ended */
  readonly outcome?: CellOrJobOutcome | undefined;
  readonly status: 'waiting' | 'running' | 'completed' | 'aborted' | 'rejected';
  /** code that says why the cell waited or started at once; `reasonText` turns it into words */
  readonly reason: string;
  readonly submittedAt: number;
  /** when the cell ended, in ms since the epoch; -1 while the cell waits or runs */
  readonly endedAt: number;
  readonly gpus: number;
  /** host on which the cell last ran, or a list for a multi-host job; '' if it has not run */
  readonly host: string;
  readonly migrations: number;
  readonly attempt: number;
  /** durations of the cell's phases so far (queue, run, …), in order, omitting those of 0 ms */
  readonly steps: readonly CellStepDuration[];
  /** hosts that could not run the cell when it began to wait; see `HOST_REFUSALS` */
  readonly refusals: readonly HostRefusalView[];
  /** the number of further hosts, whose reasons were not recorded */
  readonly unlistedHosts: number;
  /** the cell's delay and suspensions so far by their causes, largest first */
  readonly waits: readonly WaitPartView[];
  /** what the cell waits for at the shown moment, and the planner's rule that holds it back */
  readonly waitsFor?: WaitCause;
  readonly rule?: PlannerWaitCause;
}

/** All the time that a cell has waited for one cause, and when it last did. */
export interface WaitPartView {
  readonly cause: WaitCause;
  readonly ms: number;
  readonly untilAt: number;
}

/** The time that a cell spent in one phase, such as queueing or running. */
export interface CellStepDuration {
  readonly step: DelayStep | RunStep;
  readonly ms: number;
}

/** A host that could not run a waiting cell, and the reason. */
export interface HostRefusalView {
  readonly host: string;
  readonly why: HostRefusal;
  /** the host has a replica of the notebook */
  readonly hasReplica: boolean;
}

/** An event of the activity log. Fields that do not apply are '' or -1. */
export interface ActivityEvent {
  /** the event's sequence number in its journal file */
  readonly number: number;
  readonly at: number;
  readonly kind: ActivityEventKind;
  readonly host: string;
  readonly notebook: string;
  /** the notebook's path; omitted if this user may not see it */
  readonly path?: string;
  /** the notebook's owner; omitted with `path` */
  readonly user?: string;
  readonly cell: number;
  readonly gpus: number;
  /**
   * extra information that depends on `kind`, such as a wait's reason code; see ActivityEventKind
   */
  readonly detail: string;
  /** set for a `reply` */
  readonly outcome?: CellOrJobOutcome | undefined;
}

/** The types of events in the dashboard's activity log. */
export type ActivityEventKind =
  | 'host-up'
  /** a host has left the cluster; `detail` is `released` or `lost` */
  | 'host-down'
  /** the gateway has not heard from a host for a short time, but does not yet count it as lost */
  | 'host-suspect'
  | 'host-heard'
  | 'host-drained'
  | 'host-enabled'
  | 'opened'
  /** a notebook was shut down, and its process still saves the variables */
  | 'closing'
  | 'closed'
  | 'hibernated'
  /** a kernel has left a host, or has returned from the store; `detail` names the hosts */
  | 'moved'
  | 'restored'
  /** a cell that the scheduler has started waits on its host, and then begins */
  | 'held'
  | 'begun'
  /** a cell begins to wait; `detail` is the reason code */
  | 'wait'
  /** a replica of the notebook's kernel moves to `host`, so that a cell can run there */
  | 'migrate'
  | 'start'
  /** a cell or job has ended */
  | 'reply'
  | 'replica-lost'
  /** an idle process has moved its GPU state to host memory, or back */
  | 'park'
  | 'return'
  | 'suspend'
  | 'resume';
