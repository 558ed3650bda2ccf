import type { Execution } from './execution.ts';
import type { MemoryClaim, TrackedProcess } from './gpu.ts';
import type { Host } from './host.ts';
import type { IdleGpuState, ProcessEvictionInfo } from './idle-gpu-state.ts';
import type { ObservedGpuUse } from './session.ts';

/** How the memory of a shared GPU is booked: by measurement, or as people do in plain sharing. */
export interface MemoryBookingRules<S> {
  /** The memory that the cell gets if it starts on this GPU in the process `proc`. */
  claimOf(state: S, cell: Execution, host: Host, gpu: number, proc: TrackedProcess): MemoryClaim;
  /** The memory that the notebook would need on another GPU; 0 if unknown. */
  sizeMb(use: ObservedGpuUse): number;
  wantsLargest(state: S, use: ObservedGpuUse, cell: Execution | undefined): boolean;
  /** Updates what a running cell books. Returns when that changes by itself, or -1. */
  rebook(state: S, cell: Execution, proc: TrackedProcess): number;
  /** Whether `observed` would learn nothing from the report `kept`. */
  knows(use: ObservedGpuUse, proc: TrackedProcess | undefined, kept: IdleGpuState): boolean;
  observed(state: S, proc: TrackedProcess, kept: IdleGpuState): void;
  ended(
    use: ObservedGpuUse,
    proc: TrackedProcess | undefined,
    keeps: ProcessEvictionInfo | undefined,
  ): void;
  /** The user has restarted the kernel. */
  reset(use: ObservedGpuUse): void;
  started?(use: ObservedGpuUse, proc: TrackedProcess | undefined): void;
  exhausted?(use: ObservedGpuUse): void;
}
