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

/** Why a cell cannot run now. */
export type Wait =
  /**
   * - `no-gpus`: no replica's host has enough idle GPUs
   * - `own-gpus`: the kernel's state is worth waiting for, on its GPUs or its replica
   * - `paused`: a suspended cell cannot resume on its GPUs
   * - `policy`: the policy's `gpu` has said so
   */
  | { readonly kind: 'wait'; readonly reason: 'no-gpus' | 'own-gpus' | 'paused' | 'policy' }
  /** No GPU that the cell could share has room, or making room costs more than waiting. */
  | {
      readonly kind: 'wait';
      readonly reason: 'memory';
      readonly plannedAt: number;
      /** bit set of the GPUs on which freed memory would help */
      readonly gpus: number;
      /** when, and on which host, the wait ends by itself */
      readonly timer: { readonly host: number; readonly at: number } | undefined;
    };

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
  noGpus: { kind: 'wait', reason: 'no-gpus' },
  ownGpus: { kind: 'wait', reason: 'own-gpus' },
  paused: { kind: 'wait', reason: 'paused' },
  policy: { kind: 'wait', reason: 'policy' },
} as const satisfies Record<string, Wait>;
