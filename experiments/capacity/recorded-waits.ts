import { batchEasyPolicy } from '../../core/policies/batch-easy.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import type { Trace } from '../../traces/native/trace.ts';
import {
  type FixedCluster,
  fixedConfig,
  isTraceOversizeError,
  workThatFitsCluster,
} from './simulate-fixed-cluster.ts';

/** Mean waits count as close if they differ by at most this share of the recorded one. */
const CLOSE_SHARE = 0.25;
/** They also do if they differ by no more than Slurm's default interval between scheduling passes. */
const CLOSE_MS = 60_000;

export interface WaitStatistics {
  readonly meanMs: number;
  readonly medianMs: number;
  readonly p95Ms: number;
  readonly maxMs: number;
}

/** The waits of the same jobs in a site's log, and in a simulation of its present servers. */
export interface WaitComparison {
  readonly jobs: number;
  readonly recorded: WaitStatistics;
  /** null if the servers cannot run some job of the log */
  readonly simulated: WaitStatistics | null;
  /** the days on which a user submitted a job, added up over users; absent without a simulation */
  readonly userDays?: number;
  /** how the simulated mean compares with the recorded one; null without a simulation */
  readonly verdict: 'close' | 'shorter' | 'longer' | null;
}

/**
 * Replays a log on today's servers with backfilling, which is Slurm's default. Starting a job takes
 * no time here, because the log's run times include that. Undefined if the log has no waits.
 */
export async function compareWithRecordedWaits(
  whole: Trace,
  { config, hosts }: Omit<FixedCluster, 'policy'>,
  signal?: AbortSignal,
): Promise<WaitComparison | undefined> {
  if (whole.cells.recordedWaitMs === undefined) return undefined;
  const policy = batchEasyPolicy;
  const cluster = { policy, hosts, config: { ...config, ...ZERO_OVERHEAD_OPTIONS } };
  let trace: Trace;
  try {
    trace = workThatFitsCluster(whole, cluster).trace;
  } catch (error) {
    if (!isTraceOversizeError(error)) throw error;
    const recorded = recordedWaitsOf(whole);
    return recorded && { ...recorded, simulated: null, verdict: null };
  }
  const recorded = recordedWaitsOf(trace);
  if (recorded === undefined) return undefined;
  const { summary } = await simulateToFolder({
    trace,
    policy,
    config: fixedConfig(cluster),
    counts: (session) => waitsOfSession(trace, session) !== undefined,
    signal,
  });
  if (Number(summary['completed']) < recorded.jobs)
    return { ...recorded, simulated: null, verdict: null };
  const simulated = {
    meanMs: Number(summary['delay_mean_ms']),
    medianMs: Number(summary['delay_p50_ms']),
    p95Ms: Number(summary['delay_p95_ms']),
    maxMs: Number(summary['delay_max_ms']),
  };
  const verdict = verdictOf(simulated.meanMs, recorded.recorded.meanMs);
  return { ...recorded, simulated, userDays: Number(summary['user_days']), verdict };
}

function verdictOf(simulatedMs: number, recordedMs: number): WaitComparison['verdict'] {
  if (Math.abs(simulatedMs - recordedMs) <= Math.max(CLOSE_MS, CLOSE_SHARE * recordedMs))
    return 'close';
  return simulatedMs < recordedMs ? 'shorter' : 'longer';
}

/** The recorded waits of a session's cells; undefined unless the log has all of them. */
function waitsOfSession({ sessions, cells }: Trace, session: number): number[] | undefined {
  const { firstCell } = sessions;
  const waits = cells.recordedWaitMs?.slice(firstCell[session], firstCell[session + 1]);
  return waits?.includes(-1) ? undefined : waits;
}

function recordedWaitsOf(trace: Trace): Pick<WaitComparison, 'jobs' | 'recorded'> | undefined {
  const known = trace.sessions.ids.flatMap((_, session) => waitsOfSession(trace, session) ?? []);
  if (known.length === 0) return undefined;
  const waits = Float64Array.from(known).sort();
  const recorded = {
    meanMs: waits.reduce((sum, ms) => sum + ms) / waits.length,
    medianMs: quantileSorted(waits, 0.5),
    p95Ms: quantileSorted(waits, 0.95),
    maxMs: waits.at(-1)!,
  };
  return { jobs: waits.length, recorded };
}
