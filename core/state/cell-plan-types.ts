import type { MemoryClaim } from './gpu.ts';

/** The planner's answers. Plain data. */

/** Where a cell can run now. */
export interface CellPlan {
  readonly kind: 'plan';
  readonly host: number;
  /** the replica that runs the cell; -1 if one must migrate to the host first */
  readonly replica: number;
  /** bit set of the GPUs; 0 lets the ledger choose */
  readonly devices: number;
  /** true if the kernel's process must be replaced by one on other GPUs */
  readonly isMove: boolean;
  /** the cell's part of the memory of a shared GPU; undefined if the cell gets whole GPUs */
  readonly claim: MemoryClaim | undefined;
  /**
   * true if the host's GPUs and its memory for parking are full, so that admitting this notebook
   * forces another one's process to be saved and ended
   */
  readonly isOverflow: boolean;
}

/** The rule that keeps a cell from starting. `wait-reason-text.ts` words each cause. */
export type PlannerWaitCause =
  /** no host that the cell can use has enough idle GPUs */
  | 'no-gpus'
  /** the cell is suspended, and its host cannot resume it yet */
  | 'paused'
  /** a suspended cell would exceed its user's limit on GPUs */
  | 'quota'
  /** the policy's `gpu` hook has told the cell to wait */
  | 'policy'
  /** the cell could start, but the scheduler has not reached it in the queue yet */
  | 'in-line'
  | 'reserved'
  | 'out-of-use'
  /** another cell has the whole GPU, because that cell asked for it or the GPU is `unshareable` */
  | 'taken-whole'
  | 'unshareable'
  /** the GPU memory is held by running cells, or by a cell that is itself waiting for memory */
  | 'running-cells'
  | 'waiting-cell'
  /**
   * the GPU memory is held by a process that runs no GPU cell, and that cannot be evicted at all
   * (`stuck`) or not yet
   */
  | 'stuck'
  | 'busy'
  | 'just-used'
  /** a newcomer leaves room for stuck notebooks to grow; see `crowdsStuckNeighbours` */
  | 'stuck-growing'
  /** admission control holds the cell back, because the host is full; see `newcomerAdmissionTime` */
  | 'crowded'
  /** the job may not yet join its user's other jobs on the GPU; see `sweepJobMayStartAt` */
  | 'sweep-unmeasured'
  | 'sweep-full'
  /** the notebook may not move to another GPU yet; see `earliestMoveAt` */
  | 'before-move';

/**
 * The reasons why a running cell is not suspended for a waiting cell, ordered from the
 * shortest-lived reason to the longest-lived.
 */
export const PREEMPTION_OBJECTIONS = [
  'under-way',
  'time-slice',
  'slow-to-park',
  'new-host',
  'equal-use',
  'more-use',
  'more-of-share',
  'own-work',
  'priority',
  'background',
  'prompt',
  'no-ram',
  'own-unparkable',
  'unparkable',
  'no-turns',
] as const;
export type PreemptionObjection = (typeof PREEMPTION_OBJECTIONS)[number];

/** How much memory a waiting cell needs on a shared GPU, and how much is available. */
export interface GpuMemoryShortage {
  readonly host: number;
  readonly gpu: number;
  /** the total memory that the cell needs, including memory that its process already holds there */
  readonly needMb: number;
  /** the GPU memory that other processes leave for the cell */
  readonly roomMb: number;
  readonly totalMb: number;
  /** where `needMb` comes from, unless it is the notebook's present size */
  readonly origin: 'context' | 'repeat' | 'failed-size' | 'sweep' | 'earlier-size' | undefined;
}

/**
 * Why a cell cannot run now. `reason` tells the scheduler what to try next, and `cause` selects the
 * message for users.
 */
export type CellWait = { readonly kind: 'wait'; readonly cause: PlannerWaitCause } & (
  | {
      /**
       * `own-gpus`: the cell waits for the GPUs or the replica that already hold its kernel's state
       */
      readonly reason: 'no-gpus' | 'own-gpus' | 'paused' | 'policy';
    }
  /** No GPU that the cell could share has room, or making room costs more than waiting. */
  | {
      readonly reason: 'memory';
      readonly shortage: GpuMemoryShortage;
      readonly plannedAt: number;
      /** for each replica of the kernel, the bit set of the GPUs on which freed memory would help */
      readonly gpus: readonly number[];
      /** from when the cell would migrate to an idle GPU of another host; absent for never */
      readonly migratesAt?: number;
      /** when, and on which host, the wait ends by itself */
      readonly timer: { readonly host: number; readonly at: number } | undefined;
    }
);

/**
 * A wait as it is shown to users: the planner's cause, and the reason why no running cell is
 * suspended for the waiting cell.
 */
export interface WaitReport {
  readonly cause: PlannerWaitCause;
  readonly shortage?: GpuMemoryShortage | undefined;
  readonly objection?: PreemptionObjection | undefined;
  /** the cell waits for the GPUs that its kernel's process uses, and another cell runs on them */
  readonly awaitsOwnGpus?: boolean;
  /** the cell cannot use other GPUs, because its kernel's process cannot be moved */
  readonly mustStay?: boolean;
}

/** A waiting cell's reservation of GPUs: the plan that holds once its victims have left. */
export interface Nomination {
  readonly plan: CellPlan;
  /** the tickets of the running cells that are in the way */
  readonly victims: readonly number[];
  /** bit set of the reserved GPUs: the plan's and the victims' */
  readonly gpus: number;
  /**
   * true once the victims are being suspended: the GPUs are then closed to every other cell. Until
   * then a cell ahead in the queue may take them (see `mayPass`), and the plan may change.
   */
  readonly isDue: boolean;
}

export const CELL_WAIT_PRESETS = {
  noGpus: { kind: 'wait', reason: 'no-gpus', cause: 'no-gpus' },
  ownGpus: { kind: 'wait', reason: 'own-gpus', cause: 'no-gpus' },
  ownGpusTaken: { kind: 'wait', reason: 'paused', cause: 'no-gpus' },
  paused: { kind: 'wait', reason: 'paused', cause: 'paused' },
  quota: { kind: 'wait', reason: 'paused', cause: 'quota' },
  policy: { kind: 'wait', reason: 'policy', cause: 'policy' },
} as const satisfies Record<string, CellWait>;
