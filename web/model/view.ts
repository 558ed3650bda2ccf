import type { DelayStep, RunStep } from '../../core/record/columns.ts';
import type { Refusal } from '../../core/record/reasons.ts';

/**
 * The whole cluster at one moment, as plain data: what the page shows. The scheduler's own books
 * are behind it, rebuilt from its journal, or else the record of the run. Times are ms since the
 * epoch.
 */
export interface View {
  /** the moment that is shown */
  readonly at: number;
  /** whether it is a moment of the past; else the view follows the system */
  readonly isPast: boolean;
  /** why it is read from the record and not from the scheduler's books; '' when it is not */
  readonly note: string;
  /** lists that the record cannot fill truthfully, and that the page leaves out */
  readonly unrecorded: readonly ('hosts' | 'notebooks')[];
  readonly policy: string;
  readonly totals: ViewTotals;
  /** in order of arrival; hosts that are gone are left out */
  readonly hosts: readonly HostView[];
  /** open notebooks, in order of opening */
  readonly notebooks: readonly NotebookView[];
  /** cells that wait, first in the queue first */
  readonly waiting: readonly CellView[];
  /** cells of the notebook that is `chosen`, newest first */
  readonly cells: readonly CellView[];
  /** what happened up to then, newest first; at most 300 */
  readonly happenings: readonly Happening[];
}

/** These count everybody's work, also that of notebooks whose names the user may not see. */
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
  /** it was not heard for a moment, and gets nothing new */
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
  /** id of its kernel; `#N` for a notebook of somebody else, whose names are not told */
  readonly id: string;
  /** whether the user may know its names */
  readonly isKnown: boolean;
  readonly path: string;
  readonly user: string;
  /** asleep: it has no processes; starting: too few of its replicas are ready */
  readonly state: 'running' | 'waiting' | 'starting' | 'idle' | 'asleep';
  readonly gpus: number;
  readonly replicas: readonly ReplicaView[];
  /** host on which its last cell ran, or runs; '' before the first */
  readonly host: string;
  /** the cell that runs, or waits first */
  readonly cell?: CellView;
  /** further cells that wait behind it */
  readonly queued: number;
  readonly openedAt: number;
  /** cells that were run */
  readonly executed: number;
  /** replicas that were moved for its cells */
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
  readonly status: 'waiting' | 'running' | 'completed' | 'aborted' | 'rejected';
  /** why it started when it did, or why it waits; `reasonText` has the words */
  readonly reason: string;
  readonly submittedAt: number;
  /** when it was answered; -1 while it was not */
  readonly endedAt: number;
  readonly gpus: number;
  /** host on which it ran last; '' when it never did */
  readonly host: string;
  readonly migrations: number;
  readonly attempt: number;
  /** its way so far, in order, without steps that took no time */
  readonly steps: readonly StepView[];
  /** hosts that could not serve it when it began to wait; `REFUSALS` has the words */
  readonly refusals: readonly RefusalView[];
}

export interface StepView {
  readonly step: DelayStep | RunStep;
  readonly ms: number;
}

export interface RefusalView {
  readonly host: string;
  readonly why: Refusal;
  /** it holds a replica of the notebook */
  readonly hasReplica: boolean;
}

/** Something that happened, with ids as above; '' and -1 where nothing of the kind is concerned. */
export interface Happening {
  /** grows from one to the next: a key for lists */
  readonly number: number;
  readonly at: number;
  readonly kind: HappeningKind;
  readonly host: string;
  readonly notebook: string;
  /** of the notebook; left out when the user may not know it */
  readonly path?: string;
  readonly cell: number;
  readonly gpus: number;
  /** a code of `REASONS`, or what the kind says */
  readonly detail: string;
}

export type HappeningKind =
  | 'host-up'
  /** detail: released, lost */
  | 'host-down'
  /** it was not heard for a moment */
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
