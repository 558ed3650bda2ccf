import type { Execution } from './execution.ts';
import type { DemandRule, MemoryClaim, TrackedProcess } from './gpu.ts';
import type { Host } from './host.ts';
import type { KeptGpus, ProcessFacts } from './kept.ts';
import type { GpuUse } from './session.ts';

/** The rules that `revisions/` chooses once, when a scheduler is created. */

/** What a release did differently by design. All are true today. A fix never belongs here. */
export interface Revision {
  /** Cells and the autoscaler avoid the GPUs of models that are in use or still being saved. */
  readonly tracksModels: boolean;
  /** Cells take the idle buffer hosts last, and no buffer is kept beyond the open notebooks. */
  readonly limitsBufferHosts: boolean;
  /** On a fixed cluster, the policy `auto` stands for `shared`. */
  readonly sharesByDefault: boolean;
  /** In the simulator, a fixed cluster is up when the trace begins. */
  readonly startsHostsUp: boolean;
  /** In the simulator, a host's saves share one disk. */
  readonly sharesDisk: boolean;
  /** GPU memory is booked as measured. Simulated processes have caches and recorded peaks. */
  readonly measuresMemory: boolean;
}

/** How the memory of a shared GPU is booked: by measurement, or by each notebook's peak. */
export interface MemoryRules<S> {
  /** whether jobs share GPUs, as notebooks do */
  readonly sharesJobs: boolean;
  /** whether idle neighbours give way for a failed allocation */
  readonly asksForRoom: boolean;
  /** replaces the handover's own rule */
  readonly demandOf?: DemandRule;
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
  isGrowing?(use: GpuUse): boolean;
  started?(use: GpuUse): void;
  exhausted?(use: GpuUse): void;
}

export interface Rules<S> {
  readonly revision: Revision;
  readonly memory: MemoryRules<S>;
}
