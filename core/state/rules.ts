import type { Execution } from './execution.ts';
import type { MemoryClaim, TrackedProcess } from './gpu.ts';
import type { Host } from './host.ts';
import type { KeptGpus, ProcessFacts } from './kept.ts';
import type { GpuUse } from './session.ts';

/** How the memory of a shared GPU is booked: by measurement, or as people do in plain sharing. */
export interface MemoryRules<S> {
  /** The memory that the cell gets if it starts on this GPU in the process `proc`. */
  claimOf(state: S, cell: Execution, host: Host, gpu: number, proc: TrackedProcess): MemoryClaim;
  /** The memory that the notebook would need on another GPU; 0 if unknown. */
  sizeMb(use: GpuUse): number;
  wantsLargest(state: S, use: GpuUse, cell: Execution | undefined): boolean;
  /** Updates what a running cell books. Returns when that changes by itself, or -1. */
  rebook(state: S, cell: Execution, proc: TrackedProcess): number;
  /** Whether `observed` would learn nothing from the report `kept`. */
  knows(use: GpuUse, proc: TrackedProcess | undefined, kept: KeptGpus): boolean;
  observed(state: S, proc: TrackedProcess, kept: KeptGpus): void;
  ended(use: GpuUse, proc: TrackedProcess | undefined, keeps: ProcessFacts | undefined): void;
  /** The user has restarted the kernel. */
  reset(use: GpuUse): void;
  started?(use: GpuUse): void;
  exhausted?(use: GpuUse): void;
}
