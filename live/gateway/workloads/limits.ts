import { defaultsOf, optionsOf } from '../../limits.ts';

const MIB = 1024 * 1024;

const WORKLOADS = {
  workloadSilentMs: [30_000, 'silence after which a remote trace replay counts as failed'],
  workloadsKept: [100, 'most trace replays listed; the oldest finished one is dropped'],
  traceBytes: [256 * MIB, 'largest trace that may be uploaded'],
  tracesKept: [20, 'most uploaded or synthetic traces; the oldest is dropped'],
  traceCheckMs: [120_000, 'timeout of checking a trace'],
} as const;

/** Limits of trace replays (workloads), with their defaults. */
export const WORKLOAD_LIMITS = defaultsOf(WORKLOADS);
export type WorkloadLimits = typeof WORKLOAD_LIMITS;
export const WORKLOAD_OPTIONS = optionsOf('gateway', WORKLOADS);
