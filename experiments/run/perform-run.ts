import type { PartialConfig } from '../../core/config/options.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { importNoteText, sortNotesByShare } from '../../traces/native/import-notes.ts';
import type { PlannedRun } from '../matrix/plan.ts';
import { buildTrace, loadTraceFile, type TraceSpec } from '../matrix/trace-source.ts';
import type { RunOutcome } from '../store/result-row.ts';
import type { RunCallbacks } from './worker-loop.ts';
import type { PoolOptions } from './worker-pool.ts';

/** How to repeat a run: kept in its run.json. */
export interface RunReproductionInfo {
  readonly trace: TraceSpec;
  readonly seed: number;
  /** whether `seed` was also used to resample the trace's sessions */
  readonly resample: boolean;
  /** a built-in policy's name, or the absolute path of a policy file */
  readonly policy: string;
  readonly policyHash: string;
  /** the options that were chosen over the policy's defaults; runs up to 0.8.0 lack them */
  readonly options?: PartialConfig;
}

/** A request to simulate one run, as sent to a worker process. */
export interface WorkerRunRequest {
  readonly run: PlannedRun;
  /** folder that the run creates for its reports; '' to write no reports */
  readonly folder: string;
}

/** Performs a planned run with the simulator. */
export async function performRun(
  { run, folder }: WorkerRunRequest,
  news: RunCallbacks,
): Promise<RunOutcome> {
  const { config, reports, seed, resample, policyHash, options } = run;
  const read = 'path' in run.trace ? (await loadTraceFile(run.trace)).notes : [];
  const { summary, notes, warnings, timings } = await simulateToFolder({
    trace: await buildTrace(run.trace, seed, resample),
    policy: await policyOf(run.policy),
    config,
    out: folder === '' ? undefined : folder,
    reports,
    importNotes: read,
    provenance: {
      source: { trace: run.trace, seed, resample, policy: run.policy, policyHash, options },
    },
    ...news,
  });
  const all = sortNotesByShare([...read, ...notes]);
  const noteFacts = all.map(({ code, share }) => ({ code, ...(share !== undefined && { share }) }));
  return { summary, notes: all.map(importNoteText), noteFacts, warnings, timings };
}

async function policyOf(policy: string | Policy): Promise<Policy> {
  return typeof policy === 'string' ? (await resolvePolicy(policy)).policy : policy;
}

/**
 * Simulates the runs one after the other in this process, without workers. If a run fails, its
 * error propagates unchanged and the remaining runs are skipped.
 */
export async function runInProcess(
  runs: readonly PlannedRun[],
  { orderOf, onDone, onProgress, onWarning, signal }: PoolOptions<PlannedRun, RunOutcome>,
): Promise<void> {
  for (const [index, run] of runs.entries()) {
    const outcome = await performRun(orderOf(run) as WorkerRunRequest, {
      onProgress: (done, total) => onProgress?.(index + done / Math.max(1, total), runs.length),
      onWarning: (text) => onWarning?.(run, text),
      signal,
    });
    onDone(run, outcome);
  }
}
