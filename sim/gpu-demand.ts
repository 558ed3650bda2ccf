import type { Config } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';
import { gpuTimeOf } from '../traces/native/gaps-and-busy-shares.ts';
import type { Trace } from '../traces/native/trace.ts';
import { allowsSharing, GpuUsageModel, hasUnmeasuredBatchJobs } from './chance/gpu-usage-model.ts';
import { LatencyModel } from './chance/latency.ts';
import { SessionDataSizes } from './chance/session-data-sizes.ts';

/** What a trace's cells ask of the GPUs under one policy. */
export interface GpuDemand {
  /** GPUs × ms until the trace ends; a cell that shares a GPU counts only with its load */
  readonly busyGpuMs: number;
  /** the number of cells whose GPU load is drawn, although the trace gives that of others */
  readonly blankLoads: number;
}

export function gpuDemandOf(trace: Trace, policy: Policy, config: Config): GpuDemand {
  if (!allowsSharing(policy, config) || hasUnmeasuredBatchJobs(trace, config))
    return { busyGpuMs: gpuTimeOf(trace).busyGpuMs, blankLoads: 0 };
  const { sessions, cells, shapes, endMs } = trace;
  const traits = new SessionDataSizes(trace, new LatencyModel(config), config);
  const habits = new GpuUsageModel(trace, config, traits);
  let busyGpuMs = 0;
  let blankLoads = 0;
  let hasLoads = false;
  for (let session = 0; session < sessions.count; session++) {
    const first = sessions.firstCell[session]!;
    for (let at = first; at < sessions.firstCell[session + 1]!; at++) {
      const gpus = shapes[cells.shape[at]!]!.gpuMillis / 1000;
      if (gpus === 0) continue;
      const cell = { session, cell: at - first };
      const ms = Math.max(0, Math.min(cells.durationMs[at]!, endMs - cells.submitMs[at]!));
      busyGpuMs += ms * (gpus > 1 ? gpus : habits.load(cell));
      if (habits.recordedLoad(cell) !== undefined) hasLoads = true;
      else if (gpus <= 1) blankLoads++;
    }
  }
  return { busyGpuMs, blankLoads: hasLoads && config.cellGpuLoad === 0 ? blankLoads : 0 };
}
