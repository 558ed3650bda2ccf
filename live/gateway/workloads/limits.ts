import { limitDefaultsOf, limitsToOptions } from '../../protocol/limit-definitions.ts';

const MIB = 1024 * 1024;

const WORKLOADS = {
  traceBytes: [256 * MIB, 'largest trace that may be uploaded'],
  tracesKept: [
    20,
    'most uploaded or synthetic traces that the gateway keeps; beyond that, the oldest is deleted',
  ],

  /** Silence after which a remote trace replay counts as failed. */
  workloadSilentMs: 30_000,
  /** Most trace replays listed; the oldest finished one is dropped. */
  workloadsKept: 100,
  /** Timeout of checking a trace. */
  traceCheckMs: 120_000,
} as const;

/** Limits of trace replays (workloads), with their defaults. */
export const WORKLOAD_LIMITS = limitDefaultsOf(WORKLOADS);
export type WorkloadLimits = typeof WORKLOAD_LIMITS;
export const WORKLOAD_LIMIT_OPTIONS = limitsToOptions('gateway', WORKLOADS);
