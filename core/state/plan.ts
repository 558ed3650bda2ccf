import type { MemoryClaim } from './gpu.ts';

/** The planner's answers. Plain data. */

/** Where a cell can run now. */
export interface Plan {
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

/** The rule that keeps a cell from starting. `wait-text.ts` words each. */
export type Cause =
  /** no host that the cell can use has enough idle GPUs */
  | 'no-gpus'
  /** a suspended cell's host does not take it back yet */
  | 'paused'
  /** a suspended cell would exceed its user's limit on GPUs */
  | 'quota'
  /** the policy's `gpu` has said so */
  | 'policy'
  /** the cell could start, but the queue has not come to it */
  | 'in-line'
  | 'reserved'
  | 'out-of-use'
  /** another cell has the GPU to itself, by its own request or because the GPU is `unshareable` */
  | 'taken-whole'
  | 'unshareable'
  /** the memory is held by running cells, or by a cell that waits itself */
  | 'running-cells'
  | 'waiting-cell'
  /** the memory is held by a process between cells, which cannot give way at all, or not yet */
  | 'stuck'
  | 'busy'
  | 'just-used'
  /** see `overflowAt` */
  | 'crowded'
  /** see `sweepReadyAt` */
  | 'sweep-unmeasured'
  | 'sweep-full'
  /** see `leaveAt` */
  | 'before-move';

/**
 * Why a running cell is not suspended for a waiting one, from the objection that passes soonest to
 * the one that lasts longest.
 */
export const OBJECTIONS = [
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
export type Objection = (typeof OBJECTIONS)[number];

/** The figures of a wait for a shared GPU. */
export interface Shortage {
  readonly host: number;
  readonly gpu: number;
  /** what the cell needs in all, with what its process already holds there */
  readonly needMb: number;
  /** what others leave of the GPU */
  readonly roomMb: number;
  readonly totalMb: number;
  /** where `needMb` comes from, unless it is the notebook's present size */
  readonly origin: 'context' | 'repeat' | 'sweep' | 'earlier-size' | undefined;
}

/** Why a cell cannot run now. `reason` tells the scheduler what to try next, and `cause` tells users. */
export type Wait = { readonly kind: 'wait'; readonly cause: Cause } & (
  | {
      /** `own-gpus`: the kernel's state is worth waiting for, on its GPUs or its replica */
      readonly reason: 'no-gpus' | 'own-gpus' | 'paused' | 'policy';
    }
  /** No GPU that the cell could share has room, or making room costs more than waiting. */
  | {
      readonly reason: 'memory';
      readonly shortage: Shortage;
      readonly plannedAt: number;
      /** bit set of the GPUs on which freed memory would help */
      readonly gpus: number;
      /** when, and on which host, the wait ends by itself */
      readonly timer: { readonly host: number; readonly at: number } | undefined;
    }
);

/** A wait as displays show it: the planner's cause, and why suspending others does not end it. */
export interface WaitReport {
  readonly cause: Cause;
  readonly shortage?: Shortage | undefined;
  readonly objection?: Objection | undefined;
  /** the cell waits for the very GPUs of its kernel's process, on which another cell runs */
  readonly awaitsOwnGpus?: boolean;
  /** other GPUs would do if its process did not have to stay */
  readonly mustStay?: boolean;
}

/** A waiting cell's reservation of GPUs: the plan that holds once its victims have left. */
export interface Nomination {
  readonly plan: Plan;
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

export const WAIT = {
  noGpus: { kind: 'wait', reason: 'no-gpus', cause: 'no-gpus' },
  ownGpus: { kind: 'wait', reason: 'own-gpus', cause: 'no-gpus' },
  ownGpusTaken: { kind: 'wait', reason: 'paused', cause: 'no-gpus' },
  paused: { kind: 'wait', reason: 'paused', cause: 'paused' },
  quota: { kind: 'wait', reason: 'paused', cause: 'quota' },
  policy: { kind: 'wait', reason: 'policy', cause: 'policy' },
} as const satisfies Record<string, Wait>;
