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
  /** true if the cell's notebook pushes another out of the host; see `overflowAt` */
  readonly isOverflow: boolean;
}

/**
 * - `no-gpus`: no replica's host has enough idle GPUs
 * - `no-memory`: no GPU that the cell could share has the memory
 * - `own-gpus`: the kernel's state is worth waiting for, on its GPUs or its replica
 * - `paused`: a suspended cell cannot resume on its GPUs
 * - `too-soon`: a GPU could be had, but evicting others or moving costs more than waiting
 * - `policy`: the policy's `gpu` has said so
 */
export type WaitReason = 'no-gpus' | 'no-memory' | 'own-gpus' | 'paused' | 'too-soon' | 'policy';

/** Why a cell cannot run now. Only a wait that ends by itself has a timer. */
export type Wait =
  | { readonly kind: 'wait'; readonly reason: Exclude<WaitReason, 'too-soon'> }
  | {
      readonly kind: 'wait';
      readonly reason: 'too-soon';
      readonly host: number;
      readonly until: number;
    };

/** A waiting cell's reservation of GPUs under fair sharing: its plan, once the victims have left. */
export interface Nomination {
  readonly plan: Plan;
  /** the tickets of the running cells that are in the way */
  readonly victims: readonly number[];
  /** bit set of the reserved GPUs: the plan's and the victims' */
  readonly gpus: number;
  /**
   * true once the victims are being suspended: the GPUs are then closed to every other cell. Until
   * then they are closed only to cells further back in the queue, and the plan may change.
   */
  readonly isDue: boolean;
}

export const WAIT = {
  noGpus: { kind: 'wait', reason: 'no-gpus' },
  noMemory: { kind: 'wait', reason: 'no-memory' },
  ownGpus: { kind: 'wait', reason: 'own-gpus' },
  paused: { kind: 'wait', reason: 'paused' },
  policy: { kind: 'wait', reason: 'policy' },
} as const satisfies Record<string, Wait>;
